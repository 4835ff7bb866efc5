//! Tests call functions as the platform would.
#![forbid(unsafe_code)]

use quorate_function::{
    alarm, caller, export, fail, now, output, request, state,
    testing::{advance, call, call_bytes, set_caller, set_time, set_variable},
    variable,
};
use std::{fs::File, time::Duration};

const MINUTE: Duration = Duration::from_secs(60);

export!(open, read, write as _alarm, close(a: i64, b: i64), close(a: i64, b: i64,) as sum,);

fn open(name: &str) -> Result<String, &'static str> {
    if name.is_empty() {
        return Err("no name");
    }
    Ok(format!("<{name}>"))
}

fn read(input: &[u8]) -> usize {
    input.len()
}

fn write() {
    output("written");
}

fn close(a: i64, b: i64) -> i64 {
    a + b
}

#[test]
fn exports_do_not_replace_functions_of_the_c_library() {
    let mut file = File::open(concat!(env!("CARGO_MANIFEST_DIR"), "/README.md")).unwrap();
    assert!(std::io::copy(&mut file, &mut Vec::new()).unwrap() > 100);
}

#[test]
fn a_function_takes_its_input_as_text_or_bytes() {
    assert_eq!(call(open, "ada\n").unwrap(), "<ada>");
    assert_eq!(call(open, b"\xff").unwrap_err(), "the input is not UTF-8");
    assert_eq!(call(read, "ada\n").unwrap(), "4");
    assert_eq!(call(|text: String| text, "ada\r\n").unwrap(), "ada");
    assert_eq!(call_bytes(|bytes: Vec<u8>| bytes, b"\xff\n").unwrap(), b"\xff\n");
}

#[test]
fn an_answer_is_output_a_number_or_an_error() {
    assert_eq!(call(write, "").unwrap(), "written");
    assert_eq!(call(open, "").unwrap_err(), "no name");
    assert_eq!(call(|| close(-3, 1), "").unwrap(), "-2");
    assert_eq!(call(|| true, "").unwrap(), "1");
    assert_eq!(call(|| 0.5, "").unwrap(), "0.5");
    assert_eq!(call(|| u64::MAX, "").unwrap_err(), "the result 18446744073709551615 is too large");
}

#[test]
fn a_call_that_fails_or_panics_changes_nothing() {
    let ends: [fn(); 3] = [|| fail("no"), || panic!("no"), || panic!("{}", String::from("no"))];
    set_time(Duration::ZERO);
    state::set("kept", "1");
    state::set("deleted", "2");
    alarm::set("moved", MINUTE);
    alarm::set("deleted", MINUTE);
    let before: Vec<_> = state::entries("").collect();
    for end in ends {
        let change = || {
            state::set("kept", "3");
            state::set("kept", "4");
            state::delete("deleted");
            state::set("new", "5");
            alarm::set("moved", MINUTE * 2);
            alarm::delete("deleted");
            alarm::set("new", MINUTE);
            end();
        };
        assert_eq!(call(change, "").unwrap_err(), "no");
        assert_eq!(state::entries("").collect::<Vec<_>>(), before);
        assert_eq!(["moved", "deleted", "new"].map(alarm::get), [Some(MINUTE), Some(MINUTE), None]);
    }
}

#[test]
fn the_limits_of_the_platform_hold() {
    let set = |key: usize, value: usize, times: usize| {
        call(|| (0..times).for_each(|_| state::set(vec![b'k'; key], vec![0; value])), "")
    };
    assert_eq!(set(0, 1, 1).unwrap_err(), "a key of the state has 1 to 1024 bytes, not 0");
    assert_eq!(set(1025, 1, 1).unwrap_err(), "a key of the state has 1 to 1024 bytes, not 1025");
    assert_eq!(set(1, (1 << 20) + 1, 1).unwrap_err(), "a value is over the state's limit of 1048576 bytes");
    assert_eq!(set(1, 1 << 20, 4).unwrap_err(), "the call writes over 4194304 bytes to the state");
    assert_eq!(state::next(""), None);
    set(1024, 1 << 20, 1).unwrap();
    set(1, (1 << 20) - 1, 4).unwrap();
    for (bytes, is_allowed) in [(0, false), (1, true), (1000, true), (1001, false)] {
        assert_eq!(call(|name: &str| alarm::set(name, MINUTE), "a".repeat(bytes)).is_ok(), is_allowed);
    }
}

