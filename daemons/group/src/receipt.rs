//! The proof of what a group has answered to a call.

use crate::{
    Call, Directory, Error, Failure, GroupFile, Logged, Outcome, Status, Verdict,
    directory::{Listing, Step},
    disk::read_json,
    log::Readable,
    seal::Seal,
    text::{as_base64, as_hex, pretty},
};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use quorate_pbft::receipt::{Receipt as Proof, Verifier};
use serde::{Deserialize, Serialize};
use std::{path::Path, sync::Arc};

/// A member's answer to a call, before it is checked. Later versions may add fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The encoded [`Verdict`].
    #[serde(with = "as_base64")]
    pub verdict: Bytes,
    /// The replicas' [receipt](Proof) for the call and the verdict.
    #[serde(with = "as_base64")]
    pub proof: Bytes,
}

/// An answer as a member sends it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Relayed {
    #[serde(flatten)]
    pub(crate) answer: Answer,
    /// The edition of the member's directory. A client with another one asks for it, and so learns of moves.
    pub(crate) directory: Option<String>,
}

/// A call that was executed, with a verdict that 2f + 1 members have signed.
#[derive(Clone, Debug)]
pub struct Receipt {
    group: [u8; 32],
    call: Call,
    verdict: Verdict,
    proof: Proof,
    directory: Arc<Directory>,
    is_short: bool,
}

/// A receipt as JSON. All other fields follow from `call`, `verdict`, `proof` and `chain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReceiptFile {
    #[serde(with = "as_hex")]
    group: [u8; 32],
    #[serde(flatten)]
    readable: Readable,
    read: bool,
    time: String,
    #[serde(with = "as_hex")]
    module: [u8; 32],
    log_length: u64,
    #[serde(with = "as_hex")]
    log_hash: [u8; 32],
    call: String,
    #[serde(with = "as_base64")]
    verdict: Bytes,
    #[serde(with = "as_base64")]
    proof: Bytes,
    chain: Vec<Step>,
}

impl Receipt {
    /// Checks a verdict on a call against the configuration that the proof names.
    pub(crate) fn check(
        group: [u8; 32],
        call: Call,
        (verdict, proof): (Bytes, Proof),
        directory: Arc<Directory>,
        verifier: &mut Verifier,
    ) -> Result<Self, String> {
        let signers = directory
            .chain()
            .get(proof.configuration)
            .ok_or("nothing proves that its signers were members")?;
        verifier.verify(&proof, signers, &call.signed, &verdict).map_err(|error| error.to_string())?;
        let verdict = Verdict::from_bytes(verdict).ok_or("its verdict needs a later version of Quorate")?;
        Ok(Self { group, call, verdict, proof, directory, is_short: false })
    }

    /// Reads a receipt, and checks it against nothing but the group file. [`Client::read_receipt`](crate::Client::read_receipt) also
    /// notices what former members have signed after they had left.
    ///
    /// # Errors
    /// When the file can't be read, or any of its fields is not proven.
    pub fn read(path: &Path, group: &GroupFile) -> Result<Self, Error> {
        Self::read_knowing(path, group, Directory::new(group).into())
    }

    pub(crate) fn read_knowing(path: &Path, group: &GroupFile, known: Arc<Directory>) -> Result<Self, Error> {
        let unproven = |why: String| Error::Unproven(format!("invalid receipt: {why}"));
        let file: ReceiptFile = read_json(path, "a receipt of a group").map_err(|error| match error {
            Error::Invalid(why) => unproven(why),
            error => error,
        })?;
        let check = || {
            let call = Call::verify(file.call.clone().into(), group.fingerprint())
                .map_err(|error| error.to_string())?;
            let proof = Proof::from_bytes(&file.proof).map_err(|error| error.to_string())?;
            let is_short = file.chain.is_empty();
            if is_short && known.chain().get(proof.configuration).is_none() {
                return Err("it is a short one, and its signers are not known here; `quorate group status` learns the present members".into());
            }
            let mut own = Directory::new(group);
            own.merge(Listing { chain: file.chain.clone(), ..Listing::default() });
            let (signed, directory) =
                ((file.verdict.clone(), proof), if is_short { Arc::clone(&known) } else { own.into() });
            let receipt =
                Self::check(*group.fingerprint(), call, signed, directory, &mut Verifier::default())?;
            let receipt = Self { is_short, ..receipt };
            match receipt.verdict.outcome {
                Outcome::NotExecuted(_) => Err("its call was not executed".to_owned()),
                _ if receipt.file() != file => Err("its fields differ from what was signed".to_owned()),
                _ => receipt.compare(&known).map(|()| receipt),
            }
        };
        check().map_err(unproven)
    }

