//! Receipts of calls on state.

use super::counter;
use quorate_core::receipt::{ExpressionReceipt, ReplicaKeys};
use quorate_tests::{NONE, Platform, process};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;

/// The receipt of an expression, and the keys that verify it.
pub(super) async fn proven(platform: &Platform, expression: &str) -> (String, ReplicaKeys) {
    let path = platform.data.place("receipt.json");
    platform.data.run(&["eval", expression, "--receipt", &path]).await;
    let keys = platform.data.answer(&["keys", "show", "--json"]).await;
    (fs::read_to_string(path).expect("was written"), serde_json::from_str(&keys).expect("they are keys"))
}

pub(super) fn is_valid(receipt: &str, keys: &ReplicaKeys) -> bool {
    serde_json::from_str::<ExpressionReceipt>(receipt).is_ok_and(|receipt| receipt.verify(Some(keys)).is_ok())
}

/// The JSON pointers of all numbers, texts and truth values.
fn fields(value: &Value, at: &str) -> Vec<String> {
    let inner = |(name, value): (String, &Value)| fields(value, &format!("{at}/{name}"));
    match value {
        Value::Object(object) => {
            object.iter().map(|(name, value)| (name.clone(), value)).flat_map(inner).collect()
        }
        Value::Array(list) => (0..).map(|index: u32| index.to_string()).zip(list).flat_map(inner).collect(),
        _ => vec![at.to_owned()],
    }
}

fn changed(value: &Value) -> Value {
    match value {
        Value::Bool(truth) => (!truth).into(),
        Value::Number(number) => (number.as_u64().expect("is natural") + 1).into(),
        text => {
            let mut letters: Vec<char> = text.as_str().expect("is a text").chars().collect();
            let middle = letters.len() / 2;
            match letters.get_mut(middle) {
                Some(letter) => *letter = if *letter == '1' { '2' } else { '1' },
                None => letters.push('1'),
            }
            String::from_iter(letters).into()
        }
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn no_field_of_a_receipt_can_be_changed() {
    let platform = counter::up(NONE, &["north", "south"]).await;
    for (expression, is_refused) in
        [("north.add(0)", false), ("north.value(0)", false), ("north.refuse(0)", true)]
    {
        let (text, keys) = proven(&platform, expression).await;
        assert!(is_valid(&text, &keys), "{text}");
        let receipt: Value = serde_json::from_str(&text).expect("is JSON");
        assert_eq!(receipt["refused"] == true, is_refused);
        let mut unbound = fields(&receipt, "");
        assert!(unbound.len() > 10, "{unbound:?}");
        unbound.retain(|field| {
            let mut forged = receipt.clone();
            let value = forged.pointer_mut(field).expect("is there");
            *value = changed(value);
            is_valid(&forged.to_string(), &keys)
        });
        assert_eq!(unbound, [""; 0], "in {text}");
        // The other function has the same module, and its keys are known, too.
        assert!(!is_valid(&text.replace("north.", "south."), &keys));
        assert!(!is_valid(&text.replace("north", "south"), &keys));
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_refusal_is_not_verified_as_a_result_and_counts_the_operations_that_it_does_not_prove() {
    let platform = counter::up(NONE, &["north"]).await;
    for (expression, last) in [
        ("north.refuse(0)", "in the history of its state"),
        ("north.add(north.refuse(0))", "1 other operation of the expression is not proven"),
        ("north.add(north.add(north.refuse(0)))", "2 other operations of the expression are not proven"),
    ] {
        proven(&platform, expression).await;
        let receipt = platform.data.place("receipt.json");
        assert_eq!(platform.data.run(&["verify", &receipt]).await.code, Some(1));
        let verified = platform.data.answer(&["verify", &receipt, "--refusal"]).await;
        assert!(verified.starts_with(&format!("{expression} was refused by north.refuse")), "{verified}");
        assert!(verified.ends_with(last), "{verified}");
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_receipt_names_the_version_that_was_deployed_while_its_request_waited() {
    let platform =
        counter::up(&format!("{NONE}[timeouts]\nprobe_every = \"60s\"\n"), &["north", "south"]).await;
    let worker = platform.worker("north-s1").await;
    process::signal(worker.process(), Signal::STOP);
    let body = r#"{"expression": "south.add(north.add(0))", "receipt": true}"#;
    let accepted = platform.post("/v1/expressions?wait=0", body).await;
    assert_eq!(counter::deploy(&platform, "south", Some(""), &[]).await.code, Some(0));
    process::signal(worker.process(), Signal::CONT);
    let address = accepted.header("location");
    assert_eq!(platform.get(&format!("{address}?wait=60")).await.json()["result"], "2");
    let receipt = platform.get(&address.replace("expressions", "receipts")).await.text;
    let receipt = platform.data.file("receipt.json", &receipt).to_str().expect("is UTF-8").to_owned();
    let module = counter::module(&platform.data, Some(""));
    let verified = platform.data.answer(&["verify", &receipt, "--module", &module]).await;
    assert!(verified.ends_with("is the module of south.add"), "{verified}");
    platform.stop().await;
}
