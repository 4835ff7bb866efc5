use super::*;
use quorate_function::testing::{Response, call, events, reply, sent, set_caller, set_time, set_variable};
use std::time::Duration;

const PURCHASE: &str = r#"{"seat":"A1","name":"Ada","card":"good"}"#;

fn request(method: &str, path: &str, body: &str) -> String {
    set_variable("REQUEST_METHOD", method);
    set_variable("PATH_INFO", path);
    call(main, body).unwrap()
}

/// Replies to the message that the order waits for, and returns the order's new status.
fn answer(response: Response) -> String {
    let message = sent().into_iter().rfind(|message| message.tag == "o1").unwrap();
    reply(on_reply, &message, response).unwrap();
    Order::load("o1").unwrap().view()["status"].as_str().unwrap().into()
}

/// The last parts of the targets of all messages.
fn steps() -> Vec<String> {
    sent().iter().map(|message| message.target.rsplit(['.', '/']).next().unwrap().into()).collect()
}

/// Places an order whose seat is held for a minute.
fn place_and_hold() {
    set_time(Duration::ZERO);
    set_variable("PAYMENT_URL", "https://pay.example.com");
    assert!(request("POST", "/orders/o1", PURCHASE).contains("Status: 201"));
    assert_eq!(answer(Response::ok("60000")), "charging");
}

#[test]
fn an_order_holds_charges_and_buys() {
    place_and_hold();
    assert_eq!(sent()[1].secret_header("Api-Key"), Some("{PAYMENT_KEY}"));
    assert_eq!(sent()[1].header("Idempotency-Key"), Some("o1"));
    assert_eq!(answer(Response::http(200, "")), "selling");
    assert_eq!(answer(Response::ok("")), "confirmed");
    assert_eq!(steps(), ["hold", "charges", "sell"]);
    assert!(events().iter().all(|event| event.topic == "order/o1" && !event.data.contains("good")));
}

#[test]
fn a_repeated_or_wrong_request_sends_nothing() {
    request("POST", "/orders/o1", PURCHASE);
    assert!(request("POST", "/orders/o1", PURCHASE).contains("Status: 200"));
    assert!(request("POST", "/orders/o1", &PURCHASE.replace("A1", "A2")).contains("Status: 409"));
    assert!(request("POST", "/orders/o2", &PURCHASE.replace("A1", "Z9")).contains("Status: 400"));
    assert_eq!(steps(), ["hold"]);
}

#[test]
fn nobody_pays_for_a_taken_seat() {
    request("POST", "/orders/o1", PURCHASE);
    assert_eq!(answer(Response::refused("A1 is taken")), "failed");
    assert_eq!(steps(), ["hold", "release"]);
}

#[test]
fn a_declined_card_releases_the_seat() {
    place_and_hold();
    assert_eq!(answer(Response::http(402, "")), "failed");
    assert_eq!(steps(), ["hold", "charges", "release"]);
    assert!(reply(on_reply, &sent()[2], Response::unknown("dropped")).is_err());
}

#[test]
fn a_pending_payment_is_watched_until_the_hold_expires() {
    place_and_hold();
    assert_eq!(answer(Response::http(202, "")), "pending");
    assert_eq!(sent()[2].at, Some(Duration::from_secs(2)));
    assert_eq!(sent()[2].target, "https://pay.example.com/charges/o1");
    assert_eq!([sent()[2].method.as_deref(), sent()[2].header("Idempotency-Key")], [Some("GET"), None]);
    set_time(Duration::from_secs(60));
    assert_eq!(answer(Response::http(202, "")), "refunding");
    assert_eq!(answer(Response::http(202, "")), "refunding");
    assert_eq!(answer(Response::http(200, "")), "refunded");
}

#[test]
fn a_payment_that_comes_too_late_is_refunded() {
    place_and_hold();
    answer(Response::http(200, ""));
    assert_eq!(answer(Response::refused("the hold on A1 has expired")), "refunding");
    assert_eq!(steps(), ["hold", "charges", "sell", "release", "refunds"]);
}

#[test]
fn a_payment_in_doubt_is_refunded_or_left_to_a_person() {
    place_and_hold();
    assert_eq!(answer(Response::unknown("").status(401)), "refunding");
    assert_eq!(answer(Response::unknown("no response")), "review");
    assert!(events().iter().any(|event| event.topic == "review"));
}

#[test]
fn a_hold_in_doubt_is_refunded() {
    set_variable("PAYMENT_URL", "https://pay.example.com");
    request("POST", "/orders/o1", PURCHASE);
    assert_eq!(answer(Response::unknown("restored")), "refunding");
}

#[test]
fn a_charge_whose_key_the_provider_knows_is_refunded() {
    place_and_hold();
    assert_eq!(answer(Response::http(422, "")), "refunding");
}

#[test]
fn only_the_stock_changes_the_seats() {
    let change = r#"{"seat":"A1","status":"sold"}"#;
    assert!(call(main, change).is_err());
    set_caller(&format!("function:{STOCK}"));
    call(main, change).unwrap();
    assert_eq!(events()[0].data, change);
    assert!(request("GET", "/seats", "").contains(r#""A1":"sold","A2":"free""#));
}

#[test]
fn a_browser_follows_the_seats_and_one_order() {
    set_variable("QUERY_STRING", "order=o1&after=0-0");
    assert!(request("GET", "/events", "").ends_with("Quorate-Follow: seat, order/o1\n\n"));
    set_variable("QUERY_STRING", "order=o1,review");
    assert!(request("GET", "/events", "").contains("Status: 400"));
}
