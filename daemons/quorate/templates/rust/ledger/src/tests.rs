use super::*;
use quorate_function::testing::call;

const ORDER: &str = r#"{"from":"ada","to":"bob","amount":30}"#;

#[test]
fn a_transfer_moves_money() {
    assert_eq!(call(open, "ada").unwrap(), r#"{"balance":100}"#);
    call(open, "bob").unwrap();
    assert_eq!(call(transfer, ORDER).unwrap(), r#"{"balance":70}"#);
    assert_eq!(call(balance, "bob").unwrap(), r#"{"balance":130}"#);
}

#[test]
fn a_failed_transfer_changes_nothing() {
    call(open, "ada").unwrap();
    assert_eq!(call(transfer, ORDER).unwrap_err(), "bob has no account");
    assert_eq!(call(balance, "ada").unwrap(), r#"{"balance":100}"#);
}
