//! What other threads ask of a replica's thread.

use tokio::sync::{mpsc, oneshot, watch};

use super::{Inner, Shared};
use crate::{
    backup::Backup,
    group::{ClientId, Incarnation, Sequence},
    replica::Input,
    runtime::Metrics,
    service::{Service, State},
};

/// The state of one replica. It may lag behind the group's, and no other replica vouches for it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LocalState {
    /// The service's pages, which share their memory with the replica's. A newcomer has none until it has fetched them.
    pub state: State,
    /// The last batch in them.
    pub sequence: Sequence,
    /// Its agreed time in nanoseconds since the Unix epoch.
    pub time: u64,
    /// The [position](crate::Entry::position) of the first operation that is not in them.
    pub position: u64,
}

#[cfg_attr(not(feature = "node"), expect(dead_code, reason = "only `node` makes the last two"))]
pub(super) enum Inquiry {
    Backup(oneshot::Sender<Option<Backup>>),
    State(oneshot::Sender<watch::Receiver<LocalState>>),
    Metrics(oneshot::Sender<Metrics>),
    CopyState(oneshot::Sender<()>),
    Incarnation(ClientId, oneshot::Sender<Incarnation>),
    HurryCheckpoint(oneshot::Sender<()>),
}

/// Each inquiry returns `None` if the replica has stopped.
#[derive(Clone, Debug)]
pub(crate) struct Inquiries(mpsc::UnboundedSender<Inquiry>);

impl Inquiries {
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<Inquiry>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self(sender), receiver)
    }

    async fn ask<T>(&self, inquiry: impl FnOnce(oneshot::Sender<T>) -> Inquiry) -> Option<T> {
        let (out, answer) = oneshot::channel();
        self.0.send(inquiry(out)).ok()?;
        answer.await.ok()
    }

    pub(crate) async fn backup(&self) -> Option<Backup> {
        self.ask(Inquiry::Backup).await?
    }

    pub(super) async fn state(&self) -> Option<watch::Receiver<LocalState>> {
        self.ask(Inquiry::State).await
    }

    pub(super) async fn metrics(&self) -> Option<Metrics> {
        self.ask(Inquiry::Metrics).await
    }

    pub(super) async fn copy_state(&self) -> Option<()> {
        self.ask(Inquiry::CopyState).await
    }

    /// The highest incarnation of a client that is connected, or whose request was executed.
    #[cfg(feature = "node")]
    pub(crate) async fn incarnation(&self, client: ClientId) -> Option<Incarnation> {
        self.ask(|out| Inquiry::Incarnation(client, out)).await
    }

    #[cfg(feature = "node")]
    pub(crate) async fn hurry_checkpoint(&self) -> Option<()> {
        self.ask(Inquiry::HurryCheckpoint).await
    }
}

impl<S: Service> Shared<S> {
    /// The caller may have given up, so an answer that can't be sent is no error.
    pub(super) fn answer(&self, inquiry: Inquiry) {
        let inner = &mut *self.inner.borrow_mut();
        match inquiry {
            Inquiry::Backup(out) => _ = out.send(inner.replica.backup()),
            Inquiry::Metrics(out) => _ = out.send(inner.metrics(self.clock.now())),
            Inquiry::CopyState(out) => {
                inner.replay.ask(out);
                self.fed.notify_one();
            }
            Inquiry::State(out) => {
                inner.show_state();
                let current = inner.local_state();
                _ = out.send(inner.watched.get_or_insert_with(|| watch::Sender::new(current)).subscribe());
            }
            Inquiry::Incarnation(client, out) => {
                let connected = inner.routes.clients.get(client.index()).and_then(|route| route.incarnation);
                _ = out.send(inner.replica.incarnation_of(client).max(connected.unwrap_or_default()));
            }
            Inquiry::HurryCheckpoint(out) => {
                inner.feed(&self.clock, Input::HurryCheckpoint);
                self.fed.notify_one();
                _ = out.send(());
            }
        }
    }
}

impl<S: Service> Inner<S> {
    fn local_state(&self) -> LocalState {
        LocalState {
            state: self.replica.state().fork(),
            sequence: self.replica.executed(),
            time: self.replica.time(),
            position: self.replica.history_size(),
        }
    }

    pub(super) fn show_state(&mut self) {
        self.watched.take_if(|watched| watched.is_closed());
        let Some(watched) = &self.watched else { return };
        // The repair of a wrong state may end at the same batch.
        let is_current = |shown: &LocalState| {
            shown.sequence == self.replica.executed()
                && shown.state.bytes_apart_from(self.replica.state()) == 0
        };
        if !is_current(&watched.borrow()) {
            watched.send_replace(self.local_state());
        }
    }
}
