//! Released methods that [`Replica::open`], [`Replica::handle`] and [`Replica::poll`] replace.

use super::{Action, Finished, Input, RecoveryFailed, Replica, Settings, Start, Task};
use crate::crypto::Keychain;
use crate::group::{Configuration, ReplicaId};
use crate::journal::{JournalPosition, PageAction, Record, StateCopy};
use crate::membership::Chain;
use crate::message::{Message, Unverified, Verified};
use crate::service::{Service, State};
use crate::time::Instant;

impl<S: Service> Replica<S> {
    #[deprecated(note = "use `Replica::open`")]
    #[doc(hidden)]
    #[must_use]
    pub fn new(
        configuration: Configuration,
        me: ReplicaId,
        keychain: Keychain,
        service: S,
        settings: Settings,
    ) -> Self {
        assert_eq!(configuration.number, 0, "whoever comes later joins");
        Self::empty(configuration, me, keychain, service, settings)
    }

    #[deprecated(note = "use `Replica::open`")]
    #[doc(hidden)]
    #[must_use]
    pub fn join(chain: &Chain, me: ReplicaId, keychain: Keychain, service: S, settings: Settings) -> Self {
        assert!(chain.last().is_some(), "nobody joins a genesis");
        Self::open(Start::new(chain.clone(), me, keychain, []).settings(settings), service)
            .expect("there is nothing to replay")
    }

    #[deprecated(note = "use `Replica::open`")]
    #[doc(hidden)]
    pub fn recover(
        chain: &Chain,
        me: ReplicaId,
        keychain: Keychain,
        service: S,
        settings: Settings,
        records: impl IntoIterator<Item = (JournalPosition, Record)>,
    ) -> Result<Self, RecoveryFailed> {
        Self::open_in_any_configuration(
            Start::new(chain.clone(), me, keychain, records).settings(settings),
            service,
        )
    }

    #[deprecated(note = "use `Replica::open`")]
    #[doc(hidden)]
    pub fn start(
        chain: &Chain,
        me: ReplicaId,
        keychain: Keychain,
        service: S,
        settings: Settings,
        records: impl IntoIterator<Item = (JournalPosition, Record)>,
        initial: Option<State>,
    ) -> Result<Self, RecoveryFailed> {
        Self::open_in_any_configuration(
            Start::new(chain.clone(), me, keychain, records).settings(settings).initial(initial),
            service,
        )
    }

    #[deprecated(note = "use `Replica::open` with `Start::pages`")]
    #[doc(hidden)]
    pub fn start_with_pages(
        chain: &Chain,
        me: ReplicaId,
        keychain: Keychain,
        service: S,
        settings: Settings,
        records: impl IntoIterator<Item = (JournalPosition, Record)>,
        copy: StateCopy,
        initial: Option<State>,
    ) -> Result<Self, RecoveryFailed> {
        Self::open_in_any_configuration(
            Start::new(chain.clone(), me, keychain, records).settings(settings).pages(copy).initial(initial),
            service,
        )
    }

    #[deprecated(note = "use `Start::initial`")]
    #[doc(hidden)]
    pub fn begin_with(&mut self, state: State) {
        assert!(!self.outbox.has_history(), "whoever ran before has a state");
        self.write_initial(state);
    }

    #[deprecated(note = "use `Start::tasks`")]
    #[doc(hidden)]
    pub fn hand_out_tasks(&mut self) {
        self.use_tasks();
    }

    #[deprecated(note = "use `handle` with `Input::Message`")]
    #[doc(hidden)]
    pub fn handle_message(&mut self, now: Instant, message: Unverified<Message>) {
        self.handle(now, Input::Message(message));
    }

    #[deprecated(note = "use `handle` with `Input::Verified`")]
    #[doc(hidden)]
    pub fn handle_verified(&mut self, now: Instant, message: Verified<Message>) {
        self.handle(now, Input::Verified(message));
    }

    #[deprecated(note = "use `handle` with `Input::Clock`")]
    #[doc(hidden)]
    pub fn handle_clock(&mut self, now: Instant, unix: u64) {
        self.handle(now, Input::Clock(unix));
    }

    #[deprecated(note = "use `handle` with `Input::Durable`")]
    #[doc(hidden)]
    pub fn handle_durable(&mut self, now: Instant, position: JournalPosition) {
        self.handle(now, Input::Durable(position));
    }

    #[deprecated(note = "use `handle` with `Input::Stored`")]
    #[doc(hidden)]
    pub fn handle_stored(&mut self, now: Instant, position: JournalPosition) {
        self.handle(now, Input::Stored(position));
    }

    #[deprecated(note = "use `handle` with `Input::Finished`")]
    #[doc(hidden)]
    pub fn handle_finished(&mut self, now: Instant, finished: Finished) {
        self.handle(now, Input::Finished(finished));
    }

    #[deprecated(note = "use `handle` with `Input::Timeout`")]
    #[doc(hidden)]
    pub fn handle_timeout(&mut self, now: Instant) {
        self.handle(now, Input::Timeout);
    }

    #[deprecated(note = "use `handle` with `Input::CopyState`")]
    #[doc(hidden)]
    pub fn copy_state(&mut self) {
        self.handle(self.now, Input::CopyState);
    }

    #[deprecated(note = "use `handle` with `Input::CopyStateNow`")]
    #[doc(hidden)]
    pub fn copy_state_now(&mut self) {
        self.handle(self.now, Input::CopyStateNow);
    }

    #[deprecated(note = "use `handle` with `Input::HurryCheckpoint`")]
    #[doc(hidden)]
    pub fn hurry_checkpoint(&mut self) {
        self.handle(self.now, Input::HurryCheckpoint);
    }

    #[deprecated(note = "use `poll`")]
    #[doc(hidden)]
    pub fn poll_action(&mut self, now: Instant) -> Option<Action> {
        self.next_action(now)
    }

    #[deprecated(note = "use `poll`")]
    #[doc(hidden)]
    pub fn poll_page_action(&mut self) -> Option<PageAction> {
        self.next_page_action()
    }

    #[deprecated(note = "use `poll`")]
    #[doc(hidden)]
    pub fn poll_task(&mut self, now: Instant) -> Option<Task> {
        self.next_task(now)
    }
}
