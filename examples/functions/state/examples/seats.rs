//! Seats that are held for a quarter of an hour, unless their holder buys them. An alarm removes each hold that expires.

use quorate_function::{alarm, caller, export, fail, now, state};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::Duration;

export!(hold, buy, taken, expire as _alarm);

/// How many seconds a seat is held.
const HELD: u64 = 15 * 60;

#[derive(Deserialize, Serialize)]
struct Holder {
    name: String,
    /// When the seat is free again, in seconds since 1970; never if it was sold.
    until: Option<u64>,
}

fn hold(seat: &str) -> Result<String, String> {
    give(seat, Some(now().as_secs() + HELD))
}

fn buy(seat: &str) -> Result<String, String> {
    give(seat, None)
}

fn taken() -> String {
    let seats = state::entries("").filter_map(|(seat, _)| String::from_utf8(seat).ok());
    let taken: Vec<_> = seats.filter(|seat| holder(seat).is_some()).collect();
    json!(taken).to_string()
}

fn expire(seat: &str) {
    state::delete(seat);
}

/// Who has a seat now. An alarm can be late, for example after a restart, so this checks the time, too.
fn holder(seat: &str) -> Option<Holder> {
    let holder: Holder = serde_json::from_slice(&state::get(seat)?).unwrap_or_else(|error| fail(error));
    Some(holder).filter(|holder| holder.until.is_none_or(|until| until > now().as_secs()))
}

fn give(seat: &str, until: Option<u64>) -> Result<String, String> {
    if holder(seat).is_some_and(|holder| holder.name != caller() || holder.until.is_none()) {
        return Err(format!("seat {seat} is taken"));
    }
    match until {
        Some(until) => alarm::set(seat, Duration::from_secs(until)),
        None => _ = alarm::delete(seat),
    }
    let holder = json!(Holder { name: caller(), until }).to_string();
    state::set(seat, &holder);
    Ok(holder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_function::testing::{advance, call, set_caller};

    #[test]
    fn a_hold_expires_unless_its_holder_buys_the_seat() {
        set_caller("ada");
        call(hold, "12a").unwrap();
        call(hold, "12b").unwrap();
        call(buy, "12b").unwrap();
        set_caller("bob");
        assert_eq!(call(buy, "12a").unwrap_err(), "seat 12a is taken");
        assert_eq!(advance(Duration::from_secs(HELD), expire).unwrap(), ["12a"]);
        assert_eq!(state::get("12a"), None);
        assert_eq!(call(taken, "").unwrap(), r#"["12b"]"#);
    }
}