    /// Refuses a receipt that contradicts what is known about its signers and their successors.
    fn compare(&self, known: &Directory) -> Result<(), String> {
        let (number, Verdict { time_ms, head, .. }) = (self.proof.configuration, &self.verdict);
        let common = number.min(known.chain().latest().number);
        if self.directory.chain().get(common) != known.chain().get(common) {
            return Err(
                "former members have named other successors in it than those who are known here".into()
            );
        }
        let Some(next) = known.chain().get(number + 1) else { return Ok(()) };
        let is_beyond =
            |seal: Verdict| *time_ms > seal.time_ms || head.length >= seal.head.length && *head != seal.head;
        if self.proof.leaf.sequence > next.start || known.sealed().is_some_and(is_beyond) {
            return Err("former members have signed it after their successors had taken over".into());
        }
        Ok(())
    }

    /// The same receipt without the changes of members, so that its file does not grow with them. Only a reader who knows its
    /// signers can check it.
    #[must_use]
    pub fn short(self) -> Self {
        Self { is_short: true, ..self }
    }

    /// The status that it proves, if it is the receipt of one.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        Status::from_bytes(self.output().ok().filter(|_| self.call.request.is_status())?.clone())
    }

    /// What the log has to say about its call; `None` for a read.
    #[must_use]
    pub fn logged(&self) -> Option<Logged> {
        let Verdict { time_ms, head, outcome, .. } = self.verdict.clone();
        (!self.call.request.is_read).then_some(Logged { id: self.call.id, time_ms, head, outcome })
    }

    pub(crate) fn seal(self) -> Seal {
        let ReceiptFile { call, verdict, proof, .. } = self.short().file();
        Seal { call, verdict, proof }
    }

    /// The function's output, or why it has changed nothing.
    ///
    /// # Errors
    /// When the call has failed.
    pub fn output(&self) -> Result<&Bytes, &Failure> {
        match &self.verdict.outcome {
            Outcome::Output(output) => Ok(output),
            Outcome::Failure(failure) => Err(failure),
            Outcome::NotExecuted(_) => unreachable!("only receipts of executed calls leave this crate"),
        }
    }

    /// The call.
    #[must_use]
    pub fn call(&self) -> &Call {
        &self.call
    }

    /// All that the members have signed about it.
    #[must_use]
    pub fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// The replicas' signatures.
    #[must_use]
    pub fn proof(&self) -> &Proof {
        &self.proof
    }

    /// The fields of its file.
    #[must_use]
    pub fn file(&self) -> ReceiptFile {
        let Self { group, call, verdict, proof, directory, is_short } = self;
        ReceiptFile {
            group: *group,
            readable: Readable::of_call(call, &verdict.outcome),
            read: call.request.is_read,
            time: verdict.date(),
            module: verdict.module,
            log_length: verdict.head.length,
            log_hash: verdict.head.hash,
            call: String::from_utf8_lossy(&call.signed).into_owned(),
            verdict: verdict.to_bytes(),
            proof: proof.to_bytes().into(),
            chain: if *is_short { Vec::new() } else { directory.steps(proof.configuration) },
        }
    }

    /// The text of its file.
    #[must_use]
    pub fn to_json(&self) -> String {
        pretty(&self.file())
    }
}
