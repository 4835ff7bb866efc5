//! Rescues the state of a group from its journals alone, if its replicas no longer start or agree.
//!
//! [`salvage`] needs no private key and no network, and changes no file. It takes the latest state that 2f+1 replicas have
//! signed, and decides the batches after it as a view change does. So with the journals of 2f+1 correct replicas, it finds
//! every operation that a client has a result of, whatever the others contain. Where the journals are too few, or up to f forged or
//! old ones leave a batch open, it says what is unproven.
//!
//! It executes the operations with the service that you pass. If a mistake such as iterating over a `HashMap` has halted the
//! group, pass the mended service, and start a new group with [`Salvage::state`].
//!
//! ```no_run
//! # #[cfg(feature = "file-journal")]
//! # fn rescue(genesis: quorate_pbft::Configuration, service: impl quorate_pbft::Service) -> Result<(), Box<dyn std::error::Error>> {
//! use quorate_pbft::{ReplicaId, membership::Chain, salvage::{Remains, salvage}};
//!
//! let read = |id| Remains::read(format!("data/{id}").as_ref(), &genesis, ReplicaId(id));
//! let journals: Vec<_> = (0..4).map(read).collect::<Result<_, _>>()?;
//! let found = salvage(&Chain::new(genesis), &journals, service)?;
//! if let Some(unproven) = &found.unproven {
//!     eprintln!("{unproven}");
//! }
//! let initial = found.state; // for `ReplicaSetup::state` of each replica in the new group
//! # Ok(()) }
//! ```
//!
#![doc = include_str!("../../docs/salvage.md")]

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::RecoveryFailed;
use super::execution::{Execution, NewlyExecuted};
use crate::backup::Backup;
use crate::crypto::PublicKey;
use crate::group::{Configuration, Group, ReplicaId, Sequence};
use crate::journal::{Record, StateCopy};
use crate::membership::{Chain, Reconfigure, Succession};
use crate::message::{Batch, Certificate, Signatures};
use crate::service::{Context, Service, State};

mod votes;

use votes::{Choice, Votes};

/// The content of one replica's journal.
#[derive(Debug)]
pub struct Remains {
    replica: ReplicaId,
    key: Option<PublicKey>,
    records: Vec<Record>,
    pages: StateCopy,
}

/// What [`salvage`] has found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Salvage {
    /// The last stable state that could be reached, with its proof; `None` if that is the one that the group began with.
    pub backup: Option<Backup>,
    /// The proven operations after it, in the order of their execution. They include all whose results clients have, unless
    /// something is `unproven`.
    pub operations: Vec<Operation>,
    /// The state after these operations, with which a new group can begin.
    pub state: State,
    /// The version of the service whose pages that state has.
    pub version: u32,
    /// What the journals leave open.
    pub unproven: Option<Unproven>,
    /// The first stable checkpoint after `backup` at which the service has reached another state than 2f+1 replicas have signed.
    /// It has changed more than the mistake, or the mistake was in that state already.
    pub differs_at: Option<Sequence>,
}

/// An operation in a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operation {
    /// Its client, batch, time and version.
    pub context: Context,
    /// The operation itself.
    pub bytes: Bytes,
}

/// The part of a group's history that its journals do not prove.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unproven {
    /// The first batch that is not decided; 0 if too few journals agree on the state that the group began with.
    pub from: Sequence,
    /// The number of journals that tell about it.
    pub journals: u32,
    /// 2f+1: so many correct journals decide every batch.
    pub needed: u32,
    /// The operations from there on, as most of these journals have them. Others may be missing.
    pub operations: Vec<Operation>,
}

impl fmt::Display for Unproven {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, journals, needed, operations } = self;
        write!(out, "the history from batch {from} on is unproven, because ")?;
        if journals < needed {
            write!(out, "there are only {journals} of the {needed} journals that it takes")?;
        } else {
            write!(out, "the {journals} journals contradict one another, so that one is forged or old")?;
        }
        write!(out, "; they have {} operations there, and may lack others", operations.len())
    }
}

impl Remains {
    /// The records of a journal, with the copy in its [`PageStore`](crate::journal::PageStore) or else the default. `joined` is
    /// the configuration in which the replica became a member.
    #[must_use]
    pub fn new(joined: &Configuration, replica: ReplicaId, records: Vec<Record>, pages: StateCopy) -> Self {
        Self { replica, key: joined.replicas.get(replica.index()).cloned(), records, pages }
    }

    /// Reads the directory of a replica whose process has ended.
    ///
    /// # Errors
    /// When the journal is missing, damaged or in use. Go on with the others.
    #[cfg(feature = "file-journal")]
    pub fn read(
        path: &std::path::Path,
        joined: &Configuration,
        replica: ReplicaId,
    ) -> Result<Self, crate::journal::JournalFailed> {
        let opened = crate::journal::open_stopped(path, joined, replica)?;
        Ok(Self::new(joined, replica, opened.records, opened.copy))
    }

