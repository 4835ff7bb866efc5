//! A member that has begun never starts empty.

use super::counter;
use hyper::Method;
use quorate_tests::{BYZANTINE, Data, Platform, eventually, process};
use rustix::process::Signal;
use std::{fs, path::PathBuf};

fn inside(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The folders of the counter's replicas, in the order of their names.
pub(super) fn folders(data: &Data) -> Vec<PathBuf> {
    let mut folders: Vec<_> =
        inside(data.path().join("platform/sets/counter-s1-0")).flat_map(inside).collect();
    folders
        .retain(|folder| folder.file_name().is_some_and(|name| name.to_string_lossy().contains("replica")));
    folders.sort();
    folders
}

/// Waits until the counter waits for an operator, and returns what `status` says about it.
async fn stopped(platform: &Platform) -> String {
    eventually("that status says what to do", || async {
        Some(platform.data.answer(&["status"]).await)
            .filter(|said| said.contains("functions recover counter"))
    })
    .await
}

/// Waits until `quorate faults` lists this repair for one of the counter's replicas.
pub(super) async fn repaired(platform: &Platform, index: usize, repair: &str) {
    let is_it = |line: &str| line.contains(&format!("counter-s1-0-replica-{index}")) && line.contains(repair);
    eventually(repair, async || platform.data.answer(&["faults"]).await.lines().any(is_it).then_some(()))
        .await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_lost_and_a_damaged_journal_are_replaced() {
    let mut platform = counter::up(BYZANTINE, &["counter"]).await;
    for (index, count) in [(0, "2"), (1, "3")] {
        let data = platform.stop().await;
        let folder = folders(&data).swap_remove(index);
        if index == 0 {
            fs::remove_dir_all(&folder).expect("can be removed");
        } else {
            for file in inside(folder.join("journal")).filter(|path| path.is_file()) {
                let mut bytes = fs::read(&file).expect("is a file");
                bytes.iter_mut().skip(40).step_by(97).for_each(|byte| *byte ^= 0x55);
                fs::write(file, bytes).expect("is written");
            }
        }
        platform = Platform::up_on(data, BYZANTINE).await;
        assert_eq!(platform.result("counter.add(0)").await, count);
        eventually("a successor in another folder", || async {
            let folders = folders(&platform.data);
            (folders.len() == 4 && !folders.contains(&folder)).then_some(())
        })
        .await;
        platform.replicas("counter-s1").await;
        repaired(&platform, index, "replica replaced in").await;
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn with_three_journals_lost_the_function_waits_until_it_is_recovered() {
    let platform = counter::up(BYZANTINE, &["counter"]).await;
    let (old, new) = (platform.data.place("old.state"), platform.data.place("new.state"));
    platform.data.answer(&["functions", "save", "counter", &old]).await;
    assert_eq!(platform.result("counter.add(0)").await, "2");
    // This makes the replicas prove their state.
    platform.data.answer(&["functions", "save", "counter", &new]).await;
    assert_eq!(platform.data.run(&["functions", "recover", "counter"]).await.code, Some(2));
    let data = platform.stop().await;
    folders(&data)[1..].iter().for_each(|folder| fs::remove_dir_all(folder).expect("can be removed"));

    let platform = Platform::up_on(data, BYZANTINE).await;
    // The journals are looked for one after another, and the function stops at the second.
    eventually("that all losses are counted", || async {
        stopped(&platform).await.contains("3 of the 4 replicas").then_some(())
    })
    .await;
    for name in ["quorate_pod_alive", "quorate_replica_ready"] {
        let line = format!("{name}{{pod=\"counter-s1-0-replica-3\"}} 0\n");
        eventually(&line, async || platform.get("/metrics").await.text.contains(&line).then_some(())).await;
    }
    // The gateway learns it from the function's record, which follows that of the set.
    eventually("that calls are refused", || async {
        let answer = platform.post("/v1/functions/counter.value?wait=0", "[0]").await;
        (answer.status == 503).then(|| assert_eq!(answer.json()["kind"], "stopped"))
    })
    .await;
    let said = platform.data.answer(&["functions", "recover", "counter", &old]).await;
    assert!(said.contains("a surviving replica") && said.contains("is lost"), "{said}");
    assert_eq!(platform.result("counter.add(0)").await, "3");
    repaired(&platform, 3, "set replaced in").await;

    // A second `recover` that began while the function was stopped comes to this.
    let late = platform
        .try_send(
            Method::PUT,
            "/v1/functions/counter/backup?new_group=true",
            &[],
            r#"{"key":"n","value":"7"}"#,
        )
        .await;
    assert_eq!(late.expect("is answered").status, 422);
    assert_eq!(platform.result("counter.add(0)").await, "4");
    // A group that works is asked for all its calls, also while its worker is away.
    process::signal(platform.worker("counter-s1").await.process(), Signal::KILL);
    platform.data.answer(&["functions", "recover", "counter", "--force"]).await;
    assert_eq!(platform.result("counter.add(0)").await, "5");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn reads_that_wait_for_the_replicas_end_when_the_function_stops() {
    // Probes would have the stopped replicas restarted.
    let platform = counter::up(&format!("{BYZANTINE}[timeouts]\nprobes_missed = 100\n"), &["counter"]).await;
    let lost = &platform.replicas("counter-s1").await[..2];
    lost.iter().for_each(|replica| process::signal(replica.process(), Signal::STOP));
    let read = async |what| platform.get(&format!("/v1/functions/counter/{what}")).await.json();
    let lose = async {
        // The reads have been sent before this request.
        platform.status().await;
        lost.iter().for_each(|replica| platform.lose(replica));
    };
    let (state, outbox, backup, ()) =
        tokio::join!(biased; read("state"), read("outbox"), read("backup"), lose);
    for problem in [state, outbox, backup] {
        assert_eq!(problem["kind"], "stopped", "{problem}");
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_backup_without_its_state_does_not_start_empty() {
    let platform = counter::up(BYZANTINE, &["counter"]).await;
    let copy = Data::empty();
    platform.data.answer(&["backup", copy.path().to_str().expect("is UTF-8")]).await;
    platform.stop().await;
    let states = copy.path().join("platform/states");
    let file = fs::read_dir(states).expect("is a folder").next().expect("has one").expect("is there").path();
    let elsewhere = copy.place("elsewhere.state");
    fs::rename(file, &elsewhere).expect("can be moved");

    let platform = Platform::up_on(copy, BYZANTINE).await;
    stopped(&platform).await;
    assert_ne!(platform.data.run(&["functions", "recover", "counter"]).await.code, Some(0));
    platform.data.answer(&["functions", "recover", "counter", &elsewhere]).await;
    assert_eq!(platform.result("counter.add(0)").await, "2");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn running_replicas_promise_nothing_without_their_folders() {
    let platform = counter::up(BYZANTINE, &["counter"]).await;
    platform.replicas("counter-s1").await;
    let lost = folders(&platform.data).swap_remove(1);
    fs::remove_dir_all(&lost).expect("can be removed");
    assert_eq!(platform.result("counter.add(0)").await, "2");
    eventually("a successor in another folder", || async {
        let folders = folders(&platform.data);
        (folders.len() == 4 && !folders.contains(&lost)).then_some(())
    })
    .await;
    platform.replicas("counter-s1").await;
    // This makes the replicas prove their state.
    platform.data.answer(&["functions", "save", "counter", &platform.data.place("counter.state")]).await;

    folders(&platform.data)[1..]
        .iter()
        .for_each(|folder| fs::remove_dir_all(folder).expect("can be removed"));
    let accepted = platform.post("/v1/functions/counter.add?wait=0", "[0]").await;
    stopped(&platform).await;
    let address = accepted.header("location");
    assert_eq!(platform.get(address).await.json()["status"], "accepted");
    platform.data.answer(&["functions", "recover", "counter"]).await;
    let answer = platform.get(&format!("{address}?wait=60")).await.json();
    let count = if answer["status"] == "done" { "3" } else { "2" };
    assert_eq!(platform.result("counter.value(0)").await, count, "{answer}");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_backup_has_the_other_states_if_one_is_lost() {
    let data = counter::up(BYZANTINE, &["counter", "other"]).await.stop().await;
    folders(&data).iter().for_each(|folder| fs::remove_dir_all(folder).expect("can be removed"));
    let (platform, copy) = (Platform::up_on(data, BYZANTINE).await, Data::empty());
    stopped(&platform).await;
    let said = platform.data.run(&["backup", copy.path().to_str().expect("is UTF-8")]).await;
    assert!(said.code == Some(3) && said.stderr.contains("no state of `counter`"), "{said:?}");
    assert!(!said.stderr.contains("`other`"), "{said:?}");
    platform.stop().await;

    let restored = Platform::up_on(copy, BYZANTINE).await;
    assert_eq!(restored.result("other.add(0)").await, "2");
    restored.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_new_group_decides_about_a_version_only_when_it_has_the_state() {
    let platform =
        counter::up(&format!("{BYZANTINE}[timeouts]\nprobe_every = \"60s\"\n"), &["counter"]).await;
    let file = platform.data.place("counter.state");
    platform.data.answer(&["functions", "save", "counter", &file]).await;
    let silent = platform.replicas("counter-s1").await.split_off(2);
    silent.iter().for_each(|replica| process::signal(replica.process(), Signal::STOP));
    let record = async || platform.get("/v1/functions/counter").await.json();
    let give_up = async {
        eventually("that version 2 is wanted", || async { (record().await["next"] == 2).then_some(()) })
            .await;
        // The new group refuses an empty file, and goes on waiting.
        let path = "/v1/functions/counter/backup?new_group=true&force=true";
        platform.try_send(Method::PUT, path, &[], "").await.expect("is answered");
    };
    let (deployed, ()) =
        tokio::join!(counter::deploy(&platform, "counter", Some("unreachable"), &[]), give_up);
    assert!(deployed.code == Some(3) && deployed.stderr.contains("not installed yet"), "{deployed:?}");

    platform.data.answer(&["functions", "recover", "counter", &file]).await;
    let decided =
        eventually("the decision", || async { Some(record().await).filter(|now| now["next"].is_null()) })
            .await;
    assert_eq!((&decided["current"], &decided["refused"]["version"]), (&1.into(), &2.into()), "{decided}");
    assert_eq!(platform.result("counter.add(0)").await, "2");
    platform.stop().await;
}
