//! Receipts with signatures of real keys, and changes to every part of them.

use super::*;
use quorate_dag::{Costs, Evaluation, Expression, Function, Parameters};
use quorate_pbft::{
    crypto::{Domain, Kind},
    group::{ClientId, Incarnation, Sequence, Timestamp},
    history::History,
    message::{Ending, Leaf},
    receipt::Signers,
};
use serde_json::Value as Json;
use std::sync::{Arc, LazyLock};

/// The largest number of digits in these tests.
const DIGITS_MAX: u32 = 100;

/// The replicas of one set.
struct Set {
    name: &'static str,
    signers: Signers,
}

impl Set {
    fn new(name: &'static str, seed: u8) -> Self {
        Self { name, signers: Signers::new(seed) }
    }

    fn chain(&self) -> Bytes {
        Chain::new(self.signers.configuration.clone()).to_bytes()
    }

    /// The receipt that three replicas sign after executing an operation as the first of their history.
    fn sign(&self, operation: &[u8], answer: &[u8]) -> Vec<u8> {
        let scope = self.signers.configuration.scope();
        let leaf = Leaf {
            sequence: Sequence(1),
            client: ClientId(0),
            incarnation: Incarnation(1),
            timestamp: Timestamp(1),
            ending: Ending::Done,
            operation: scope.digest(Domain::new(Kind::Operation, 0), &[operation]),
            result: scope.digest(Domain::new(Kind::Outcome, 0), &[answer]),
        };
        let mut history = History::new(scope);
        let position = history.append(leaf.digest(&scope));
        self.signers.receipt((position, leaf), &history, Sequence(1), &[0, 1, 3]).to_bytes()
    }
}

static SETS: LazyLock<[Set; 4]> = LazyLock::new(|| {
    [Set::new("add-0", 1), Set::new("mul-0", 2), Set::new("div-0", 3), Set::new("sub-0", 4)]
});

fn set_of(function: Function) -> &'static Set {
    match function {
        Function::Add => &SETS[0],
        Function::Sub => &SETS[3],
        Function::Mul => &SETS[1],
        Function::Div => &SETS[2],
    }
}

fn keys() -> ReplicaKeys {
    let hex =
        |set: &Set| set.signers.configuration.replicas.iter().map(|key| hex::encode(&key.to_der())).collect();
    ReplicaKeys { sets: SETS.iter().map(|set| (set.name.to_owned(), hex(set))).collect() }
}

/// Computes an expression and creates the receipt with signatures of the sets.
fn receipt(expression: &str, parameters: &[(&str, &str)], digits: Option<u32>) -> ExpressionReceipt {
    let limits = limits(DIGITS_MAX);
    let request = Request {
        expression: expression.into(),
        parameters: parameters.iter().map(|(name, text)| ((*name).into(), (*text).into())).collect(),
        digits,
        receipt: true,
        ..Request::default()
    };
    let values: Parameters = parameters
        .iter()
        .map(|(name, text)| (*name, Value::parse(text, &limits).expect("a number")))
        .collect();
    let plan = Arc::new(Expression::parse(expression).expect("an expression").plan());
    let mut run = Evaluation::new(Arc::clone(&plan), &values, &Costs::default()).expect("all is named");
    let mut proofs = BTreeMap::new();
    while let Some(node) = run.start_next() {
        let call = run.call(node).expect("it was started");
        let value = call.apply(&limits).expect("a value");
        let (left, right) = (call.left.to_bytes(), call.right.to_bytes());
        let operation =
            Operation { function: call.function.into(), digits_max: DIGITS_MAX, left: &left, right: &right };
        let answer = Answer::Value(value.to_bytes().into());
        let set = set_of(call.function);
        let receipt = set.sign(&operation.to_bytes(), &answer.to_bytes());
        proofs.insert(node.get(), (value.clone(), set, set.chain(), receipt));
        run.complete(node, value).expect("it was started");
    }
    let result = run.outcome().expect("it is done").expect("a result");
    let result = digits.map_or_else(|| result.to_string(), |digits| result.to_decimal(digits as usize));
    ExpressionReceipt::assemble(
        (Uuid::nil(), 0),
        &request,
        &plan,
        DIGITS_MAX,
        super::Ending::Result(&result),
        |node| {
            let (value, set, chain, receipt) = proofs.get(&node.get())?;
            Some(OperationProof { value: Some(value), set: set.name, chain, receipt, signed: &[] })
        },
    )
    .expect("every operation is signed")
}

