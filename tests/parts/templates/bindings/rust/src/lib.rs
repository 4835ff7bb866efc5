#![forbid(unsafe_code)]

use quorate_function::{alarm, caller, export, log, now, request, state};
use std::time::Duration;

export!(start, rung, ring as _alarm);

fn start() -> String {
    let keys = |entries: &mut dyn Iterator<Item = (Vec<u8>, Vec<u8>)>| {
        String::from_utf8(entries.flat_map(|(key, _)| key).collect()).unwrap()
    };
    let at = Duration::from_secs(now().as_secs() + 1);
    ["c", "a", "d", "b"].into_iter().for_each(|key| state::set(key, [b'x'; 600]));
    assert!(state::delete("c") && !state::delete("c") && state::get("c").is_none());
    alarm::set("first", at + Duration::from_secs(3600));
    ["first", "gone"].into_iter().for_each(|name| alarm::set(name, at));
    alarm::set("a_second", at + Duration::from_millis(1));
    assert!(alarm::delete("gone") && !alarm::delete("gone") && alarm::get("gone").is_none());
    assert_eq!(alarm::get("first"), Some(at));
    assert_eq!(keys(&mut state::range("b".."e").rev()), "db");
    let (forwards, backwards) = (keys(&mut state::entries("")), keys(&mut state::entries("").rev()));
    format!("{forwards} {backwards} {} {}", state::get("a").unwrap().len(), request().len())
}

fn ring(name: &str) {
    state::set("rung", [rung(), format!("{name}({})", caller()).into_bytes()].concat());
    log(format_args!("rang {name}"));
}

fn rung() -> Vec<u8> {
    state::get("rung").unwrap_or_default()
}

#[test]
fn the_stand_in_answers_like_a_platform() {
    use quorate_function::testing::{advance, call, set_caller};
    set_caller("ada");
    assert_eq!(call(start, "").unwrap(), "abd dba 600 36");
    advance(Duration::from_secs(7200), ring).unwrap();
    assert_eq!(call(rung, "").unwrap(), "first()a_second()");
}
