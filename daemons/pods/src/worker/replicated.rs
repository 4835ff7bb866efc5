//! The PBFT client of a replicated worker.

use super::error::WorkerError;
use crate::program::CHECKPOINT_WANTED;
use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use quorate_formats::hex;
use quorate_pbft::{
    ClientId, Group, Incarnation, Options, Sequence, SubmitRefused,
    membership::{Chain, Reconfigure, ReconfigureRefused},
    runtime::{Call, Client, ClientFailed, ClientSetup, ClientStatus, Response},
};
use quorate_transport::{
    identity,
    network::Network,
    pod::{self, FromPod, PodSpec, SpecError},
    proto::{Accusation, failure::Kind},
    witness::WrongAnswers,
};
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::watch;

/// The worker is the only client in the genesis of its set.
const ME: ClientId = ClientId(0);

/// How long the replicas may be silent about a call until it is submitted again, to be ordered. They often share their
/// processors with many other pods.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// A chain for receipts is abridged to this many successions when it has more than twice as many. They have to cover the
/// configurations in which the operations of one request may be signed.
const SUCCESSIONS_KEPT: u64 = 4;

/// Where the client runs: on a thread of its own, or on the worker's.
pub(super) type Connect = fn(ClientSetup) -> Result<Client, ClientFailed>;

/// The replicas of a set.
pub(super) struct Replicas {
    client: Client,
    status: watch::Receiver<ClientStatus>,
    /// A checkpoint is taken after every batch whose number is a multiple of this.
    checkpoint_period: u64,
    members: Arc<Mutex<Members>>,
    wrong: WrongAnswers,
}

/// The former and current members of the group.
struct Members {
    chain: Chain,
    /// The encoded `chain`, because every receipt contains it.
    bytes: Bytes,
}

impl Members {
    fn new(chain: Chain) -> Self {
        let is_long = chain.successions().len() as u64 > 2 * SUCCESSIONS_KEPT;
        let abridged = is_long.then(|| chain.abridged(chain.latest().number - SUCCESSIONS_KEPT)).flatten();
        let chain = abridged.unwrap_or(chain);
        Self { bytes: chain.to_bytes(), chain }
    }

    fn number(&self) -> u64 {
        self.chain.latest().number
    }

    /// Whether 2f+1 of the replicas that vote are connected.
    fn has_quorum(&mut self, status: &ClientStatus) -> bool {
        self.follow(status);
        let group = Group::new(self.chain.latest());
        status.connected.iter().filter(|replica| group.has(**replica)).count() >= group.quorum() as usize
    }

    /// Adds the successions that the client has seen.
    fn follow(&mut self, status: &ClientStatus) {
        let known = self.number();
        let new = status.successions.iter().filter(|succession| succession.reconfigure.number > known);
        for succession in new {
            // The client has already verified it with the same configurations.
            self.chain.extend(succession.clone()).expect("a client goes over to what follows only");
        }
        if self.number() > known {
            *self = Self::new(self.chain.clone());
        }
    }
}

fn locked(members: &Mutex<Members>) -> MutexGuard<'_, Members> {
    members.lock().expect("nothing panics while it is held")
}

/// What 2f+1 replicas have answered.
pub(super) struct Agreed {
    pub(super) answer: Bytes,
    /// It is there if a receipt was requested.
    pub(super) proof: Option<Proof>,
    /// The remark with the function's log, which f+1 of them have sent.
    pub(super) log: Bytes,
    /// The client orders a read, too, if the replicas refuse it or are late.
    pub(super) is_ordered: bool,
}

/// The proof of an answer.
pub(super) struct Proof {
    /// A `quorate_pbft::Receipt`.
    pub(super) receipt: Bytes,
    /// The [`Chain`] for verifying it.
    pub(super) chain: Bytes,
}

impl Replicas {
    pub(super) fn connect(
        spec: &PodSpec,
        network: &Network,
        peers: watch::Receiver<Vec<Option<String>>>,
        connect: Connect,
    ) -> Result<Self, WorkerError> {
        let members = Members::new(spec.chain()?);
        let latest = members.chain.latest().clone();
        let checkpoint_period = latest.limits.checkpoint_period;
        let seed = identity::seed().map_err(SpecError::from)?;
        // The cluster service numbers the incarnations of a worker in ascending order, as required for the
        // incarnations of a client.
        let life = Incarnation(spec.incarnation);
        let mut setup = ClientSetup::new(latest, ME, spec.identity()?, life, pod::address_book(peers), seed);
        setup.transport.protection = network.protection(&spec.set);
        setup.settings.read_timeout = READ_TIMEOUT;
        let client = connect(setup)?;
        let members = Arc::new(Mutex::new(members));
        let (status, wrong) = (client.status(), WrongAnswers::default());
        Ok(Self { status, client, checkpoint_period, members, wrong })
    }

    /// Asks for a checkpoint after all earlier operations, and returns a batch that it includes. A faulty primary, or one that
    /// keeps to earlier rules, may not bring it forward, so this submits operations without an effect until one of them has one.
    pub(super) async fn checkpoint(&self) -> Result<Sequence, ClientFailed> {
        let mut last = self.client.call(Bytes::from_static(CHECKPOINT_WANTED)).await?;
        let end = Sequence(last.sequence.0.next_multiple_of(self.checkpoint_period));
        while !last.has_checkpoint && last.sequence < end {
            last = self.client.call(Bytes::from_static(&[0])).await?;
        }
        Ok(last.sequence.min(end))
    }