fn example() -> ExpressionReceipt {
    receipt("a*(b+1)/4 + (b+1)", &[("a", "2"), ("b", "1/3"), ("unused", "7")], Some(6))
}

#[test]
fn a_decoded_receipt_is_valid() {
    let sent = example();
    let read = ExpressionReceipt::from_json(&[b"\xef\xbb\xbf", &sent.to_json()[..]].concat()).expect("reads");
    assert_eq!(read, sent);
    let verified = read.verify(Some(&keys())).expect("proves");
    assert_eq!((verified.result.as_str(), verified.operations, verified.trusted), ("2.000000", 4, true));
    assert_eq!(verified.sets, ["add-0", "div-0", "mul-0"]);
    let parameters = [("a", "2"), ("b", "1/3")].map(|(name, value)| (name.into(), value.into()));
    assert_eq!(verified.parameters, BTreeMap::from(parameters), "those that the expression uses");
    assert!(!read.verify(None).expect("is consistent").trusted);
}

#[test]
fn an_expression_without_operations_needs_no_signatures() {
    let verified = receipt("a", &[("a", "1/3")], None).verify(Some(&keys())).expect("proves");
    assert_eq!((verified.result.as_str(), verified.operations), ("1/3", 0));
}

#[test]
fn a_receipt_needs_the_evidence_of_every_operation() {
    let request = Request { expression: "1+2".into(), receipt: true, ..Request::default() };
    let plan = Expression::parse("1+2").expect("an expression").plan();
    assert_eq!(
        ExpressionReceipt::assemble(
            (Uuid::nil(), 0),
            &request,
            &plan,
            DIGITS_MAX,
            super::Ending::Result("3"),
            |_| None
        ),
        None
    );
}

#[test]
fn a_receipt_with_other_keys_than_the_verifier_s_is_refused() {
    let receipt = example();
    let mut swapped = keys();
    let add = swapped.sets["add-0"].clone();
    swapped.sets.insert("mul-0".into(), add);
    assert!(matches!(receipt.verify(Some(&swapped)), Err(ReceiptError::Keys(set)) if set == "mul-0"));
    let mut unknown = keys();
    unknown.sets.remove("div-0");
    assert!(matches!(receipt.verify(Some(&unknown)), Err(ReceiptError::UnknownSet(set)) if set == "div-0"));
}

#[test]
fn the_signed_operations_of_another_expression_are_refused() {
    let (sum, product) = (receipt("2+2", &[], None), receipt("2*2", &[], None));
    let forged = ExpressionReceipt { expression: "2*2".into(), ..sum.clone() };
    assert!(matches!(forged.verify(None), Err(ReceiptError::Operation { field: "function", .. })));
    // The signed operations of the other expression with this expression's text.
    let forged = ExpressionReceipt { operations: product.operations, sets: product.sets, ..sum };
    assert!(matches!(forged.verify(None), Err(ReceiptError::Operation { field: "function", .. })));
}

#[test]
fn a_receipt_has_the_limits_of_a_platform() {
    let with = |digits_max| ExpressionReceipt { digits_max, ..receipt("1", &[], None) };
    assert!(with(1_000_000).verify(None).is_ok());
    assert!(matches!(with(1_000_001).verify(None), Err(ReceiptError::Digits(1_000_001))));
    let long = ExpressionReceipt { expression: format!("1{}", " ".repeat(64 << 20)), ..with(1) };
    assert!(matches!(long.verify(None), Err(ReceiptError::Expression(_))));
}

#[test]
fn too_many_digits_do_not_prove_an_empty_result() {
    let forged = ExpressionReceipt { digits: Some(DIGITS_MAX + 1), result: String::new(), ..example() };
    assert!(matches!(forged.verify(Some(&keys())), Err(ReceiptError::Field("digits"))));
}

