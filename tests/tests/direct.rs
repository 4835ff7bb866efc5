//! The direct path between a gateway and a scheduler in another process.

use quorate_tests::{Answer, Data, Fleet, NONE, eventually, ledger, process};
use rustix::process::Signal;
use serde_json::Value;

async fn post(fleet: &Fleet, path: &str, key: &str, body: &str) -> Answer {
    let request = fleet.http.post(&format!("{}{path}", fleet.url)).header("idempotency-key", key);
    request.body(body.to_owned()).send().await.expect("the gateway responds")
}

async fn get(fleet: &Fleet, path: &str) -> Answer {
    eventually("a response", async || fleet.http.get(&format!("{}{path}", fleet.url)).send().await.ok()).await
}

async fn direct_requests(fleet: &Fleet) -> u64 {
    let metrics = get(fleet, "/metrics").await.text();
    let count = metrics.lines().find_map(|line| line.strip_prefix("quorate_direct_requests_total "));
    count.expect("the gateway has the metric").parse().expect("it is a count")
}

/// Starts a platform on which `ada` has 70 in the ledger, and whose requests take the direct path.
async fn up() -> Fleet {
    let mut fleet = Fleet::new(Data::new(), &format!("{NONE}[timeouts]\nlease = \"1s\"\n"));
    fleet.start("cluster");
    let database = fleet.data.path().join("platform/quorate.db");
    eventually("the database", async || database.exists().then_some(())).await;
    ["scheduler", "gateway"].into_iter().for_each(|daemon| fleet.start(daemon));
    eventually("a ready gateway", async || get(&fleet, "/readyz").await.status.is_success().then_some(()))
        .await;
    fleet.data.answer(&["deploy", ledger::MODULE, "--url", &fleet.url]).await;
    assert_eq!(post(&fleet, "/v1/functions/account.open?wait=30", "open", "ada 70").await.status, 200);
    let before = direct_requests(&fleet).await;
    eventually("a direct request", async || {
        assert_eq!(balance(&fleet).await, "70");
        (direct_requests(&fleet).await > before).then_some(())
    })
    .await;
    fleet
}

async fn balance(fleet: &Fleet) -> String {
    let request = fleet.http.post(&format!("{}/v1/functions/account.balance?wait=30", fleet.url));
    request.body("ada").send().await.expect("the gateway responds").text()
}

#[tokio::test]
async fn a_direct_request_has_a_record_like_any_other() {
    let fleet = up().await;
    let before = direct_requests(&fleet).await;
    let open = async || post(&fleet, "/v1/functions/account.open?wait=30", "bob", "bob 5").await;
    let first = open().await;
    assert_eq!((first.status.as_u16(), direct_requests(&fleet).await), (200, before + 1));
    let stored: Value = get(&fleet, first.headers["location"].to_str().expect("is ASCII")).await.json();
    assert_eq!(stored["status"], "done", "{stored}");
    let again = open().await;
    assert_eq!((again.status, &again.headers["location"]), (first.status, &first.headers["location"]));
    // Neither a repetition nor a request without a waiting client takes the path.
    let accepted = post(&fleet, "/v1/functions/account.balance?wait=0", "later", "bob").await;
    let address = accepted.headers["location"].to_str().expect("is ASCII");
    assert_eq!(get(&fleet, &format!("{address}?wait=30")).await.json::<Value>()["result"], "5");
    assert_eq!(direct_requests(&fleet).await, before + 1);
    fleet.stop().await;
}

#[tokio::test]
async fn an_accepted_request_outlives_its_scheduler_and_its_gateway_and_takes_effect_once() {
    let mut fleet = up().await;
    assert_eq!(post(&fleet, "/v1/functions/account.open?wait=30", "bob", "bob 0").await.status, 200);
    // The first scheduler dies with the request. The second one wakes up after another has run it.
    for (round, left) in [(0, "69"), (1, "68")] {
        let before = direct_requests(&fleet).await;
        eventually("a direct request", async || {
            balance(&fleet).await;
            (direct_requests(&fleet).await > before).then_some(())
        })
        .await;
        let frozen = fleet.process(["scheduler", "scheduler-b"][round]);
        process::signal(frozen, Signal::STOP);
        let accepted =
            post(&fleet, "/v1/functions/account.transfer?wait=1", &format!("t{round}"), "ada bob 1").await;
        assert_eq!(accepted.status, 202, "{accepted:?}");
        fleet.kill("gateway").await;
        fleet.start("gateway");
        if round == 0 {
            fleet.kill("scheduler").await;
        }
        fleet.start(["scheduler-b", "scheduler-c"][round]);
        let address = accepted.headers["location"].to_str().expect("is ASCII");
        assert_eq!(get(&fleet, &format!("{address}?wait=30")).await.json::<Value>()["status"], "done");
        if round == 1 {
            process::signal(frozen, Signal::CONT);
            fleet.kill("scheduler-c").await;
        }
        assert_eq!(balance(&fleet).await, left);
    }
    fleet.stop().await;
}
