//! An operator sets and deletes single entries.

use super::{ACCOUNT, call, messages::shows};
use quorate_tests::{NONE, Platform};
use std::fs;

#[tokio::test]
async fn an_entry_changes_only_if_it_has_the_expected_value_and_that_can_be_proven() {
    let platform = Platform::up(NONE).await;
    let data = &platform.data;
    data.answer(&["deploy", ACCOUNT]).await;
    assert_eq!(call(&platform, "open", "ada 100").await.0, 200);
    fs::write(data.place("largest"), vec![0xff; 1 << 20]).expect("is written");
    fs::write(data.place("larger"), vec![0xff; (1 << 20) + 1]).expect("is written");
    for (options, is_done, words) in [
        ("--key ada --value 70", false, "the entry exists"),
        ("--key ada --old 99 --value 70", false, "another value"),
        ("--key ada --old 99 --delete", false, "another value"),
        ("--key ada --delete", false, "--old"),
        ("--key ada --old 100", false, "--value"),
        ("--key bob --old= --value 1", false, "does not exist"),
        ("--key bob --value-file larger", false, "longer than the limit"),
        ("--key ada --old 100 --value 70 --receipt r.json", true, "replaced the entry"),
        ("--key-hex 0xFF00 --value-file largest", true, "inserted the entry"),
        ("--key-hex ff00 --old-file largest --value -5", true, "replaced the entry"),
        ("--key-hex ff00", true, "-5"),
        ("--key-hex ff00 --old -5 --delete", true, "deleted the entry"),
    ] {
        let ran = data.run(&Vec::from_iter(["state", "account"].into_iter().chain(options.split(' ')))).await;
        let said = if is_done { &ran.stdout } else { &ran.stderr };
        assert!((ran.code == Some(0)) == is_done && said.contains(words), "{options}: {ran:?}");
    }
    assert_eq!(data.answer(&["state", "account", "--json"]).await.trim(), r#"{"key":"ada","value":"70"}"#);
    shows(&platform, "logs account", r#"an operator has replaced the entry "ada""#).await;
    data.file("keys.json", &data.answer(&["keys", "show", "--json"]).await);
    let proven = data.answer(&["verify", "r.json", "--keys", "keys.json"]).await;
    assert!(proven.contains(r#"= "replaced" with key = "ada", old = "100", value = "70""#), "{proven}");

    let (route, change) =
        ("/v1/functions/account/state?wait=60", r#"{"key": "ada", "old": "70", "value": "7"}"#);
    for _ in 0..2 {
        assert_eq!(
            platform.post_with(route, &[("idempotency-key", "k")], change).await.json()["result"],
            "replaced"
        );
    }
    assert_eq!(platform.post(route, change).await.status, 422);
    assert_eq!(platform.post(route, r#"{"key": "ada", "old": "7"}"#).await.status, 400, "it deletes nothing");
    // The routes for callers don't know the functions of an edit.
    assert_ne!(data.run(&["eval", r#"account._delete("ada", "7")"#]).await.code, Some(0));
    assert_eq!(call(&platform, "_delete", "ada").await.0, 404);
    assert_eq!(call(&platform, "balance", "ada").await, (200, "7".into()));
    platform.stop().await;
}