#[test]
fn a_forged_operation_is_refused_before_later_parameters_are_read() {
    let mut forged = receipt("(1+2)*a", &[("a", "2")], None);
    forged.parameters.insert("a".into(), "no number".into());
    assert!(matches!(forged.verify(None), Err(ReceiptError::Parameter(_))));
    forged.operations[0].left = "5".into();
    assert!(matches!(forged.verify(None), Err(ReceiptError::Operation { .. })));
}

#[test]
fn a_change_of_any_value_is_refused() {
    let genuine: Json = serde_json::from_slice(&example().to_json()).expect("JSON");
    let mut places = Vec::new();
    collect(&genuine, String::new(), &mut places);
    assert!(places.len() > 30, "{places:?}");
    for place in places {
        let mut forged = genuine.clone();
        let value = forged.pointer_mut(&place).expect("was found there");
        *value = changed(value);
        let verdict = ExpressionReceipt::from_json(forged.to_string().as_bytes())
            .and_then(|receipt| receipt.verify(Some(&keys())));
        assert!(verdict.is_err(), "{place} may be {value}", value = forged.pointer(&place).expect("there"));
    }
}

#[test]
fn missing_and_additional_values_are_refused() {
    let genuine: Json = serde_json::from_slice(&example().to_json()).expect("JSON");
    for field in genuine.as_object().expect("an object").keys() {
        let mut forged = genuine.clone();
        forged.as_object_mut().expect("an object").remove(field);
        let verdict = ExpressionReceipt::from_json(forged.to_string().as_bytes())
            .and_then(|receipt| receipt.verify(Some(&keys())));
        assert!(verdict.is_err(), "{field} may be missing");
    }
    for (place, extra) in [("", "note"), ("/parameters", "c"), ("/sets", "sub-0"), ("/operations/0", "note")]
    {
        let mut forged = genuine.clone();
        let object = forged.pointer_mut(place).and_then(Json::as_object_mut).expect("an object");
        object.insert(extra.into(), "1".into());
        let verdict = ExpressionReceipt::from_json(forged.to_string().as_bytes())
            .and_then(|receipt| receipt.verify(Some(&keys())));
        assert!(verdict.is_err(), "{place}/{extra} may be added");
    }
    let mut shorter = example();
    shorter.operations.pop();
    assert!(matches!(shorter.verify(None), Err(ReceiptError::Operations { planned: 4, found: 3 })));
}

/// JSON pointers to all texts and numbers.
fn collect(value: &Json, at: String, places: &mut Vec<String>) {
    match value {
        Json::Object(fields) => {
            fields.iter().for_each(|(name, value)| collect(value, format!("{at}/{name}"), places));
        }
        Json::Array(items) => {
            items
                .iter()
                .enumerate()
                .for_each(|(index, value)| collect(value, format!("{at}/{index}"), places));
        }
        _ => places.push(at),
    }
}

/// Another value of the same form: one character in the middle differs.
fn changed(value: &Json) -> Json {
    match value {
        Json::Number(number) => (number.as_u64().expect("whole") + 1).into(),
        Json::String(text) => {
            let mut characters: Vec<char> = text.chars().collect();
            let middle = characters.len() / 2;
            characters[middle] = if characters[middle] == '1' { '2' } else { '1' };
            characters.into_iter().collect::<String>().into()
        }
        other => panic!("{other}"),
    }
}

/// The text in the encodings in which editors save it.
fn saved(text: &str) -> [Vec<u8>; 4] {
    let wide = |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect();
    let marked = format!("\u{feff}{text}").into_bytes();
    [text.into(), marked, wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
}

#[test]
fn json_files_can_be_saved_by_any_editor() {
    let folder = tempfile::tempdir().expect("a folder");
    for keys in saved(r#"{ "sets": { "add-0": ["00"] } }"#) {
        assert_eq!(ReplicaKeys::from_json(&keys).expect("keys").sets.len(), 1);
    }
    for proof in saved(r#"{ "format": 1, "set": "add-0", "chain": "", "proof": "" }"#) {
        crate::fault::FaultProof::from_json(&proof).expect("the form of a proof");
    }
    for tokens in saved(r#"{ "tokens": [] }"#) {
        let path = folder.path().join("tokens.json");
        std::fs::write(&path, tokens).expect("written");
        assert!(quorate_transport::token::Tokens::read(&path).expect("tokens").is_some());
    }
}
