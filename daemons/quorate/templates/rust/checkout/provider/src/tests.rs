use super::*;
use quorate_function::testing::{call, set_time, set_variable};
use std::time::Duration;

/// Returns the status of the response.
fn request(method: &str, path: &str, key: &str, card: &str) -> u16 {
    set_variable("PAYMENT_KEY", "right");
    set_variable("HTTP_API_KEY", key);
    set_variable("REQUEST_METHOD", method);
    set_variable("PATH_INFO", path);
    let response = call(main, json!({ "order": "o1", "card": card, "cents": 100 }).to_string()).unwrap();
    response["Status: ".len()..][..3].parse().unwrap()
}

fn post(path: &str, key: &str, card: &str) -> u16 {
    request("POST", path, key, card)
}

#[test]
fn a_wrong_key_charges_nothing() {
    assert_eq!(post("/charges", "wrong", "good"), 401);
    assert_eq!(load::<Payment>("o1"), None);
}

#[test]
fn an_order_is_charged_once() {
    set_time(Duration::ZERO);
    assert_eq!(post("/charges", "right", "slow-5"), 202);
    assert_eq!(request("GET", "/charges/o1", "right", ""), 202);
    assert_eq!(request("GET", "/charges/o2", "right", ""), 404);
    set_time(Duration::from_secs(5));
    assert_eq!(request("GET", "/charges/o1", "right", ""), 200);
    assert_eq!(post("/charges", "right", "slow-5"), 200);
    assert_eq!(load("o1"), Some(Payment::Accepted { cents: 100, settles_ms: 5000 }));
}

#[test]
fn other_cards_are_declined() {
    assert_eq!(post("/charges", "right", "declined"), 402);
}

#[test]
fn a_refund_stops_a_late_charge() {
    assert_eq!(post("/refunds", "right", ""), 200);
    assert_eq!(post("/charges", "right", "good"), 409);
}
