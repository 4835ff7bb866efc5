use super::*;
use quorate_function::testing::{Response, Sent, call, events, reply, sent, set_caller, set_variable};

const HOOK_URL: &str = "https://example.com/hook";

/// Starts a test with one word, and returns its two messages.
fn begin() -> [Sent; 2] {
    set_variable("HOOK_URL", HOOK_URL);
    assert_eq!(call(start, "hi").unwrap(), event::cursor());
    sent().try_into().unwrap()
}

#[test]
fn a_word_goes_to_two_targets() {
    let [to_shout, to_hook] = begin();
    assert_eq!([&to_shout.target, to_shout.text(), &to_shout.tag], ["relay.shout", "hi", "shout"]);
    assert_eq!([&to_hook.target, to_hook.text(), &to_hook.tag], [HOOK_URL, "hi", "hook"]);
    assert_eq!([to_shout.at, to_hook.at], [None, Some(now() + Duration::from_millis(50))]);
    assert_eq!([to_hook.method.as_deref(), to_hook.signed.as_deref()], [Some("PUT"), Some("HOOK_SECRET")]);
    assert_eq!(to_hook.header("X-Word"), Some("hi"));
    assert_eq!(to_hook.secret_header("Authorization"), Some("Bearer {HOOK_KEY}"));
}

#[test]
fn replies_become_events() {
    let [to_shout, to_hook] = begin();
    set_caller("function:relay");
    let shouted = call(shout, to_shout.text()).unwrap();
    reply(report, &to_hook, Response::http(404, "no")).unwrap();
    reply(report, &to_shout, Response::ok(shouted)).unwrap();
    let events: Vec<_> = events().iter().map(|event| format!("{}: {}", event.topic, event.data)).collect();
    assert_eq!(events, ["hook: refused 404 no", "shout: ok 0 hi!function:relay"]);
}

#[test]
fn a_failed_call_sends_and_emits_nothing() {
    begin();
    let overdo = |word: &str| {
        event::emit("word", start(word));
        Message::to(HOOK_URL).tag("a".repeat(1025)).send()
    };
    assert_eq!(call(overdo, "ho").unwrap_err(), "the tag of a message has at most 1024 bytes, not 1025");
    assert_eq!([sent().len(), events().len()], [2, 0]);
}

#[test]
fn a_test_sees_secrets_times_and_cancellations() {
    set_variable("HOOK_URL", HOOK_URL);
    call(control, "Zoë").unwrap();
    let [parts, late, cancelled, kept]: [Sent; 4] = sent().try_into().unwrap();
    assert_eq!(parts.body_parts(), [Text(r#"{"word":"Zoë","secret":""#), Secret("HOOK_ODD"), Text(r#""}"#)]);
    assert_eq!(parts.timeout, Some(Duration::from_secs(1)));
    assert_eq!(late.deadline, Some(now() - Duration::from_secs(1)));
    assert_eq!([cancelled.is_cancelled, kept.is_cancelled], [true, false]);
    reply(report, &late, Response::refused("late").kind("deadline")).unwrap();
    assert_eq!(events()[0].data, "refused 0 late (deadline)");
}
