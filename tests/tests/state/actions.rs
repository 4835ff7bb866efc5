//! The record of who has done what.

use super::counter;
use quorate_tests::{Data, NONE, Platform, eventually};
use serde_json::Value;

const SECRET: &str = "hunter2hunter2";

async fn recorded(platform: &Platform, token: &str) -> quorate_tests::Response {
    let bearer = format!("Bearer {token}");
    let (method, headers) = ("GET".parse().expect("it is a method"), [("authorization", &*bearer)]);
    platform.try_send(method, "/v1/actions", &headers, "").await.expect("the gateway answers")
}

#[tokio::test]
async fn each_action_leaves_its_token_and_outcome_in_the_record_and_in_backups_but_no_secret() {
    let platform = counter::up(NONE, &["bank"]).await;
    let (data, variable) = (&platform.data, format!("KEY={SECRET}"));
    let module = counter::module(data, None);
    let actions: [(&[&str], _, _); 9] = [
        (&["deploy", &module, "--name", "bank", "--env", &variable], "deploy", "done"),
        (&["set", "bank", "--fuel", "9000000"], "set", "done"),
        (&["functions", "roll-back", "bank"], "roll-back", "done"),
        (&["functions", "save", "bank", "bank.state"], "save", "done"),
        (&["state", "bank", "--key", "password", "--value", SECRET], "correct", "done"),
        (&["functions", "restore", "bank", "counter.wasm"], "restore", "refused"),
        (&["functions", "restore", "bank", "bank.state"], "restore", "done"),
        (&["functions", "remove", "bank"], "remove", "refused"),
        (&["functions", "remove", "bank", "--delete-state"], "remove", "done"),
    ];
    let make = async |name: &str, scope| data.answer(&["tokens", "make", name, "--scope", scope]).await;
    for number in 0..actions.len() {
        data.file(&format!("t{number}"), &make(&format!("t{number}"), "admin").await);
    }
    let (auditor, deployer) = (make("auditor", "admin").await, make("deployer", "deploy").await);
    eventually("that it knows the tokens", async || {
        (recorded(&platform, &deployer).await.status == 403).then_some(())
    })
    .await;
    let mut expected = vec![[None, Some("deploy".to_owned()), Some("done".to_owned())]];
    for (number, (arguments, action, outcome)) in actions.into_iter().enumerate() {
        let token = format!("t{number}");
        let output = data.run(&[arguments, &["--token-file", &token]].concat()).await;
        assert_eq!(output.code == Some(0), outcome == "done", "{output:?}");
        expected.push([token, action.into(), outcome.into()].map(Some));
    }
    // A stranger must not be able to push them out.
    assert_eq!(platform.post("/?name=bank", "").await.status, 405);
    // A correction is only accepted at first.
    let is_settled =
        async || Some(recorded(&platform, &auditor).await).filter(|it| !it.text.contains("unknown"));
    let listed = eventually("all outcomes", is_settled).await;
    let all: Vec<Value> = serde_json::from_str(&listed.text).expect("it is a list");
    let line = |it: &Value| ["token", "action", "outcome"].map(|field| it[field].as_str().map(str::to_owned));
    assert_eq!(Vec::from_iter(all.iter().map(line)), expected);
    assert!(all.iter().all(|it| it["function"] == "bank" && it["at_ms"].as_u64() > Some(1 << 40)), "{all:?}");
    assert!(all[2]["detail"] == "version 3, fuel" && !listed.text.contains(SECRET), "{all:?}");
    assert_eq!(all[9]["request"], "DELETE /v1/functions/bank?delete_state=true");

    let backup = Data::empty();
    data.answer(&["backup", &backup.place("")]).await;
    platform.stop().await;
    let platform = Platform::up_on(backup, NONE).await;
    assert_eq!(recorded(&platform, &auditor).await.text, listed.text);
    platform.stop().await;
}
