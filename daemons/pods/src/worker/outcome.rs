//! The outcomes that a worker sends to schedulers.

use super::replicated::Proof;
use crate::{call::reason, remark::Spent};
use bytes::Bytes;
use quorate_dag::NodeError;
use quorate_formats::function::Answer;
use quorate_transport::proto::{self, failure::Kind};

pub(super) fn outcome_of(tag: u64, answer: Answer, proof: Option<Proof>, remark: Bytes) -> proto::Outcome {
    use proto::outcome::Result;
    let failure =
        |kind: Kind| Result::Failure(proto::Failure { kind: kind.into(), ..proto::Failure::default() });
    // The scheduler and the gateway pass these two texts on to the client.
    let failed =
        |(reason, detail)| Result::Failure(proto::Failure { kind: Kind::Failed.into(), detail, reason });
    let result = match answer {
        Answer::Value(value) => Result::Value(value),
        Answer::Overflow => failure(Kind::Overflow),
        Answer::Error(NodeError::DivisionByZero) => failure(Kind::DivisionByZero),
        Answer::Error(NodeError::FractionalExponent) => failure(Kind::FractionalExponent),
        Answer::Error(error) => failed((error.as_str().to_owned(), error.to_string())),
        Answer::Failed(why) => failed(reason(&why)),
        Answer::Invalid => failure(Kind::Invalid),
        // A worker sends the operation again then.
        Answer::NeedsOrder => failure(Kind::Unavailable),
    };
    let (receipt, chain) = proof.map(|proof| (proof.receipt, proof.chain)).unwrap_or_default();
    let (Spent { fuel, version, .. }, log) = Spent::split(remark);
    proto::Outcome {
        tag,
        result: Some(result),
        receipt,
        chain,
        log,
        fuel,
        version,
        ..proto::Outcome::default()
    }
}

pub(super) fn failure(tag: u64, kind: Kind, detail: String) -> proto::Outcome {
    let failure = proto::Failure { kind: kind.into(), detail, ..proto::Failure::default() };
    let result = Some(proto::outcome::Result::Failure(failure));
    proto::Outcome { tag, result, ..proto::Outcome::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_dag::{BuiltIn, Value};
    use quorate_formats::function::Operation;

    #[test]
    fn an_error_that_no_daemon_knows_keeps_its_kind_and_its_text() {
        let text = &Value::from_text("one").to_bytes();
        let agreed =
            Operation { function: BuiltIn::Add, digits_max: 9, left: text, right: text }.execute().to_bytes();
        let outcome = outcome_of(1, Answer::from_bytes(&agreed).unwrap(), None, Bytes::new());
        let Some(proto::outcome::Result::Failure(failure)) = outcome.result else { panic!("{outcome:?}") };
        assert_eq!(failure.kind(), Kind::Failed);
        assert_eq!([failure.reason, failure.detail], ["expected-number", "expected a number, found a text"]);
    }
}
