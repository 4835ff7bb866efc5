//! Followers of a function's events.

use super::{
    messages::{at, deploy},
    sleep::{DROWSY, asleep},
};
use futures::future::join_all;
use quorate_tests::{
    Follower, Method, NONE, PATIENCE, Platform, eventually, eventually_within, postman, process,
};
use rustix::process::Signal;
use std::fs;

const EVENTS: &str = "/v1/functions/shop/events";

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_follower_continues_after_a_crash_and_starts_again_after_a_restore() {
    let platform = Platform::up(NONE).await;
    let shop = deploy(&platform, "shop", &[]).await;
    let first = shop.call("emit", "abefore").await;
    let mut all = join_all((0..20).map(|_| Follower::open(&platform.url, EVENTS, ""))).await;
    let mut of_b = Follower::open(&platform.url, &format!("{EVENTS}?topic=b,c&after={first}"), "").await;
    shop.call("emit", "a1").await;
    let cursor = shop.call("emit", "btwo\nlines").await;
    for follower in &mut all {
        assert_eq!(
            [follower.next().await, follower.next().await],
            ["event: a, data: 1", "event: b, data: two, data: lines"]
        );
    }
    assert_eq!((of_b.next().await, &of_b.cursor), ("event: b, data: two, data: lines".into(), &cursor));
    platform.data.answer(&["functions", "save", "shop", "shop.state"]).await;
    shop.call("emit", "a3").await;

    process::signal(platform.supervisor(), Signal::KILL);
    let platform = Platform::up_on(platform.gone().await.0, NONE).await;
    at(&platform, "shop").call("emit", "a4").await;
    let (path, heard) = (format!("{EVENTS}?after={first}"), format!("Last-Event-ID: {cursor}\r\n"));
    let mut again = Follower::open(&platform.url, &path, &heard).await;
    assert_eq!([again.next().await, again.next().await], ["event: a, data: 3", "event: a, data: 4"]);
    platform.data.answer(&["functions", "restore", "shop", "shop.state"]).await;
    assert!(again.next().await.starts_with("event: reset"));
    at(&platform, "shop").call("emit", "a5").await;
    assert_eq!(again.next().await, "event: a, data: 5");

    for (query, status) in [("?after=17", 400), ("?topic=a%20b", 400), ("?topics=a", 400)] {
        assert_eq!(platform.get(&format!("{EVENTS}{query}")).await.status, status, "{query}");
    }
    assert_eq!(platform.get("/v1/functions/nobody/events").await.status, 404);
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_follower_keeps_no_function_awake() {
    let platform = Platform::up(DROWSY).await;
    let shop = deploy(&platform, "shop", &[]).await;
    let cursor = shop.call("emit", "a1").await;
    asleep(&platform, "shop").await;
    let path = format!("{EVENTS}?after={}0", cursor.strip_suffix('1').expect("it is the first event"));
    let mut follower = Follower::open(&platform.url, &path, "").await;
    assert_eq!(follower.next().await, "event: a, data: 1");
    asleep(&platform, "shop").await;
    shop.call("emit", "a2").await;
    assert_eq!(follower.next().await, "event: a, data: 2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_follower_that_stops_reading_holds_up_nobody_and_is_disconnected() {
    let platform = Platform::up(NONE).await;
    let shop = deploy(&platform, "shop", &["--state-mib", "1"]).await;
    let (_stalled, mut eager) =
        (Follower::open(&platform.url, EVENTS, "").await, Follower::open(&platform.url, EVENTS, "").await);
    let (old, data) = (eager.cursor.clone(), "x".repeat(60_000));
    // This is more than the buffers of a connection hold.
    for _ in 0..150 {
        shop.call("emit", format!("a{data}")).await;
        assert_eq!(eager.next().await, format!("event: a, data: {data}"));
    }
    eventually_within(2 * PATIENCE, "the end of its connection", async || {
        platform.get("/metrics").await.text.contains("quorate_event_followers 1\n").then_some(())
    })
    .await;
    let mut late = Follower::open(&platform.url, &format!("{EVENTS}?after={old}"), "").await;
    assert_eq!(late.next().await, format!("event: reset, data: {}", eager.cursor));
    platform.stop().await;
}

#[tokio::test]
async fn a_program_admits_followers_without_a_token_to_the_topics_that_it_names() {
    let platform = Platform::up(NONE).await;
    let program = postman::SOURCE.replace(
        r#"(func (export "mend")"#,
        r#"(data (i32.const 200) "Quorate-Follow: a\nX-Own: kept\n\n")
           (func (export "_start")
               (if (call $read) (then (call $emit (i32.const 16384) (i32.const 1) (i32.const 16385) (i32.const 1))))
               (call $output (i32.const 200) (i32.const 31)))
           (func (export "mend")"#,
    );
    fs::write(platform.data.place("site.wasm"), wat::parse_str(program).expect("it is a module"))
        .expect("is written");
    platform.data.answer(&["deploy", "site.wasm", "--public"]).await;
    let token = platform.data.answer(&["tokens", "make", "ada", "--scope", "submit"]).await;
    eventually("the first token to count", async || {
        (platform.get("/v1/functions").await.status == 401).then_some(())
    })
    .await;
    assert_eq!(platform.get("/v1/functions/site/events").await.status, 401);
    let mut follower = Follower::open(&platform.url, "/f/site/events?topic=b", "").await;
    assert!(
        follower.head.contains("x-own: kept") && !follower.head.contains("quorate-follow"),
        "{}",
        follower.head
    );
    let bearer = format!("Bearer {}", token.trim());
    for event in ["b1", "a2"] {
        let called =
            platform.post_with("/v1/functions/site?wait=60", &[("authorization", &bearer)], event).await;
        assert_eq!(called.status, 200, "{called:?}");
    }
    assert_eq!(follower.next().await, "event: a, data: 2");

    let impatient = [("accept", "text/event-stream"), ("prefer", "respond-async")];
    let passing = platform.try_send(Method::GET, "/f/site/events", &impatient, "").await.expect("it answers");
    assert_eq!((passing.status, &*passing.text), (200, ": accepted\nretry: 1000\n\n"));
    platform.stop().await;
}
