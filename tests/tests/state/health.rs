//! The verdict on a platform's health in all its forms, and the check of a configuration.

use super::{
    accidents::{advises, assert_fails, restart_after, shell},
    counter,
};
use quorate_tests::{Data, NONE, Platform, eventually};
use serde_json::Value;
use std::path::Path;

/// Waits for a problem, and checks that each form of the verdict has it.
async fn assert_problem(platform: &Platform, kind: &str, words: &str) {
    advises(platform, words).await;
    let has_it = |conditions: &Value| {
        let is_it = |it: &Value| it["kind"] == kind && it["level"] == "problem";
        conditions.as_array().is_some_and(|all| all.iter().any(is_it))
    };
    let verdict = platform.get("/v1/health").await.json();
    assert!(verdict["healthy"] == false && has_it(&verdict["conditions"]), "{verdict}");
    let rows: Vec<Value> =
        serde_json::from_str(&platform.data.answer(&["status", "--json"]).await).expect("it is a list");
    assert!(rows.iter().any(|row| has_it(&row["conditions"])), "{rows:?}");
    let checked = platform.data.run(&["status", "--check"]).await;
    assert!(checked.code == Some(1) && checked.stdout.contains(words), "{checked:?}");
    let metrics = platform.get("/metrics").await.text;
    assert!(
        metrics.contains(&format!("quorate_conditions{{kind=\"{kind}\",level=\"problem\"}} 1")),
        "{metrics}"
    );
}

async fn becomes_healthy(platform: &Platform) {
    eventually("health", async || {
        (platform.data.run(&["status", "--check"]).await.code == Some(0)).then_some(())
    })
    .await;
    let metrics = platform.get("/metrics").await.text;
    let is_problem = |line: &&str| line.starts_with("quorate_conditions") && line.contains("problem");
    assert!(metrics.lines().filter(is_problem).all(|line| line.ends_with(" 0")), "{metrics}");
}

#[tokio::test]
async fn failing_backups_are_a_problem_until_one_succeeds() {
    let data = Data::new();
    let folder = data.file("disk", "").join("copies");
    let platform =
        Platform::up_on(data, &format!("{NONE}[backup]\nfolder = {folder:?}\nevery = \"1s\"\n")).await;
    assert_problem(&platform, "backup-failing", "The latest backup to backup.folder has failed").await;
    assert_fails(&platform.data.run(&["config", "check"]).await, 2, "disk/copies");
    shell(&platform.data, "rm disk").await;
    becomes_healthy(&platform).await;
    platform.data.answer(&["config", "check"]).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_stopped_function_is_a_problem_also_if_the_database_does_not_know_it() {
    let platform = counter::up(NONE, &["bank"]).await;
    becomes_healthy(&platform).await;
    let platform = restart_after(platform, "rm platform/quorate.db*").await;
    assert_problem(&platform, "stopped", "that the database does not know").await;
    platform.stop().await;
}

#[tokio::test]
async fn the_check_of_a_configuration_names_each_unusable_file_and_creates_none() {
    let data = Data::empty();
    data.file("rubbish", "rubbish");
    let check = async |settings: &[&str]| {
        let settings = settings.iter().flat_map(|setting| ["--set", setting]);
        data.run(&Vec::from_iter(["config", "check"].into_iter().chain(settings))).await
    };
    for (settings, words) in [
        (&["gateway.tokens=rubbish"][..], "rubbish is not a file of tokens"),
        (&["gateway.tls_cert=missing", "gateway.tls_key=rubbish"], "missing: No such file"),
        (&["tls.ca=rubbish", "tls.ca_key=rubbish"], "rubbish"),
        (&["outbound.ca=rubbish"], "rubbish has no valid certificate"),
        (&["data=rubbish/data"], "can't write to the data folder"),
        (&["outbound.ca=missing", "backup.folder=rubbish/copies"], "rubbish/copies"),
    ] {
        assert_fails(&check(settings).await, 2, words);
    }
    assert_eq!(check(&["data=new", "backup.folder=copies"]).await.code, Some(0));
    assert!(!data.path().join("new").exists() && !data.path().join("copies").exists());
}

/// systemd.exec(5): `DynamicUser` makes the whole file system read-only, except for `/tmp` and each `StateDirectory` in
/// `/var/lib`. This runs the unit's command under the same rules, in a mount namespace of its own.
#[tokio::test]
#[ignore = "needs root: tests/all slow"]
async fn the_documented_systemd_unit_can_write_its_backups() {
    let manual = include_str!("../../../docs/commands.md");
    let section = manual.split_once("## Run the platform as a systemd service").expect("it has one").1;
    let block = |kind: &str| {
        section.split_once(kind).and_then(|(_, rest)| rest.split_once("```")).expect("a block").0
    };
    let setting =
        |key: &str| block("```ini").lines().find_map(|line| line.strip_prefix(key)).expect("it is set");
    let data = Data::empty();
    data.file("unit.toml", &format!("listen = \"127.0.0.1:0\"\n{}", block("```toml")));
    let (folders, arguments) = (setting("StateDirectory="), setting("ExecStart=/usr/local/bin/quorate"));
    let script = format!(
        r#"program=$(command -v "$0")
        mkdir etc etc/quorate; mv unit.toml etc/quorate/quorate.toml; chmod -R a+rX etc
        mount -t tmpfs none /var/lib
        for folder in {folders}; do
            install -d -o 65000 -m 700 /var/lib/private/$folder; ln -s private/$folder /var/lib/$folder
        done
        install "$program" /var/lib/program
        mount -t overlay overlay -o lowerdir=etc:/etc /etc
        mount -o remount,bind,ro /
        mount -t tmpfs none /tmp
        cd /
        as_service() {{ setpriv --reuid 65000 --regid 65000 --clear-groups env -i {} /var/lib/program "$@"; }}
        as_service {arguments} &
        until as_service backups list --config /etc/quorate/quorate.toml | grep scheduled; do sleep 0.2; done
        as_service status --check"#,
        setting("Environment="),
    );
    let program = data.command(&[]).as_std().get_program().to_owned();
    // The platform ends with the first process of its namespace.
    let mut command =
        data.command_of(Path::new("timeout"), &["60", "unshare", "-mpf", "--mount-proc", "--kill-child"]);
    let output = command.args(["sh", "-ec", &script]).arg(program).output().await.expect("there is a shell");
    assert!(output.status.success(), "{output:?}");
}
