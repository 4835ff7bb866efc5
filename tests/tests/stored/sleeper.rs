//! A function that an earlier version has put to sleep, and the copy that its restore has set aside.

use super::{MESSAGES, Way};
use quorate_tests::Status;

const COPY: &str = "timer-s1.1798786762780-BKlzVH.state";

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_sleeper_of_an_earlier_version_wakes_with_its_state_and_keeps_its_copy() {
    let stored = MESSAGES.open(Way::Upgrade).await;
    let mut timer: Vec<Status> = serde_json::from_value(stored.get("/v1/status").await).expect("a list");
    timer.retain(|status| status.function.as_deref() == Some("timer-s1"));
    assert!(matches!(&timer[..], [one] if one.state == "asleep" && one.pid.is_none()), "{timer:?}");
    stored.assert_timer().await;

    let states = stored.json(&["functions", "states"]).await;
    let timer = states.as_array().expect("a list").iter().find(|state| state["function"] == "timer");
    let copies = timer.and_then(|state| state["copies"].as_array()).expect("it is listed");
    assert!(matches!(&copies[..], [one] if one["name"] == COPY && one["needed"] == false), "{copies:?}");

    // The copy has the same entry and alarm, so only a further alarm shows that it replaces the state.
    stored.command(&["call", "timer.set", "other"]).await;
    assert_eq!(stored.state("timer").await.len(), 3);
    stored.command(&["functions", "save", "timer", "former.state", "--copy", COPY]).await;
    stored.command(&["functions", "restore", "timer", "former.state"]).await;
    stored.assert_timer().await;
    stored.command(&["functions", "discard", "timer", COPY]).await;
    assert!(!stored.command(&["functions", "states"]).await.contains(COPY));
    stored.stop().await;
}