    /// The replicas whose answers differed from those of 2f+1 others.
    pub(super) fn wrong_answers(&self) -> watch::Receiver<Arc<[Accusation]>> {
        self.wrong.said()
    }

    /// Returns when 2f+1 replicas are connected.
    pub(super) async fn ready(&self) {
        self.when(true).await;
    }

    /// Returns when fewer than 2f+1 replicas are connected.
    pub(super) async fn unready(&self) {
        self.when(false).await;
    }

    async fn when(&self, has_quorum: bool) {
        let mut status = self.status.clone();
        if status.wait_for(|status| locked(&self.members).has_quorum(status) == has_quorum).await.is_err() {
            // The client only ends with this process.
            std::future::pending::<()>().await;
        }
    }

    /// Executes orders to change the members and reports the results. Never returns.
    pub(super) async fn succeed(&self, mut orders: watch::Receiver<Option<String>>, send: impl Fn(&FromPod)) {
        let mut status = self.status.clone();
        let mut said = locked(&self.members).number();
        let mut asked: Option<BoxFuture<'_, Result<Sequence, ClientFailed>>> = None;
        loop {
            let is_asked = asked.is_some();
            tokio::select! {
                Ok(()) = status.changed() => {
                    // The borrow must end before the members are locked, because `submit` takes both in the
                    // opposite order.
                    let status = status.borrow_and_update().clone();
                    let mut members = locked(&self.members);
                    members.follow(&status);
                    // This includes replicas that answered later than 2f+1 others.
                    for (replica, suspicion) in &status.suspects {
                        self.wrong.note(*replica, suspicion.sequence, members.number());
                    }
                    let known = said;
                    for succession in status.successions.iter().filter(|one| one.reconfigure.number > known) {
                        said = succession.reconfigure.number;
                        tracing::info!(number = said, "the members of the replica group have changed");
                        send(&FromPod::Succeeded { succession: hex::encode(&succession.to_bytes()) });
                    }
                }
                // The cluster service repeats the order until it was executed.
                Ok(()) = orders.changed(), if !is_asked => {
                    let order = orders.borrow_and_update().as_deref().and_then(hex::decode);
                    match order.map(|bytes| Reconfigure::from_bytes(&bytes)) {
                        Some(Ok(order)) if order.number <= said => {}
                        Some(Ok(order)) => asked = Some(self.client.reconfigure(order).boxed()),
                        _ => tracing::warn!("ignored a malformed order to change the members"),
                    }
                }
                outcome = async { asked.as_mut().expect("it is asked").await }, if is_asked => {
                    asked = None;
                    match outcome {
                        Ok(boundary) => tracing::info!(%boundary, "the group has agreed to change its members"),
                        // The order was repeated.
                        Err(ClientFailed::Reconfigure(ReconfigureRefused::Pending | ReconfigureRefused::OtherBase)) => {}
                        Err(error) => tracing::warn!(%error, "can't change the members of the group"),
                    }
                }
                // The client only ends with this process, and there are no more orders.
                else => std::future::pending().await,
            }
        }
    }

    /// Returns what 2f+1 replicas have answered. Otherwise, returns the reason of the failure and whether retrying may help.
    pub(super) fn submit(
        &self,
        operation: Bytes,
        options: Options,
        patience: Duration,
    ) -> impl Future<Output = Result<Agreed, (Kind, String)>> + Send + use<> {
        let (client, members) = (self.client.clone(), Arc::clone(&self.members));
        let mut status = self.status.clone();
        async move {
            let invoked = client.call(Call::new(operation).options(options).deadline(patience)).await;
            let Response { result: answer, receipt, remark: log, sequence, .. } =
                invoked.map_err(|error| (kind_of(&error), error.to_string()))?;
            let agreed = Agreed { answer, proof: None, log, is_ordered: sequence > Sequence(0) };
            let Some(receipt) = receipt else { return Ok(agreed) };
            let is_known = |status: &ClientStatus| {
                let mut members = locked(&members);
                members.follow(status);
                members.number() >= receipt.configuration
            };
            // The signers may be new members whose succession the client will only report in a moment.
            let known = tokio::time::timeout(patience, status.wait_for(is_known)).await;
            if !matches!(known, Ok(Ok(_))) {
                return Err((Kind::Unavailable, "the receipt is signed by unknown replicas".into()));
            }
            let chain = locked(&members).bytes.clone();
            Ok(Agreed { proof: Some(Proof { receipt: receipt.to_bytes().into(), chain }), ..agreed })
        }
    }
}

/// Whether an operation can be retried because the group is temporarily unavailable, or fails for good.
fn kind_of(error: &ClientFailed) -> Kind {
    match error {
        ClientFailed::Refused(SubmitRefused::TooLarge { .. } | SubmitRefused::NoHistory) => Kind::Invalid,
        _ => Kind::Unavailable,
    }
}