    fn votes_in(&self, configuration: &Configuration) -> bool {
        self.key.is_some() && configuration.voters().get(self.replica.index()) == self.key.as_ref()
    }

    fn successions(&self) -> impl Iterator<Item = &Succession> {
        self.records.iter().flat_map(|record| match record {
            Record::Succession(succession) => std::slice::from_ref(&**succession),
            Record::SnapshotBegin { successions, .. } => successions,
            _ => &[],
        })
    }

    /// The certificate of its last complete copy of the state.
    fn copied(&self) -> Option<&Certificate> {
        self.records.iter().rev().find_map(|record| match record {
            Record::SnapshotEnd(certificate) => Some(certificate),
            _ => None,
        })
    }

    /// The pages of that copy.
    fn copy(&self) -> [State; 2] {
        let mut states = self.pages.spaces.clone().map(State::from);
        states.iter_mut().for_each(State::forget_digests);
        let backwards =
            self.records.iter().rev().skip_while(|record| !matches!(record, Record::SnapshotEnd(_)));
        for record in backwards.take_while(|record| !matches!(record, Record::SnapshotBegin { .. })) {
            let Record::SnapshotPages { pages } = record else { continue };
            pages.iter().for_each(|page| page.write_into(&mut states));
        }
        states
    }
}

/// Finds the last stable state in the journals of a group, and the operations after it. `chain` is the genesis, or any longer
/// chain.
///
/// # Errors
/// When the copies of the state in all journals are damaged, or the service lacks a version that the journals need. Too few
/// journals, or none, are no error: look at [`Salvage::unproven`].
pub fn salvage(
    chain: &Chain,
    journals: &[Remains],
    service: impl Service,
) -> Result<Salvage, RecoveryFailed> {
    salvage_by(chain, journals, service, Configuration::clone)
}

/// As [`salvage`], with signatures in a form that `keys` can check.
pub(crate) fn salvage_by<S: Service, K: Signatures>(
    chain: &Chain,
    journals: &[Remains],
    service: S,
    keys: impl Fn(&Configuration) -> K,
) -> Result<Salvage, RecoveryFailed> {
    let mut chain = chain.clone();
    let mut successions: Vec<_> = journals.iter().flat_map(Remains::successions).collect();
    successions.sort_by_key(|succession| succession.reconfigure.number);
    for succession in successions {
        let _ = chain.extend_by(succession.clone(), &keys(chain.latest())); // it may be known, or forged
    }
    let mut rescue = Rescue::begin(&chain, journals, service, &keys)?;
    while rescue.follow_configuration(journals, &keys(&rescue.configuration))? {}
    Ok(rescue.found)
}

/// Executes the batches in the journals.
struct Rescue<S> {
    configuration: Configuration,
    execution: Execution<S>,
    found: Salvage,
}

impl<S: Service> Rescue<S> {
    /// Begins with the latest copy that has a valid certificate, or else with the initial state that most journals have.
    fn begin<K: Signatures>(
        chain: &Chain,
        journals: &[Remains],
        service: S,
        keys: impl Fn(&Configuration) -> K,
    ) -> Result<Self, RecoveryFailed> {
        let numbers = chain.genesis().number..=chain.latest().number;
        let signed = journals.iter().filter_map(|journal| {
            let certificate = journal.copied()?;
            let mut all = numbers.clone().rev().filter_map(|number| chain.get(number));
            let signers = all.find(|configuration| configuration.start < certificate.sequence)?;
            certificate.is_signed(&keys(signers)).then_some((journal, certificate, signers))
        });
        let mut signed: Vec<_> = signed.collect();
        signed.sort_by_key(|(_, certificate, _)| Reverse(certificate.sequence));
        let mut rescue = Self::new(chain.genesis(), service);
        if journals.is_empty() {
            rescue.doubt(Sequence(0), 0);
            return Ok(rescue);
        }
        for (journal, certificate, signers) in &signed {
            rescue.configuration = (*signers).clone();
            if rescue.install(journal, certificate)? {
                rescue.prove(certificate);
                return Ok(rescue);
            }
        }
        rescue.configuration = chain.genesis().clone();
        let sequence = signed.first().map_or(Sequence(0), |(_, certificate, _)| certificate.sequence);
        if rescue.install_initial(journals)? {
            Ok(rescue)
        } else {
            Err(RecoveryFailed::Snapshot { sequence })
        }
    }

    fn new(configuration: &Configuration, service: S) -> Self {
        let found = Salvage {
            backup: None,
            operations: Vec::new(),
            state: State::default(),
            version: 0,
            unproven: None,
            differs_at: None,
        };
        Self {
            execution: Execution::new(configuration, service),
            configuration: configuration.clone(),
            found,
        }
    }

