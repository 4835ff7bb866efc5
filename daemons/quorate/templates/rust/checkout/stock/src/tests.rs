use super::*;
use SeatStatus::{Free, Held, Sold};
use quorate_function::testing::{advance, call, sent, set_time, set_variable};

const ADA: &str = r#"{"seat":"A1","order":"ada"}"#;
const BOB: &str = r#"{"seat":"A1","order":"bob"}"#;
const MINUTE: Duration = Duration::from_secs(60);

fn hold_for_ada() {
    set_time(Duration::ZERO);
    set_variable("HOLD_SECONDS", "60");
    assert_eq!(call(hold, ADA).unwrap(), "60000");
}

fn announced() -> Vec<SeatStatus> {
    sent().iter().map(|message| serde_json::from_str::<Change>(message.text()).unwrap().status).collect()
}

#[test]
fn a_seat_is_sold_once_and_stays_sold() {
    hold_for_ada();
    assert_eq!(call(hold, BOB).unwrap_err(), "A1 is taken");
    assert!(call(sell, BOB).is_err());
    call(sell, ADA).unwrap();
    advance(MINUTE, free).unwrap();
    assert_eq!(call(hold, BOB).unwrap_err(), "A1 is taken");
    assert_eq!(announced(), [Held, Sold]);
}

#[test]
fn a_hold_expires_even_if_its_alarm_is_late() {
    hold_for_ada();
    set_time(MINUTE);
    assert_eq!(call(sell, ADA).unwrap_err(), "the hold on A1 has expired");
    advance(Duration::ZERO, free).unwrap();
    call(hold, BOB).unwrap();
    assert_eq!(announced(), [Held, Free, Held]);
}

#[test]
fn an_order_releases_only_its_own_seat() {
    hold_for_ada();
    call(release, BOB).unwrap();
    assert_eq!(announced(), [Held]);
    call(release, ADA).unwrap();
    advance(MINUTE, free).unwrap();
    assert_eq!(announced(), [Held, Free]);
}

#[test]
fn an_order_that_asks_again_keeps_what_it_has() {
    hold_for_ada();
    set_time(MINUTE / 2);
    assert_eq!(call(hold, ADA).unwrap(), "60000");
    call(sell, ADA).unwrap();
    call(hold, ADA).unwrap();
    advance(2 * MINUTE, free).unwrap();
    assert_eq!(announced(), [Held, Sold]);
}
