//! A shop that sends messages and emits events, with the tests that its author would write.

use quorate_function::{
    event, export,
    message::{self, Message, Outcome, Reply},
    random, state,
    testing::{self, Event, Response, Sent},
};
use std::{borrow::Cow, time::Duration};

fields! {
    Event { topic: String, data: String, cursor: String }
    Sent { id: String, target: String, body: Vec<u8>, tag: String, at: Option<Duration> }
    Sent { method: Option<String>, signed: Option<String>, group: Option<String> }
    Sent { headers: Vec<(String, String)>, secret_headers: Vec<(String, String)> }
}

signatures! {
    random: fn() -> u64;
    event::emit: fn(String, String);
    event::cursor: fn() -> String;
    message::send: fn(String, Vec<u8>) -> String;
    Message::to: fn(String) -> Message;
    Message::body: fn(Message, Vec<u8>) -> Message;
    Message::tag: fn(Message, String) -> Message;
    Message::at: fn(Message, Duration) -> Message;
    Message::method: fn(Message, String) -> Message;
    Message::header: fn(Message, String, String) -> Message;
    Message::secret_header: fn(Message, String, String) -> Message;
    Message::signed: fn(Message, String) -> Message;
    Message::group: fn(Message, String) -> Message;
    Message::send: fn(Message) -> String;
    Reply::current: fn() -> Option<Reply>;
    Reply::id: fn(&Reply) -> &str;
    Reply::target: fn(&Reply) -> &str;
    Reply::tag: fn(&Reply) -> &str;
    Reply::outcome: fn(&Reply) -> Outcome;
    Reply::status: fn(&Reply) -> Option<u16>;
    Reply::header: fn(&Reply, String) -> Option<String>;
    Reply::body: fn(&Reply) -> &[u8];
    Reply::text: fn(&Reply) -> Cow<'_, str>;
    Reply::is_truncated: fn(&Reply) -> bool;
    Response::ok: fn(Vec<u8>) -> Response;
    Response::refused: fn(Vec<u8>) -> Response;
    Response::unknown: fn(Vec<u8>) -> Response;
    Response::http: fn(u16, Vec<u8>) -> Response;
    Response::header: fn(Response, &str, &str) -> Response;
    Sent::text: fn(&Sent) -> &str;
    Sent::header: for<'a> fn(&'a Sent, &str) -> Option<&'a str>;
    Sent::secret_header: for<'a> fn(&'a Sent, &str) -> Option<&'a str>;
    testing::sent: fn() -> Vec<Sent>;
    testing::events: fn() -> Vec<Event>;
    testing::reply: fn(fn(Reply), &Sent, Response) -> Result<(), String>;
}

const TOMORROW: Duration = Duration::from_secs(86_400);

export!(order, note as _reply);

fn order(seat: &str) -> Result<String, &'static str> {
    message::send("stock.reserve", seat);
    let charge = Message::to("https://api.example.com/charges").method("PUT").body(b"20 EUR").tag(seat);
    charge.header("Kind", "card").secret_header("Authorization", "Bearer {KEY}").signed("SECRET").send();
    Message::to("sqs:shipping").group(seat).at(TOMORROW).send();
    event::emit("ordered", seat);
    if seat.is_empty() { Err("no seat") } else { Ok(event::cursor()) }
}

fn note(reply: Reply) {
    let word = match reply.outcome() {
        Outcome::Ok => "paid",
        Outcome::Refused => "declined",
        Outcome::Unknown => "in doubt",
    };
    state::set(
        reply.tag(),
        format!("{word}: {}{}", reply.text(), reply.header("charge").unwrap_or_default()),
    );
}

#[test]
fn only_a_call_that_succeeds_sends_and_emits() {
    testing::set_time(Duration::ZERO);
    assert_eq!(testing::call(order, ""), Err("no seat".into()));
    let cursor = testing::call(order, "1a").expect("it succeeds");
    let [stock, charge, shipping] = &testing::sent()[..] else { panic!("{:?}", testing::sent()) };
    assert_eq!((stock.target.as_str(), stock.text()), ("stock.reserve", "1a"));
    assert_eq!((charge.method.as_deref(), charge.signed.as_deref()), (Some("PUT"), Some("SECRET")));
    assert_eq!(charge.header("kind"), Some("card"));
    assert_eq!(charge.secret_header("authorization"), Some("Bearer {KEY}"));
    assert_eq!((shipping.group.as_deref(), shipping.at), (Some("1a"), Some(TOMORROW)));
    let [event] = &testing::events()[..] else { panic!("{:?}", testing::events()) };
    assert_eq!([&event.topic, &event.data, &event.cursor], ["ordered", "1a", &cursor]);
}

#[test]
fn a_reply_has_the_tag_of_its_message_and_an_outcome() {
    testing::call(order, "1a").expect("it succeeds");
    for (response, noted) in [
        (Response::ok("yes"), "paid: yes"),
        (Response::refused("no"), "declined: no"),
        (Response::unknown("dropped"), "in doubt: dropped"),
        (Response::http(201, "number ").header("Charge", "7"), "paid: number 7"),
    ] {
        assert_eq!(testing::reply(note, &testing::sent()[1], response), Ok(()));
        assert_eq!(state::get("1a"), Some(noted.into()));
    }
    assert!(Reply::current().is_none());
}
