//! Programs that keep state: their server errors, named functions and receipts.

use quorate_tests::{Data, NONE, Platform};
use std::fs;

/// The file of a program that counts in digits, with further exports.
pub(crate) fn shelf(data: &Data, more: &str) -> String {
    let source = include_str!("../../../daemons/pods/src/state/tests/shelf.wat").replace(";; more", more);
    let path = data.place("shelf.wasm");
    fs::write(&path, wat::parse_str(source).expect("it is a module")).expect("is written");
    path
}

/// Lets the program count and write this output. Returns the status, how the request is listed, and the count.
async fn respond(platform: &Platform, output: &str) -> String {
    let response = platform.post("/f/shelf", output).await;
    let listed = platform.get("/v1/requests").await.json()["requests"][0]["status"].take();
    let listed = listed.as_str().expect("it is listed");
    match output.split_once("\n\n") {
        Some((_, body)) => assert_eq!(response.text, body),
        None => assert_eq!(response.text.contains("took effect"), listed == "done", "{}", response.text),
    }
    format!("{} {listed} {}", response.status, platform.data.answer(&["call", "shelf.digit", "n"]).await)
}

#[tokio::test]
async fn a_server_error_is_undone_if_the_version_says_so_and_is_listed_as_failed_only_then() {
    let platform = Platform::up(NONE).await;
    let data = &platform.data;
    data.answer(&["deploy", &shelf(data, "")]).await;
    assert_eq!(data.answer(&["call", "shelf.raise", "n"]).await, "1");
    assert_eq!(respond(&platform, "Status: 500\n\noops").await, "500 done 2");
    assert_eq!(respond(&platform, "oops").await, "502 done 3");
    data.answer(&["set", "shelf", "--undo-5xx"]).await;
    data.answer(&["set", "shelf", "--fuel", "9000000"]).await;
    assert_eq!(respond(&platform, "Status: 500\n\noops").await, "500 failed 3");
    assert_eq!(respond(&platform, "oops").await, "502 failed 3");
    assert_eq!(respond(&platform, "Status: 499\n\nStatus: 500\n\n").await, "499 done 4");
    data.answer(&["set", "shelf", "--keep-5xx"]).await;
    assert_eq!(respond(&platform, "Status: 503\n\n").await, "503 done 5");
    platform.stop().await;
}

#[tokio::test]
async fn a_receipt_proves_a_request_its_response_and_whether_it_has_changed_the_state() {
    let platform = Platform::up(NONE).await;
    let data = &platform.data;
    data.answer(&["deploy", &shelf(data, ""), "--public", "--undo-5xx"]).await;
    data.answer(&["call", "shelf.raise", "n"]).await;
    data.file("keys.json", &data.answer(&["keys", "show", "--json"]).await);
    for (status, has_changed) in [(201, true), (500, false)] {
        let body = format!("Status: {status}\n\npaid");
        let response = platform.post_with("/f/shelf/ada", &[("prefer", "wait=40, Receipt")], &body).await;
        assert_eq!((response.status, &*response.text), (status, "paid"));
        let receipt = platform.get(response.header("quorate-receipt")).await;
        assert_eq!(receipt.json()["operations"][0]["state"]["changed"], has_changed, "{}", receipt.text);
        for (text, code) in [
            (receipt.text.replace("/ada", "/eve"), 1),
            (receipt.text.replace("paid", "owed"), 1),
            (receipt.text, 0),
        ] {
            data.file("receipt.json", &text);
            assert_eq!(data.run(&["verify", "receipt.json", "--keys", "keys.json"]).await.code, Some(code));
        }
        let proven = data.answer(&["verify", "receipt.json"]).await;
        assert_eq!(proven.contains("shelf has not changed its state"), !has_changed, "{proven}");
    }
    assert!(!platform.post("/f/shelf", "Status: 200\n\n").await.headers.contains_key("quorate-receipt"));
    platform.stop().await;
}
