//! Tests operations and reads that do not return until the test lets them.

use std::sync::{Condvar, Mutex};

use quorate_pbft::{View, runtime::Call};

use super::*;

const READ: Options = Options { read_only: true, receipt: false };

/// Counts its operations. Those that say `wait`, and such reads, wait until the gate opens.
#[derive(Default)]
struct Gate {
    is_open: Mutex<bool>,
    opened: Condvar,
    /// The number of calls that have come to it, on all replicas.
    came: watch::Sender<usize>,
    /// The operations that it was shown in advance, on all replicas.
    prepared: Mutex<Vec<Vec<u8>>>,
}

impl Gate {
    fn pass(&self, operation: &[u8]) {
        if operation == b"wait" {
            self.came.send_modify(|came| *came += 1);
            drop(self.opened.wait_timeout_while(self.is_open.lock().unwrap(), PATIENCE, |is_open| !*is_open));
        }
    }

    fn open(&self) {
        *self.is_open.lock().unwrap() = true;
        self.opened.notify_all();
    }

    async fn has(&self, calls: usize) {
        timeout(PATIENCE, self.came.subscribe().wait_for(|came| *came >= calls)).await.unwrap().unwrap();
    }
}

impl Service for Gate {
    fn prepare(&self, operations: &[&[u8]]) {
        self.prepared.lock().unwrap().extend(operations.iter().map(|operation| operation.to_vec()));
        assert_ne!(operations, [b"panic"]);
    }

    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.pass(operation);
        let count = state.page(0).first().map_or(1, |count| count + 1);
        state.write(0, &[count]);
        vec![count].into()
    }

    fn read_with_remark(
        &self,
        _: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        self.pass(operation);
        Ok((Bytes::copy_from_slice(state.page(0)), Bytes::copy_from_slice(operation)))
    }
}

/// A group whose replicas share a gate, and a client that is connected to all of them.
async fn group() -> (Cluster, Client, Arc<Gate>) {
    let (mut cluster, gate) = (Cluster::new(true, TransportSettings::default()), Arc::<Gate>::default());
    for (index, identity) in (0..).zip(KEYS.replicas.clone()) {
        let setup = cluster.member_setup(index, identity, &[], true).await;
        cluster.replicas.push(Some(setup.start(Arc::clone(&gate)).await.unwrap()));
    }
    let mut setup = cluster.client_setup(0);
    setup.settings.read_timeout = PATIENCE; // other tests keep the processors busy
    let client = Client::connect(setup).unwrap();
    client.status().wait_for(|status| status.connected.len() == 4).await.unwrap();
    for index in 0..4 {
        cluster.until(index, |status| status.connected.len() == 3 && status.clients == 1).await;
    }
    (cluster, client, gate)
}

/// The result, whether it was ordered, and the remark.
fn ask(
    client: &Client,
    operation: &'static str,
    options: Options,
) -> tokio::task::JoinHandle<(Bytes, bool, Bytes)> {
    let client = client.clone();
    tokio::spawn(async move {
        let reply = client.call(Call::new(operation).options(options).deadline(PATIENCE)).await.unwrap();
        (reply.result, reply.sequence > Sequence(0), reply.remark)
    })
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn reads_and_writes_pass_more_slow_reads_than_there_are_processors() {
    let (_cluster, client, gate) = group().await;
    let count = thread::available_parallelism().unwrap().get() + 1;
    let slow: Vec<_> = (0..count).map(|_| ask(&client, "wait", READ)).collect();
    gate.has(4 * count).await;
    assert_eq!(ask(&client, "quick", READ).await.unwrap(), (Bytes::new(), false, "quick".into()));
    assert_eq!(ask(&client, "quick", Options::default()).await.unwrap().0, [1][..]);
    gate.open();
    for read in slow {
        assert_eq!(read.await.unwrap(), (Bytes::new(), false, "wait".into()), "it saw the state before");
    }
    assert_eq!(*gate.came.borrow(), 4 * count, "each replica has executed each read once");
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn replicas_answer_reads_and_replace_their_primary_while_they_execute() {
    let (mut cluster, client, gate) = group().await;
    let slow = ask(&client, "wait", Options::default());
    gate.has(4).await;
    assert_eq!(ask(&client, "quick", READ).await.unwrap(), (Bytes::new(), false, "quick".into()));
    let primary = cluster.status(0).borrow().primary.index();
    let (view, backup) = (cluster.status(primary).borrow().view, (primary + 1) % 4);
    cluster.replicas[primary] = None;
    let next = ask(&client, "quick", Options::default());
    cluster.until(backup, |status| status.view >= View(view.0 + 1) && !status.changing).await;
    gate.open();
    assert_eq!([slow.await.unwrap().0, next.await.unwrap().0], [[1], [2]].map(|count| count.to_vec()));
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_service_sees_operations_before_it_executes_them_and_may_panic_at_that() {
    let (_cluster, client, gate) = group().await;
    let slow = ask(&client, "wait", Options::default());
    gate.has(4).await;
    assert_eq!(*gate.prepared.lock().unwrap(), [b"wait"; 4]);
    gate.open();
    assert_eq!(slow.await.unwrap().0, [1][..]);
    assert_eq!(ask(&client, "panic", Options::default()).await.unwrap().0, [2][..]);
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_read_does_not_wait_for_the_reads_of_another_client() {
    let (mut cluster, greedy, gate) = group().await;
    let threads = (8 * thread::available_parallelism().unwrap().get()).min(255);
    let _slow: Vec<_> = (0..3 * threads).map(|_| ask(&greedy, "wait", READ)).collect();
    gate.has(4 * threads).await;
    let mut setup = cluster.client_setup(1);
    setup.settings.read_timeout = PATIENCE;
    let other = Client::connect(setup).unwrap();
    assert_eq!(ask(&other, "quick", READ).await.unwrap(), (Bytes::new(), false, "quick".into()));
    assert_eq!(*gate.came.borrow(), 4 * threads);
    gate.open();
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_replica_listens_before_it_has_executed_its_backlog() {
    let (mut cluster, client, gate) = group().await;
    gate.open();
    ask(&client, "wait", Options::default()).await.unwrap();
    cluster.until(3, |status| status.last_executed == Sequence(1)).await;
    cluster.stop(3).await;
    let (setup, closed) =
        (cluster.member_setup(3, KEYS.replicas[3].clone(), &[], false).await, Arc::<Gate>::default());
    cluster.replicas[3] = Some(setup.start(Arc::clone(&closed)).await.unwrap());
    assert_eq!(cluster.until(3, |status| status.connected.len() == 3).await.last_executed, Sequence(0));
    cluster.stop(2).await;
    let next = ask(&client, "quick", Options::default());
    cluster.until(0, |status| status.last_executed >= Sequence(2)).await; // needs the vote of replica 3
    assert_ne!(
        cluster.until(3, |status| status.connected.len() == 2).await.readiness,
        quorate_pbft::Readiness::Ready
    );
    closed.open();
    assert_eq!(next.await.unwrap().0, [2][..]);
}
