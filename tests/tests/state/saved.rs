//! States in files.

use super::counter::{self, deploy};
use quorate_tests::{BYZANTINE, Data, NONE, Platform, eventually};
use std::fs;
use tokio::sync::watch;

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_saved_state_comes_back_whole_or_not_at_all() {
    let platform = counter::up(NONE, &["counter"]).await;
    // If the read were repeated, it would see the call after it.
    let add = async |platform: &Platform| {
        let body = r#"{"expression": "10 * counter.value(0) + counter.add(0)"}"#;
        platform.post_with("/v1/expressions?wait=60", &[("idempotency-key", "once")], body).await.json()["result"].clone()
    };
    assert_eq!(add(&platform).await, "12");
    let file = platform.data.place("counter.state");
    platform.data.answer(&["functions", "save", "counter", &file]).await;
    let _data = platform.stop().await;

    let other = counter::up(NONE, &["counter"]).await;
    let (bytes, broken) = (fs::read(&file).expect("was written"), other.data.place("broken.state"));
    let mut changed = bytes.clone();
    changed[bytes.len() / 2] ^= 1;
    let damaged = "incomplete or was changed";
    for (bytes, why) in [(&changed[..], damaged), (&bytes[..bytes.len() - 1], damaged), (&[], "no entries")] {
        fs::write(&broken, bytes).expect("is written");
        let refused = other.data.run(&["functions", "restore", "counter", &broken]).await;
        assert!(refused.code != Some(0) && refused.stderr.contains(why), "{refused:?}");
        assert_eq!(other.result("counter.value(0)").await, "1");
    }
    other.data.answer(&["functions", "restore", "counter", &file]).await;
    // This platform has never seen the key, but the state has.
    assert_eq!(add(&other).await, "12");
    assert_eq!(other.result("counter.add(0)").await, "3");
    other.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn saves_restores_and_backups_outlast_deployments() {
    let platform = counter::up(NONE, &["counter"]).await;
    let (data, copy) = (&platform.data, Data::empty());
    let lines = data.file("seven.jsonl", r#"{"key":"n","value":"7"}"#).to_str().expect("is UTF-8").to_owned();
    let module = counter::module(data, None);
    let deploy = async |fuel| data.answer(&["deploy", &module, "--fuel", fuel]).await;
    let (backup, save) =
        (["backup", copy.path().to_str().expect("is UTF-8")], ["functions", "save", "counter", "saved"]);
    tokio::join!(data.answer(&backup), deploy("1000001"));
    tokio::join!(data.answer(&save), deploy("1000002"));
    let restore = ["functions", "restore", "counter", &lines];
    let (restored, _) = tokio::join!(data.run(&restore), deploy("1000003"));
    let is_restored = platform.result("counter.value(0)").await == "7";
    assert!(
        is_restored == (restored.code == Some(0)) || restored.stderr.contains("look at the state"),
        "{restored:?}"
    );
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn listed_entries_can_be_imported() {
    let platform = counter::up(NONE, &["counter"]).await;
    let listed = platform.data.run(&["state", "counter", "--json"]).await.stdout;
    assert_eq!(listed, "{\"key\":\"n\",\"value\":\"1\"}\n");
    let file = platform.data.file("counter.jsonl", &listed).to_str().expect("is UTF-8").to_owned();
    assert_eq!(deploy(&platform, "copy", None, &[]).await.code, Some(0));
    let said = platform.data.answer(&["functions", "restore", "copy", &file]).await;
    assert!(
        said.contains("can't check whether the file is whole") && said.contains("outcome-unknown"),
        "{said}"
    );
    assert_eq!(platform.result("copy.add(0)").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_export_can_be_edited_but_not_cut_off() {
    let platform = counter::up(NONE, &["counter"]).await;
    let data = &platform.data;
    data.answer(&["functions", "save", "counter", "export", "--lines"]).await;
    let export = fs::read_to_string(data.place("export")).expect("was written");
    assert_eq!(export, "{\"export\":\"begin\"}\n{\"key\":\"n\",\"value\":\"1\"}\n{\"export\":\"end\"}\n");
    let edited = export.replace("\"1\"}", "\"5\"}\n{\"key\":\"more\",\"value\":\"\"}").replace('\n', "\r\n");
    data.file("cut", &String::from_iter(edited.split_inclusive('\n').take(3)));
    let refused = data.run(&["functions", "restore", "counter", "cut"]).await;
    assert!(refused.code == Some(2) && refused.stderr.contains("the export is cut off"), "{refused:?}");
    assert_eq!(platform.result("counter.value(0)").await, "1");

    data.file("edited", &format!("\u{feff}{edited}"));
    data.answer(&["run", &counter::module(data, None), "add", "0", "--state", "edited"]).await;
    let said = data.answer(&["functions", "restore", "counter", "edited"]).await;
    assert!(
        said.contains("2 entries") && said.contains("outcome-unknown") && !said.contains("whole"),
        "{said}"
    );
    assert_eq!(platform.result("counter.value(0)").await, "6");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn listing_a_large_state_stores_nothing() {
    let platform = counter::up(NONE, &["counter"]).await;
    let line = |number| format!("{{\"key\":\"{number:02}\",\"value\":\"{}\"}}\n", "x".repeat(100_000));
    let lines = (0..30).map(line).collect::<Vec<_>>().concat();
    let file = platform.data.file("large.jsonl", &lines).to_str().expect("is UTF-8").to_owned();
    platform.data.answer(&["functions", "restore", "counter", &file]).await;
    assert!(platform.data.run(&["state", "counter", "--json"]).await.stdout == lines);
    // The live database has a WAL of a fixed size.
    let copy = Data::empty();
    platform.data.answer(&["backup", copy.path().to_str().expect("is UTF-8")]).await;
    let stored = fs::metadata(copy.path().join("platform/quorate.db")).expect("was written").len();
    assert!(stored < lines.len() as u64, "{stored}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_backup_has_all_of_an_expression_or_nothing() {
    let platform = counter::up(BYZANTINE, &["north", "south"]).await;
    let (moved, mut seen) = watch::channel(0);
    let client = async || {
        while !moved.is_closed() {
            platform.result("north.add(0) - south.add(0)").await;
            moved.send_modify(|moved| *moved += 1);
        }
    };
    let copy = Data::empty();
    let backup = async {
        seen.wait_for(|moved| *moved > 20).await.expect("the clients go on");
        platform.data.answer(&["backup", copy.path().to_str().expect("is UTF-8")]).await;
        drop(seen);
    };
    tokio::join!(client(), client(), client(), client(), backup);
    platform.stop().await;

    // The copy finishes the expressions that had begun.
    let restored = Platform::up_on(copy, BYZANTINE).await;
    eventually("that both have counted equally far", || async {
        (restored.result("north.value(0) - south.value(0)").await == "0").then_some(())
    })
    .await;
    restored.stop().await;
}