    /// Returns whether the copy in a journal is the state of its certificate.
    fn install(&mut self, journal: &Remains, certificate: &Certificate) -> Result<bool, RecoveryFailed> {
        let [protocol, service] = journal.copy();
        let image = self.execution.install(&self.configuration, certificate, protocol, service);
        self.check_version().map(|()| image.is_some())
    }

    /// Nobody has signed the state that a group began with, so the journals vote. Returns whether any has one.
    fn install_initial(&mut self, journals: &[Remains]) -> Result<bool, RecoveryFailed> {
        if self.configuration.number > 0 {
            return Ok(false);
        }
        let mut states = BTreeMap::<_, BTreeMap<_, _>>::new();
        for journal in journals.iter().filter(|journal| journal.votes_in(&self.configuration)) {
            if journal.copied().is_none_or(|certificate| certificate.sequence == Sequence(0)) {
                let state = journal.copied().map(|certificate| certificate.state);
                states.entry(state).or_default().insert(journal.replica, journal);
            }
        }
        let mut states: Vec<_> = states.into_values().rev().collect();
        states.sort_by_key(|holders| Reverse(holders.len()));
        for holders in &states {
            for journal in holders.values() {
                if journal.copied().map_or(Ok(true), |certificate| self.install(journal, certificate))? {
                    self.take_state();
                    if holders.len() <= self.configuration.f as usize {
                        self.doubt(Sequence(0), states.iter().map(BTreeMap::len).sum());
                    }
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn check_version(&self) -> Result<(), RecoveryFailed> {
        self.execution.missing_version().map_or(Ok(()), |version| Err(RecoveryFailed::Version { version }))
    }

    /// Makes the state after the last executed batch the result.
    fn take_state(&mut self) {
        self.found.state = self.execution.state().fork();
        self.found.state.time = self.execution.stage().time;
        self.found.version = self.execution.version();
    }

    /// Takes a valid certificate for the last executed batch. If it is for this state, it proves all before.
    fn prove(&mut self, certificate: &Certificate) {
        let image = self.execution.image(&self.configuration);
        if image.digest == certificate.state {
            let backup =
                Backup::new(self.configuration.number, certificate.clone(), &image.protocol, image.service);
            self.found.operations.clear();
            (self.found.backup, self.found.unproven, self.found.differs_at) = (Some(backup), None, None);
            self.take_state();
        } else {
            self.found.differs_at.get_or_insert(certificate.sequence);
        }
    }

    /// So many journals do not decide a batch.
    fn doubt(&mut self, from: Sequence, journals: usize) {
        let journals = u32::try_from(journals).expect("a group has few members");
        let needed = Group::new(&self.configuration).quorum();
        self.found.unproven.get_or_insert(Unproven { from, journals, needed, operations: Vec::new() });
    }

    /// Executes the batches of the current configuration. Returns whether another one follows.
    fn follow_configuration(
        &mut self,
        journals: &[Remains],
        keys: &impl Signatures,
    ) -> Result<bool, RecoveryFailed> {
        let votes = Votes::of(&self.configuration, journals);
        loop {
            let executed = self.execution.executed();
            let is_due = |(order, boundary): &(Reconfigure, Sequence)| {
                *boundary == executed && order.number > self.configuration.number
            };
            if let Some((order, _)) = self.execution.pending().cloned().filter(is_due) {
                self.configuration = order.apply(&self.configuration, executed);
                self.execution.replace_clients_by(&self.configuration, &order);
                return Ok(true);
            }
            let sequence = executed.next();
            let batch = match votes.choose(sequence) {
                Choice::Decided(batch) => batch,
                Choice::Open { journals, likeliest } => {
                    self.doubt(sequence, journals);
                    likeliest
                }
            };
            let Some(batch) = batch else { return Ok(false) };
            self.execute(&batch, keys)?;
            if let Some(certificate) = votes.certificates(sequence).find(|it| it.is_signed(keys)) {
                self.prove(certificate);
            }
        }
    }

    fn execute(&mut self, batch: &Batch, keys: &impl Signatures) -> Result<(), RecoveryFailed> {
        self.execution.admits(batch);
        self.check_version()?;
        let fresh = self.execution.execute(batch, None, &self.configuration, keys);
        let operation = |one: &NewlyExecuted| {
            let request = &batch.requests[one.request].body;
            let (_, bytes) = request.iter().find(|(timestamp, _)| *timestamp == one.timestamp)?;
            let context = self.execution.stage().context(one.client);
            (!request.reconfigure).then(|| Operation { context, bytes: bytes.clone() })
        };
        let operations = fresh.iter().filter_map(operation);
        match &mut self.found.unproven {
            Some(unproven) => unproven.operations.extend(operations),
            None => {
                self.found.operations.extend(operations);
                self.take_state();
            }
        }
        Ok(())
    }
}
