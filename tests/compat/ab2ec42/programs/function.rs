//! A function that holds seats for a while, with the tests that its author would write.

use quorate_function::{
    Answer, Function, alarm, caller, export, fail, input, log, now, output, report_panics, request, state,
    testing, text, variable,
};
use std::time::Duration;

signatures! {
    input: fn() -> Vec<u8>;
    text: fn() -> String;
    output: fn(Vec<u8>);
    fail: fn(String) -> !;
    log: fn(String);
    caller: fn() -> String;
    request: fn() -> String;
    variable: fn(&str) -> Option<String>;
    now: fn() -> Duration;
    report_panics: fn();
    state::get: fn(Vec<u8>) -> Option<Vec<u8>>;
    state::set: fn(Vec<u8>, Vec<u8>);
    state::delete: fn(Vec<u8>) -> bool;
    state::next: fn(Vec<u8>) -> Option<Vec<u8>>;
    state::previous: fn(Vec<u8>) -> Option<Vec<u8>>;
    alarm::set: fn(String, Duration);
    alarm::get: fn(String) -> Option<Duration>;
    alarm::delete: fn(String) -> bool;
    testing::call_bytes: fn(fn(), Vec<u8>) -> Result<Vec<u8>, String>;
    testing::advance: fn(Duration, fn()) -> Result<Vec<String>, String>;
}

const HOLD: Duration = Duration::from_secs(900);

export!(hold, buy, expire as _alarm, price(seats: i64, each: i64));

fn hold(seat: &str) -> Result<String, &'static str> {
    alarm::set(seat, now() + HOLD);
    if state::get(seat).is_some() {
        return Err("taken");
    }
    state::set(seat, caller());
    Ok(format!("{seat} in {}", variable("HALL").ok_or("no hall")?))
}

fn buy(seat: String) -> bool {
    alarm::delete(seat)
}

fn expire(seat: &[u8]) {
    state::delete(seat);
}

fn price(seats: i64, each: i64) -> i64 {
    seats * each
}

fn call<P>(function: impl Function<P>, input: &str) -> Result<String, String> {
    testing::call(function, input)
}

#[test]
fn a_seat_that_nobody_buys_becomes_free() {
    testing::set_caller("ada");
    testing::set_variable("HALL", "north");
    testing::set_time(HOLD);
    assert_eq!(call(hold, "1a\n"), Ok("1a in north".into()));
    assert_eq!(call(hold, "1b"), Ok("1b in north".into()));
    assert_eq!(call(buy, "1a"), Ok("1".into()));
    assert_eq!(call(hold, "1a"), Err("taken".into()));
    assert_eq!(["1a", "1b"].map(alarm::get), [None, Some(2 * HOLD)], "a failed call sets no alarm");
    assert_eq!(testing::advance(HOLD, expire), Ok(vec!["1b".into()]));
    assert_eq!(["1a", "1b"].map(state::get), [Some(b"ada".into()), None]);
}

#[test]
fn ranges_are_read_from_either_end() {
    fn values(entries: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Vec<u8> {
        entries.flat_map(|(_, value)| value).collect()
    }
    for (key, value) in [("1a", "x"), ("1b", "y"), ("2a", "z")] {
        state::set(key, value);
    }
    let row: state::Entries = state::entries("1");
    assert_eq!(values(row.rev()), b"yx");
    assert_eq!(values(state::range(..)), b"xyz");
    assert_eq!(values(state::range("1b".."2a")), b"y");
    assert_eq!(values(state::range("1b"..).rev()), b"zy");
    assert_eq!(values(state::range(..="1b")), b"xy");
    assert_eq!((state::next("1a"), state::previous("")), (Some(b"1b".into()), Some(b"2a".into())));
}

#[test]
fn a_function_answers_with_texts_bytes_or_numbers() {
    fn shown(answer: impl Answer) -> String {
        call(|| answer, "").expect("it succeeds")
    }
    assert_eq!([shown("6"), shown(&b"6"[..]), shown(price(2, 3))], ["6"; 3]);
    assert_eq!([shown(6_i32), shown(6_u32), shown(6_u64), shown(6_usize)], ["6"; 4]);
    assert_eq!([shown(0.5_f32), shown(0.5_f64)], ["0.5"; 2]);
    assert_eq!(testing::call_bytes(|bytes: Vec<u8>| bytes, [255]), Ok(vec![255]));
    assert_eq!(call(|| output(input()), "echo"), Ok("echo".into()));
}
