//! What a replica starts from.

use super::execution::Rehearsal;
use super::{RecoveryFailed, Replica, Settings};
use crate::crypto::Keychain;
use crate::group::ReplicaId;
use crate::journal::{JournalPosition, Record, StateCopy};
use crate::membership::Chain;
use crate::service::{Service, State};

/// The arguments of [`Replica::open`].
#[derive(Debug)]
#[must_use]
pub struct Start {
    chain: Chain,
    me: ReplicaId,
    keychain: Keychain,
    records: Vec<(JournalPosition, Record)>,
    settings: Settings,
    pages: Option<StateCopy>,
    initial: Option<State>,
    has_tasks: bool,
    has_arrivals: bool,
    has_entries: bool,
    rehearsal: Rehearsal,
    is_synced: bool,
}

impl Start {
    /// Describes a replica with default settings.
    ///
    /// `chain` is the same at every start: the genesis alone, or the chain up to the configuration that added the
    /// replica. The replica learns of later configurations by itself.
    ///
    /// `records` are those of its journal in order, from the first one or from the last
    /// [`Action::Truncate`](super::Action::Truncate). They may be empty only if the replica has never run with this
    /// key, because it could otherwise contradict its earlier votes.
    pub fn new(
        chain: Chain,
        me: ReplicaId,
        keychain: Keychain,
        records: impl IntoIterator<Item = (JournalPosition, Record)>,
    ) -> Self {
        let (records, settings) = (records.into_iter().collect(), Settings::default());
        Self {
            chain,
            me,
            keychain,
            records,
            settings,
            pages: None,
            initial: None,
            has_tasks: false,
            has_arrivals: false,
            has_entries: false,
            rehearsal: Rehearsal::Off,
            is_synced: true,
        }
    }

    /// Replaces the default settings.
    pub fn settings(self, settings: Settings) -> Self {
        Self { settings, ..self }
    }

    /// Keeps copies of the state in a [`PageStore`](crate::journal::PageStore), so that each copy writes only the pages
    /// that have changed. `copy` is what opening the store has returned. The driver has to carry out
    /// [`Output::Pages`](super::Output::Pages), and has to start the replica in this way from now on.
    pub fn pages(self, copy: StateCopy) -> Self {
        Self { pages: Some(copy), ..self }
    }

    /// Sets the state that a new group begins with, from a [`Backup`](crate::Backup) for example. Give it to all
    /// members, and at each start, because a crash may have interrupted writing it. A replica whose journal has it
    /// ignores it. A state that is not from a group counts as one of the oldest version that the service supports.
    ///
    /// For a replica that joins later, it is a cache, such as the pages of the replica that it
    /// [renews](crate::membership#renewal). It may be outdated or forged: the replica hashes it again, keeps the pages
    /// that the group's state has, too, and fetches the others.
    pub fn initial(self, state: impl Into<Option<State>>) -> Self {
        Self { initial: state.into(), ..self }
    }

    /// Lets the replica call its service only for [quick](Service::is_quick) operations. It hands out all others as
    /// [`Output::Task`](super::Output::Task), and continues to order and to respond while they run. That includes the
    /// batches after the last checkpoint in its journal, which [`Replica::open`] would otherwise execute.
    pub fn tasks(self) -> Self {
        Self { has_tasks: true, ..self }
    }

    /// Promises to pass [`Input::Arriving`](super::Input::Arriving) whenever a part of a long message arrives. A backup then waits
    /// for a batch only while its bytes arrive, and the primary repeats a lost one at once. Otherwise both wait as long as the
    /// largest batch could take.
    pub fn arrivals(self) -> Self {
        Self { has_arrivals: true, ..self }
    }

    /// Hands out each executed operation as [`Output::Entries`](super::Output::Entries), if the group keeps a
    /// [history](crate::Configuration::history).
    pub fn entries(self) -> Self {
        Self { has_entries: true, ..self }
    }

    /// Turns on the rules for rehearsals in `versions`, which need tasks.
    #[cfg(feature = "runtime")]
    pub(crate) fn rehearsals(self) -> Self {
        Self { rehearsal: Rehearsal::Open, ..self.tasks() }
    }

    /// Tells whether the journal is synced with each record, or only when it is opened.
    #[cfg(feature = "runtime")]
    pub(crate) fn synced(self, is_synced: bool) -> Self {
        Self { is_synced, ..self }
    }
}

impl<S: Service> Replica<S> {
    /// Starts a replica, for the first time or from its journal.
    ///
    /// It keeps all its votes, and asks the others for everything that it has missed. If it was the primary of its view,
    /// it continues as the primary. A replica that joins a running group fetches the state first.
    ///
    /// # Errors
    /// When this replica can't have written the records, or they need another version of the service.
    ///
    /// # Panics
    /// When the chain's last configuration is invalid or does not add the replica, or the keychain belongs to another member.
    pub fn open(start: Start, service: S) -> Result<Self, RecoveryFailed> {
        // An earlier member has voted, which it would forget here.
        let is_added = start.chain.last().is_none_or(|succession| succession.reconfigure.replaces(start.me));
        assert!(is_added, "the end of the chain gives the place of {} to another key", start.me);
        Self::open_in_any_configuration(start, service)
    }

    pub(super) fn open_in_any_configuration(start: Start, service: S) -> Result<Self, RecoveryFailed> {
        let Start {
            chain,
            me,
            keychain,
            records,
            settings,
            pages,
            initial,
            has_tasks,
            has_arrivals,
            has_entries,
            rehearsal,
            is_synced,
        } = start;
        let mut replica = Self::begin(&chain, me, keychain, service, settings);
        replica.arrivals.are_reported = has_arrivals;
        replica.execution.entries = (has_entries && chain.latest().history).then(Vec::new);
        replica.execution.rehearsal = rehearsal;
        replica.outbox.is_synced = is_synced;
        if pages.is_some() {
            replica.copies.use_store();
        }
        if has_tasks {
            replica.use_tasks();
        }
        Self::replay_journal(replica, &chain, records, pages.unwrap_or_default(), initial)
    }
}
