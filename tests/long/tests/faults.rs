//! Faults under load: every request receives exactly one correct answer, and the failed process is replaced.

use quorate_core::tls::Role;
use quorate_tests::{BYZANTINE, Load, Mix, NONE, PATIENCE, Platform, Status, eventually, process};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};

/// The number of concurrent requests.
const OUTSTANDING: usize = 16;

/// The number of answers before and after a fault.
const AROUND: u64 = 200;

/// A platform on which the workers of all four functions are running.
async fn warm(config: &str) -> Platform {
    let platform = Platform::up(config).await;
    assert_eq!(platform.result("((3+5)*(4-2))/1").await, "16");
    platform
}

/// Sends a signal to a process under load and returns its replacement.
async fn strike(platform: &Platform, victim: &Status, signal: Signal, mix: Mix) -> Status {
    let mut load = Load::start(platform, mix, OUTSTANDING);
    load.answered(AROUND).await;
    process::signal(victim.process(), signal);
    let successor = platform.replaced(victim).await;
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    successor
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_killed_worker_is_replaced_without_losing_requests() {
    let platform = warm(BYZANTINE).await;
    let worker = platform.worker("mul").await;
    strike(&platform, &worker, Signal::KILL, Mix::Both).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_killed_unreplicated_worker_is_replaced_without_losing_requests() {
    let platform = warm(NONE).await;
    let worker = platform.worker("add").await;
    strike(&platform, &worker, Signal::KILL, Mix::All).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_killed_backup_is_replaced_without_losing_requests() {
    let platform = warm(BYZANTINE).await;
    let backup = platform.backup("mul").await;
    strike(&platform, &backup, Signal::KILL, Mix::Both).await;
    // The replacement participates in the group, so that another replica can fail.
    let other = platform
        .replicas("mul")
        .await
        .into_iter()
        .find(|r| r.primary == Some(false) && r.index != backup.index);
    strike(&platform, &other.expect("there are three backups"), Signal::KILL, Mix::Both).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn successive_primaries_are_killed_without_losing_requests() {
    let platform = warm(BYZANTINE).await;
    for _ in 0..3 {
        let primary = platform.primary("add").await;
        let successor = strike(&platform, &primary, Signal::KILL, Mix::Both).await;
        assert_eq!(successor.index, primary.index);
    }
    assert_eq!(platform.result("20+22").await, "42");
    platform.stop().await;
}

/// A platform whose control plane detects no hanging pods during a test.
async fn without_probes() -> Platform {
    warm(&format!("{BYZANTINE}[timeouts]\nprobe_every = \"1h\"\n")).await
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn the_group_replaces_a_stopped_primary_without_the_control_plane() {
    let platform = without_probes().await;
    let stopped = platform.primary("mul").await;
    process::signal(stopped.process(), Signal::STOP);
    // Only operations that need an order need a primary.
    let asked = json!({ "expression": "6*7", "receipt": true });
    let answer = platform.post("/v1/expressions?wait=45", &asked.to_string()).await;
    assert_eq!(answer.json()["result"], "42", "{answer:?}");
    let primary = platform
        .find("another primary", |s| s.set == stopped.set && s.primary == Some(true) && s.pid != stopped.pid)
        .await;
    assert!(primary.view > stopped.view, "{primary:?} leads after {stopped:?}");
    // The control plane did not restart the replica, which continues and catches up.
    process::signal(stopped.process(), Signal::CONT);
    let follows = platform.find("the former primary in the new view", |s| {
        s.pid == stopped.pid && s.primary == Some(false) && s.view >= primary.view
    });
    assert_eq!(follows.await.incarnation, stopped.incarnation);
    assert_eq!(platform.result("2*21").await, "42");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_stopped_primary_under_load_loses_no_requests() {
    let platform = without_probes().await;
    let stopped = platform.primary("add").await;
    let mut load = Load::start(&platform, Mix::Both, OUTSTANDING);
    load.answered(AROUND).await;
    process::signal(stopped.process(), Signal::STOP);
    load.answered(AROUND).await;
    process::signal(stopped.process(), Signal::CONT);
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_killed_control_plane_is_restarted_without_losing_requests() {
    let platform = warm(BYZANTINE).await;
    let before = platform.status().await;
    let gateway = before.iter().find(|s| s.daemon == "gateway").expect("answered");
    let mut load = Load::start(&platform, Mix::Both, OUTSTANDING);
    load.answered(AROUND).await;
    process::signal(gateway.process(), Signal::KILL);
    platform.find("another gateway", |s| s.daemon == "gateway" && s.pid != gateway.pid).await;
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    let pods = |all: &[Status]| {
        let mut pids: Vec<_> =
            all.iter().filter(|s| s.daemon == "worker" || s.daemon == "replica").map(|s| s.pid).collect();
        pids.sort_unstable();
        pids
    };
    assert_eq!(pods(&before), pods(&platform.status().await), "pods outlive the control plane");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_set_continues_after_all_four_replicas_were_killed() {
    let platform = warm(BYZANTINE).await;
    let replicas = platform.replicas("sub").await;
    let mut load = Load::start(&platform, Mix::Both, OUTSTANDING);
    load.answered(AROUND).await;
    for replica in &replicas {
        process::signal(replica.process(), Signal::KILL);
    }
    for replica in &replicas {
        platform.replaced(replica).await;
    }
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_stopped_backup_delays_no_requests_and_is_replaced() {
    let platform = warm(BYZANTINE).await;
    let backup = platform.backup("div").await;
    strike(&platform, &backup, Signal::STOP, Mix::Both).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_slow_replica_is_not_restarted_for_ever_but_one_that_hangs_is() {
    /// How late the replica answers, as on an overloaded machine. A handshake gives up before that.
    const LATE: Duration = Duration::from_millis(6500);
    let platform = Platform::up_logging(BYZANTINE, "warn").await;
    assert_eq!(platform.result("8/2").await, "4");
    let mut replica = platform.backup("div").await;
    let pod = format!("pod=div-0-replica-{}", replica.index.expect("is a replica"));
    let logged = |what: &str| {
        platform
            .log()
            .iter()
            .filter(|line| line.replace('"', "").contains(&pod) && line.contains(what))
            .count()
    };
    for restarts in 0.. {
        assert!(restarts < 6, "each life of the replica is ended");
        let suspicions = logged("probes=");
        process::signal(replica.process(), Signal::STOP);
        eventually("a suspicion", async || (logged("probes=") > suspicions).then_some(())).await;
        tokio::time::sleep(LATE).await;
        // It may have been ended meanwhile.
        let _ = Pid::from_raw(replica.process().cast_signed()).map(|pid| kill_process(pid, Signal::CONT));
        let stays = async || (logged("it answers the cluster service") > 0).then_some(());
        tokio::select! {
            () = eventually("a replica that stays", stays) => break,
            successor = platform.replaced(&replica) => replica = successor,
        }
    }
    process::signal(replica.process(), Signal::STOP);
    platform.replaced(&replica).await;
    assert_eq!(platform.result("9/3").await, "3");
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn probes_detect_a_stopped_worker_which_is_replaced() {
    let platform = warm(BYZANTINE).await;
    let worker = platform.worker("add").await;
    strike(&platform, &worker, Signal::STOP, Mix::Both).await;
    process::ended(worker.process()).await;
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_fault_of_one_function_does_not_affect_others() {
    // Without probes and further sets, nothing replaces a worker that hangs.
    let platform = warm(&format!("{BYZANTINE}sets_max = 1\n[timeouts]\nprobe_every = \"1h\"\n")).await;
    let worker = platform.worker("mul").await;
    let mut others = Load::start(&platform, Mix::Only("add"), 4);
    let mut struck = Load::start(&platform, Mix::Only("mul"), 4);
    others.answered(AROUND).await;
    struck.answered(AROUND).await;
    process::signal(worker.process(), Signal::STOP);
    others.answered(AROUND).await;
    assert_eq!(platform.worker("mul").await.pid, worker.pid, "the fault has lasted");
    process::signal(worker.process(), Signal::KILL);
    platform.replaced(&worker).await;
    struck.answered(AROUND).await;
    others.answered(AROUND).await;
    struck.finish().await.assert_flawless();
    others.finish().await.assert_flawless();
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn a_fault_is_published_with_its_type() {
    let platform = warm(BYZANTINE).await;
    let victims = [
        (1, platform.worker("add").await),
        (2, platform.primary("sub").await),
        (3, platform.backup("mul").await),
    ];
    for (_, victim) in &victims {
        process::signal(victim.process(), Signal::KILL);
    }
    for (kind, victim) in &victims {
        platform.replaced(victim).await;
        let set = victim.set.as_deref().expect("is in a set");
        let member = victim.index.map_or("worker".into(), |index| format!("replica-{index}"));
        let said = format!("set={set} pod={set}-{member} kind={kind}");
        assert!(platform.log().iter().any(|line| line.contains(&said)), "{said} is not in the log");
    }
    platform.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all faults"]
async fn malformed_frames_only_close_their_connection() {
    let platform = warm(BYZANTINE).await;
    let victim = platform.backup("add").await;
    let ports = process::listening(victim.process());
    assert!(ports.len() >= 2, "its services and its transport: {ports:?}");
    let before = refused(&platform, &victim).await;
    let mut load = Load::start(&platform, Mix::Both, 4);
    for port in ports {
        // The frames come from strangers and from authenticated members of the platform.
        let (role, name) = match victim.address.as_deref() == Some(&port.to_string()) {
            true => (Role::Control, "control"),
            false => (Role::Worker, "add-0-worker"),
        };
        let network = platform.data.network(role, name);
        for garbage in garbage() {
            let mad = network.dial(port, &Role::Replica.name()).await.expect("is let in");
            is_closed(mad, &garbage).await.unwrap_or_else(|error| panic!("{port}: {error}"));
            let stranger = TcpStream::connect(port).await.expect("listens");
            is_closed(stranger, &garbage).await.unwrap_or_else(|error| panic!("{port}: {error}"));
        }
    }
    load.answered(AROUND).await;
    load.finish().await.assert_flawless();
    let after = platform.find("the same replica", |s| s.set == victim.set && s.index == victim.index).await;
    assert_eq!(
        (after.pid, after.incarnation, after.state.as_str()),
        (victim.pid, victim.incarnation, "ready")
    );
    assert!(refused(&platform, &victim).await > before, "what was refused is counted");
    platform.stop().await;
}

/// The number of messages that a replica has refused.
async fn refused(platform: &Platform, replica: &Status) -> u64 {
    use quorate_core::proto::{ReplicaStatusRequest, replica_client::ReplicaClient};
    let address = replica.address.as_deref().expect("listens");
    let network = platform.data.network(Role::Control, "control");
    let channel = network.channel(address, Role::Replica.name(), PATIENCE).expect("an address");
    let mut client = ReplicaClient::new(channel);
    client.status(ReplicaStatusRequest {}).await.expect("answers").into_inner().refused.values().sum()
}

/// Data that no correct peer sends: random bytes, a length of 4 GiB, and another protocol.
fn garbage() -> Vec<Vec<u8>> {
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut noise = |length: usize| -> Vec<u8> {
        std::iter::repeat_with(|| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()[0]
        })
        .take(length)
        .collect()
    };
    let mut all: Vec<_> = [1, 7, 64, 1000, 100_000].into_iter().map(&mut noise).collect();
    all.push(vec![0xff; 64]);
    all.push(vec![0; 4096]);
    all.push(b"GET / HTTP/1.1\r\nhost: replica\r\n\r\n".to_vec());
    all
}

/// Sends garbage, closes the writing side, and waits until the other end closes the connection.
async fn is_closed(mut stream: impl AsyncRead + AsyncWrite + Unpin, garbage: &[u8]) -> std::io::Result<()> {
    // The other end may close the connection before it has received everything.
    let _ = stream.write_all(garbage).await;
    let _ = stream.shutdown().await;
    let mut answer = Vec::new();
    match tokio::time::timeout(PATIENCE, stream.take(1 << 20).read_to_end(&mut answer)).await? {
        // Every other error means that the connection has ended.
        Err(error) if error.kind() == std::io::ErrorKind::TimedOut => Err(error),
        _ => Ok(()),
    }
}
