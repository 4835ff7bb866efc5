//! The backups of a platform and of its drills, in one folder, and the commands that list and verify them.

use super::{
    accidents::{assert_fails, shell, value},
    counter,
};
use quorate_tests::{Data, NONE, PATIENCE, Platform, eventually, process};
use rustix::process::Signal;
use serde_json::Value;
use tokio::{io::AsyncReadExt, net::TcpListener, time::timeout};

async fn listed(data: &Data, folder: &str) -> Vec<Value> {
    serde_json::from_str(&data.answer(&["backups", "list", folder, "--json"]).await).expect("it is a list")
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_drill_has_an_identity_of_its_own_and_its_backup_is_not_the_latest() {
    let (shelf, old) = (Data::empty(), Data::empty());
    let folder = shelf.place("");
    let config = format!("{NONE}[backup]\nfolder = {folder:?}\nkeep = 1\n");
    let platform = counter::up(NONE, &["bank"]).await;
    platform.data.answer(&["backup", &old.place("")]).await;
    assert_eq!(platform.result("bank.add(0)").await, "2");
    let platform = Platform::up_on(platform.stop().await, &config).await;
    let data = &platform.data;
    let real = eventually("a backup", async || listed(data, &folder).await.pop()).await;
    assert!(real["ancestor"].is_null(), "{real}");

    let drill = Platform::up_on(old, &config).await;
    eventually("its backup", async || (listed(data, &folder).await.len() > 1).then_some(())).await;
    drill.data.answer(&["backups", "take"]).await;
    drill.stop().await;
    let [kept, newest] = &listed(data, &folder).await[..] else { panic!("each platform prunes its own") };
    assert!(*kept == real && newest["ancestor"]["platform"] == real["platform"], "{kept} {newest}");
    let [name, id] = ["name", "platform"].map(|field| newest[field].as_str().expect("it is a text"));
    assert!(real["platform"] != id && name.ends_with(id), "{newest}");

    for command in ["backups", "backup"] {
        let shown = data.run(&[command, "list"]).await;
        assert!(
            shown.stdout.contains("the backup of ") && shown.stderr.contains("may be from a drill"),
            "{shown:?}"
        );
    }
    assert!(data.answer(&["backup", "verify", name]).await.contains("If that was a drill"));
    assert_fails(&data.run(&["backup", "--verify", "latest"]).await, 2, "may be from a drill");
    assert_fails(&data.run(&["backups", "fetch", "latest", "wrong"]).await, 2, "may be from a drill");

    data.answer(&["backups", "take"]).await;
    let fetched = Data::empty();
    data.answer(&["backups", "fetch", "latest", &fetched.place("")]).await;
    platform.stop().await;
    let platform = Platform::up_on(fetched, NONE).await;
    assert_eq!(value(&platform, "bank").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn neither_an_empty_start_nor_an_old_copy_of_the_folder_has_the_latest_backup() {
    let shelf = Data::empty();
    let config = format!("{NONE}[backup]\nfolder = {:?}\n", shelf.place(""));
    let data = counter::up(NONE, &["bank"]).await.stop().await;
    let others = [Data::new(), data.copied()];
    for (count, data) in (1..).zip([data].into_iter().chain(others)) {
        let before = listed(&shelf, ".").await.len();
        let platform = Platform::up_on(data, &config).await;
        eventually("its backup", async || (listed(&shelf, ".").await.len() > before).then_some(())).await;
        let latest = platform.data.run(&["backup", "--verify", "latest"]).await;
        assert_eq!(latest.stderr.contains("may be from a drill"), count > 1, "{latest:?}");
        if count == 2 {
            // An automatic deployment does not make it the real platform.
            counter::deploy(&platform, "bank", None, &[]).await;
            platform.result("bank.add(0)").await;
            platform.data.answer(&["backups", "take"]).await;
            assert_fails(
                &platform.data.run(&["backup", "--verify", "latest"]).await,
                2,
                "from an empty start",
            );
        }
        platform.stop().await;
    }
}

#[tokio::test]
async fn no_word_of_another_command_becomes_a_folder_with_private_keys() {
    let data = Platform::up(NONE).await.stop().await;
    for (word, advice) in [
        ("list", "backup.folder"),
        ("verify", "./verify"),
        ("restore", "./restore"),
        ("s3://bucket/prefix", "quorate backups take"),
    ] {
        assert_fails(&data.run(&["backup", word]).await, 2, advice);
        assert!(!data.path().join(word).exists());
    }
    data.answer(&["backup", "./list"]).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_state_goes_through_pipes_and_links_and_replaces_none() {
    let platform = counter::up(NONE, &["bank"]).await;
    let (data, quorate) = (&platform.data, quorate_tests::binary().display());
    let script = format!(
        "mkfifo pipe; cat pipe > piped & {quorate} functions save bank pipe; wait; test -p pipe
         {quorate} functions save bank - | cat > dash; test ! -e ./-
         {quorate} functions save bank /dev/stdout --lines | cat > lines
         touch target; ln -s target link; {quorate} functions save bank link; test -L link"
    );
    shell(data, &script).await;
    for file in ["piped", "dash", "lines", "target"] {
        assert_eq!(platform.result("bank.add(0)").await, "2");
        shell(data, &format!("cat {file} | {quorate} functions restore bank -")).await;
        assert_eq!(value(&platform, "bank").await, "1", "{file}");
    }
    platform.stop().await;
}

#[tokio::test]
async fn ctrl_c_during_a_download_leaves_no_file() {
    let (data, silent) = (Data::empty(), TcpListener::bind("127.0.0.1:0").await.expect("a port is free"));
    let url = format!("http://{}", silent.local_addr().expect("it is bound"));
    let save = ["functions", "save", "bank", "bank.state", "--url", &url];
    let mut saving = data.command(&save).spawn().expect("it starts");
    let (mut asking, _) = timeout(PATIENCE, silent.accept()).await.expect("it asks").expect("it connects");
    let mut request = *b"GET /v1/functions/bank/backup";
    asking.read_exact(&mut request).await.expect("it sends a request");
    assert_eq!(&request, b"GET /v1/functions/bank/backup");
    process::signal(saving.id().expect("it runs"), Signal::INT);
    assert!(!saving.wait().await.expect("it ends").success());
    let left = Vec::from_iter(std::fs::read_dir(data.path()).expect("it is a folder"));
    assert!(left.is_empty(), "{left:?}");
}
