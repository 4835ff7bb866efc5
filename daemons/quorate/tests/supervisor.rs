//! The supervisor with shell scripts instead of the control plane.
#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use quorate::supervisor::{Platform, SupervisorError};
use quorate_cluster::backend::process::Program;
use quorate_config::Config;
use std::{os::unix::fs::PermissionsExt, time::Duration};

const PATIENCE: Duration = Duration::from_secs(20);

/// Serves and ends, then refuses to start once, and then serves until its input ends.
const REFUSES_ONCE: &str = r#"#!/bin/sh
read -r brief
echo x >>"$0.starts"
case $(wc -l <"$0.starts") in
  *1) echo '{"serving":{"url":"http://127.0.0.1:1"}}' ;;
  *2) echo '{"refused":{"reason":"the disk is full"}}' ;;
  *) echo '{"serving":{"url":"http://127.0.0.1:2"}}'; while read -r line; do :; done ;;
esac
"#;

/// Hangs after it has repeated that it serves, and serves again in its next life.
const HANGS: &str = r#"#!/bin/sh
read -r brief
echo x >>"$0.starts"
case $(wc -l <"$0.starts") in
  *1)
    echo '{"serving":{"url":"http://127.0.0.1:1"}}'
    echo '{"serving":{"url":"http://127.0.0.1:1"}}'
    exec sleep 60 ;;
  *) echo '{"serving":{"url":"http://127.0.0.1:2"}}'; while read -r line; do :; done ;;
esac
"#;

/// Never serves.
const REFUSES: &str = r#"#!/bin/sh
read -r brief
echo '{"refused":{"reason":"the port is taken"}}'
"#;

fn platform(script: &str) -> (Platform, tempfile::TempDir) {
    platform_with(script, PATIENCE)
}

fn platform_with(script: &str, silence_max: Duration) -> (Platform, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let binary = folder.path().join("quorate");
    std::fs::write(&binary, script).unwrap();
    std::fs::set_permissions(&binary, std::fs::Permissions::from_mode(0o755)).unwrap();
    let program = Program { binary, arguments: Vec::new() };
    (Platform::start_with(program, Config::default(), folder.path(), silence_max), folder)
}

/// Waits until the platform has been started again, with another address.
async fn serves_again(platform: &mut Platform) {
    let again = async {
        while platform.url().await.unwrap() != "http://127.0.0.1:2" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, again).await.expect("serves again");
}

#[tokio::test]
async fn a_control_plane_that_has_served_is_restarted_after_a_refusal() {
    let (mut platform, _folder) = platform(REFUSES_ONCE);
    serves_again(&mut platform).await;
    platform.stop().await.unwrap();
}

#[tokio::test]
async fn a_control_plane_that_hangs_is_restarted() {
    let (mut platform, _folder) = platform_with(HANGS, Duration::from_millis(100));
    serves_again(&mut platform).await;
    platform.stop().await.unwrap();
}

#[tokio::test]
async fn a_control_plane_that_never_served_ends_the_platform_when_it_refuses_to_start() {
    let (mut platform, _folder) = platform(REFUSES);
    match tokio::time::timeout(PATIENCE, platform.url()).await.expect("ends") {
        Err(SupervisorError::Refused { reason }) => assert_eq!(reason, "the port is taken"),
        other => panic!("{other:?}"),
    }
}
