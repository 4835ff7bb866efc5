//! A public program under the load of callers without a token.

use quorate_tests::{NONE, Platform, eventually};
use std::fs;

const HELLO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/functions/rust/hello.wasm");
const CLIENTS: usize = 16;

/// The resident memory of a process in KiB.
fn memory(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
    kib.and_then(|kib| kib.parse().ok()).expect("Linux tells it")
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_soak_leaves_database_and_memory_flat() {
    let platform = Platform::up(NONE).await;
    platform.data.answer(&["deploy", HELLO, "--public"]).await;
    let control = platform.find("the gateway", |status| status.daemon == "gateway").await.process();
    platform.data.answer(&["tokens", "make", "owner", "--scope", "admin"]).await;
    eventually("tokens are required", async || {
        (platform.get("/v1/status").await.status == 401).then_some(())
    })
    .await;
    let (cookie, mut sizes) = (format!("session={}", "c".repeat(1000)), Vec::new());
    for round in 0..6 {
        let client = async |client| {
            // Each request has another address.
            for number in 0..300 {
                let from = format!("2001:db8:{round}:{}::1", number * CLIENTS + client);
                let headers = [("cookie", &*cookie), ("x-forwarded-for", &*from)];
                assert_eq!(
                    platform.post_with("/f/hello?name=Ada", &headers, &cookie).await.text,
                    "Hello, Ada!\n"
                );
            }
        };
        futures::future::join_all((0..CLIENTS).map(client)).await;
        let database = fs::metadata(platform.data.path().join("platform/quorate.db")).expect("it is there");
        let [database, memory] = [database.len() >> 10, memory(control)];
        println!("round {round}: {database} KiB of database, {memory} KiB of memory");
        sizes.push([database, memory]);
    }
    // Four rounds are 19,200 requests, so this is 27 bytes for each in the database, and 107 in memory.
    assert!(sizes[5][0] < sizes[1][0] + 500 && sizes[5][1] < sizes[1][1] + 2000, "KiB: {sizes:?}");
    platform.stop().await;
}
