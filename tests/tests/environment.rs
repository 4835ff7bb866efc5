//! Environment variables of functions: only their own calls ever see the values.

use quorate_tests::{BYZANTINE, Data, NONE, Platform, eventually};
use std::{fs, path::Path};

/// Returns all environment variables with a zero after each. Every byte is changed, so that the platform stores no value
/// as a result.
const SHOW: &str = r#"(module
    (import "wasi_snapshot_preview1" "environ_sizes_get" (func $sizes (param i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "environ_get" (func $get (param i32 i32) (result i32)))
    (import "quorate" "output" (func $output (param i32 i32)))
    (memory (export "memory") 2)
    (func (export "show") (local $at i32)
        (drop (call $sizes (i32.const 0) (i32.const 4)))
        (drop (call $get (i32.const 1024) (i32.const 4096)))
        (loop $next
            (i32.store8 offset=4096 (local.get $at)
                (i32.xor (i32.load8_u offset=4096 (local.get $at)) (i32.const 1)))
            (local.set $at (i32.add (local.get $at) (i32.const 1)))
            (br_if $next (i32.lt_u (local.get $at) (i32.load (i32.const 4)))))
        (call $output (i32.const 4096) (i32.load (i32.const 4)))))"#;

const SECRET: &str = "correct horse battery staple";

fn module(data: &Data) -> String {
    let path = data.place("show.wasm");
    fs::write(&path, wat::parse_str(SHOW).expect("a module")).expect("written");
    path
}

/// The variables that the function returned.
fn variables(output: &[u8]) -> Vec<String> {
    let shown: Vec<u8> = output.iter().map(|byte| byte ^ 1).collect();
    let text = String::from_utf8(shown).expect("variables are UTF-8");
    text.split_terminator('\0').map(str::to_owned).collect()
}

/// Calls the function.
async fn shown(platform: &Platform) -> Vec<String> {
    let call = platform.http.post(&format!("{}/v1/functions/show?wait=60", platform.url));
    let answer = call.body("now").send().await.expect("the gateway answers");
    assert_eq!(answer.status.as_u16(), 200, "{:?}", String::from_utf8_lossy(&answer.body));
    variables(&answer.body)
}

/// The files below a folder that contain a text.
pub(crate) fn files_with(folder: &Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("it stays").path();
        if path.is_dir() {
            found.extend(files_with(&path, text));
        } else if memchr::memmem::find(&fs::read(&path).unwrap_or_default(), text.as_bytes()).is_some() {
            found.push(path.display().to_string());
        }
    }
    found
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_variables_of_a_version_last_and_only_its_calls_see_them() {
    for replication in [NONE, BYZANTINE] {
        let platform = Platform::up(replication).await;
        let data = &platform.data;
        let show = module(data);
        let file = data.file("shop.env", "# shop\nexport URL='http://a/?b=1&c' # d\nMODE=test\n");
        let file = file.to_str().expect("is UTF-8");
        let arguments = ["deploy", &show, "--env-file", file, "--env", "MODE=live", "--secret", "KEY"];
        let output = data.run_with_input(&arguments, &format!("{SECRET}\n")).await;
        assert!(output.code == Some(0) && output.stdout.contains("version 1, "), "{output:?}");
        let first = [format!("KEY={SECRET}"), "MODE=live".to_owned(), "URL=http://a/?b=1&c".to_owned()];
        assert_eq!(shown(&platform).await, first);

        // What is not mentioned stays, and the same variables are the same version.
        let same = data.answer(&["deploy", &show]).await;
        assert!(same.contains("version 1, ") && same.ends_with("with KEY, MODE, URL"), "{same}");
        data.answer(&["deploy", &show, "--unset", "URL", "--env", "MODE=a\nb"]).await;
        assert_eq!(shown(&platform).await, [&*first[0], "MODE=a\nb"]);
        data.answer(&["functions", "roll-back", "show"]).await;
        assert_eq!(shown(&platform).await, first);

        for arguments in [&["functions", "show", "show"][..], &["functions", "show", "show", "--json"]] {
            let listed = data.answer(arguments).await;
            assert!(
                listed.contains("KEY") && !listed.contains(SECRET) && !listed.contains("live"),
                "{listed}"
            );
        }
        let log = platform.log().join("\n");
        assert!(!log.contains(SECRET), "{log}");

        let copy = data.place("copy");
        data.answer(&["backup", &copy]).await;
        let data = platform.stop().await;
        assert_eq!(files_with(data.path(), SECRET), [""; 0]);
        let platform = Platform::up_on(data, replication).await;
        assert_eq!(shown(&platform).await, first, "after a restart");
        platform.stop().await;
    }
}

#[tokio::test]
async fn members_that_start_again_get_the_variables() {
    let platform = Platform::up(BYZANTINE).await;
    platform.data.answer(&["deploy", &module(&platform.data), "--env", "A=1"]).await;
    assert_eq!(shown(&platform).await, ["A=1"]);
    let killed = [platform.worker("show-v1").await, platform.replicas("show-v1").await.remove(0)];
    killed.iter().for_each(|member| quorate_tests::process::kill(member.process()));
    eventually("new incarnations", || async {
        let again = platform.status().await.into_iter().filter(|status| {
            status.function.as_deref() == Some("show-v1")
                && status.incarnation == Some(2)
                && status.state == "ready"
        });
        (again.count() == killed.len()).then_some(())
    })
    .await;
    assert_eq!(shown(&platform).await, ["A=1"]);
    platform.stop().await;
}

#[tokio::test]
async fn a_receipt_names_the_digest_of_the_variables() {
    let platform = Platform::up(BYZANTINE).await;
    let data = &platform.data;
    data.answer(&["deploy", &module(data), "--env", "A=1"]).await;
    let version = platform.get("/v1/functions/show").await.json()["versions"][0].clone();
    let digest = version["environment"]["digest"].as_str().expect("a digest").to_owned();
    let receipt = data.place("receipt.json");
    data.answer(&["eval", r#"show("now")"#, "--receipt", &receipt]).await;
    let keys = data.answer(&["keys", "show", "--json"]).await;
    let data = platform.stop().await;
    let keys = data.file("keys.json", &keys).to_str().expect("is UTF-8").to_owned();
    let said = data.answer(&["verify", &receipt, "--keys", &keys]).await;
    assert!(said.ends_with(&format!("show had environment variables with the digest {digest}")), "{said}");
    let other = fs::read_to_string(&receipt).expect("was written").replace(&digest, &"0".repeat(64));
    let other = data.file("other.json", &other).to_str().expect("is UTF-8").to_owned();
    assert_eq!(data.run(&["verify", &other, "--keys", &keys]).await.code, Some(1));
}

#[tokio::test]
async fn variables_that_cannot_be_used_are_refused_and_not_shown() {
    let platform = Platform::up(NONE).await;
    let data = &platform.data;
    let show = module(data);
    let file = data.file("wrong.env", "A=1\nhunter2\n").to_str().expect("is UTF-8").to_owned();
    let long = format!("A={}", "hunter2".repeat(3000));
    for (arguments, says) in [
        (&["--env-file", &*file][..], "wrong.env, line 2: there is no `=`"),
        (&["--env", "REQUEST_METHOD=hunter2"], "`REQUEST_METHOD` can't be set"),
        (&["--env", "A B=hunter2"], "the name of a variable has"),
        (&["--env", &long], "would have 21001 bytes, but the limit is 16384"),
        (&["--env", "MISSING"], "`--env MISSING` has no value"),
        (&["--secret", "A"], "the secret `A` is empty"),
    ] {
        let output = data.run(&[&["deploy", &*show], arguments].concat()).await;
        assert_eq!(output.code, Some(2), "{arguments:?}: {output:?}");
        assert!(output.stderr.contains(says) && !output.stderr.contains("hunter2"), "{output:?}");
    }
    let output = data.run_with_input(&["deploy", &show, "--secret", "A", "--secret", "B"], "1\n2\n3\n").await;
    assert!(output.stderr.contains("has 3 lines for 2 secrets"), "{output:?}");
    assert_eq!(platform.get("/v1/functions").await.text, "[]");
    let output =
        data.run_with_input(&["deploy", &show, "--secret", "B", "--secret", "A"], "1\r\n2\r\n").await;
    assert_eq!(output.code, Some(0), "{output:?}");
    assert_eq!(shown(&platform).await, ["A=2", "B=1"]);
    platform.stop().await;
}

#[tokio::test]
async fn concurrent_deployments_lose_no_variable() {
    let platform = Platform::up(NONE).await;
    let data = &platform.data;
    let show = module(data);
    let deploy = async |variable: &str| data.answer(&["deploy", &show, "--env", variable]).await;
    tokio::join!(deploy("A=1"), deploy("B=2"), deploy("C=3"));
    assert_eq!(shown(&platform).await, ["A=1", "B=2", "C=3"]);
    platform.stop().await;
}

#[tokio::test]
async fn a_function_can_be_tried_with_variables() {
    let data = Data::empty();
    let output = data.run(&["run", &module(&data), "show", "--env", "A=1", "--json"]).await;
    let output: serde_json::Value = serde_json::from_str(&output.stdout).expect("is JSON");
    assert_eq!(variables(output["result"].as_str().expect("a text").as_bytes()), ["A=1"]);
}