#[test]
fn a_test_sets_caller_time_and_variables() {
    set_caller("ada");
    set_time(MINUTE);
    set_variable("SHOP", "north");
    let seen = || format!("{} {:?} {:?} {:?}", caller(), now(), variable("SHOP"), variable("NO_SUCH_SHOP"));
    assert_eq!(call(seen, "").unwrap(), r#"ada 60s Some("north") None"#);
}

#[test]
fn the_clock_stands_still_and_each_call_has_its_own_request() {
    let time = || format!("{:?}", now());
    assert_eq!(call(time, "").unwrap(), call(time, "").unwrap());
    assert_ne!(call(request, "").unwrap(), call(request, "").unwrap());
}

#[test]
fn alarms_ring_once_in_order_at_their_time_and_without_a_caller() {
    let note = |name: &str| state::set(name, format!("{}{}", now().as_secs(), caller()));
    set_caller("ada");
    set_time(MINUTE);
    for (name, minutes) in [("a", 9), ("b", 2), ("late", 0), ("a", 3), ("c", 4), ("deleted", 2)] {
        alarm::set(name, MINUTE * minutes);
    }
    assert_eq!(alarm::get("late"), Some(MINUTE), "the past counts as now");
    assert!(alarm::delete("deleted") && !alarm::delete("deleted"));
    assert_eq!(advance(MINUTE * 2, note).unwrap(), ["late", "b", "a"]);
    assert_eq!(["late", "b", "a"].map(|name| state::get(name).unwrap()), [&b"60"[..], b"120", b"180"]);
    assert_eq!((alarm::get("a"), now(), caller()), (None, MINUTE * 3, "ada".to_owned()));
    assert_eq!(advance(MINUTE * 60, note).unwrap(), ["c"]);
}

#[test]
fn an_alarm_never_rings_early() {
    set_time(Duration::ZERO);
    alarm::set("soon", Duration::from_micros(1001));
    alarm::set("never", Duration::MAX);
    assert!(advance(Duration::from_millis(1), write).unwrap().is_empty());
    assert_eq!(advance(Duration::from_millis(1), write).unwrap(), ["soon"]);
}

#[test]
fn a_handler_can_set_its_alarm_again() {
    let again = |name: &str| alarm::set(name, now() + MINUTE);
    call(again, "report").unwrap();
    assert_eq!(advance(MINUTE * 3, again).unwrap().len(), 3);
}

#[test]
fn a_failed_alarm_changes_nothing_and_is_not_repeated() {
    let ring = |name: &str| {
        state::set(name, "rung");
        if name == "a" {
            fail("no");
        }
    };
    ["a", "b"].into_iter().for_each(|name| alarm::set(name, MINUTE));
    assert_eq!(advance(MINUTE, ring).unwrap_err(), "no");
    assert_eq!((state::get("a").is_some(), state::get("b").is_some()), (false, true));
    assert!(advance(MINUTE, ring).unwrap().is_empty());
}

#[test]
#[should_panic(expected = "alarms keep ringing")]
fn an_alarm_that_is_always_due_does_not_hang_the_test() {
    alarm::set("now", MINUTE);
    let _ = advance(MINUTE, |name: &str| alarm::set(name, now()));
}

#[test]
fn a_server_error_is_undone_if_the_project_says_so() {
    let respond = |response: &[u8]| {
        state::set("kept", "");
        response.to_vec()
    };
    set_variable("REQUEST_METHOD", "POST");
    for (setting, response, is_kept) in [
        ("true", "Status: 500\n\n", false),
        ("true", "Retry-After: 1\r\nstatus:503 Later\r\n\r\n", false),
        ("true", "Status: 499\r\n\r\nStatus: 500\n\n", true),
        ("false", "Status: 500\n\n", true),
    ] {
        set_variable("QUORATE_UNDO_5XX", setting);
        assert_eq!(call(respond, response).as_deref(), Ok(response));
        assert_eq!(state::delete("kept"), is_kept, "{setting}: {response}");
    }
}
