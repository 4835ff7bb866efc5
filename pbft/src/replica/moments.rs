//! What becomes of each part of a replica when something around it changes.
//!
//! * *A view begins*: this replica enters it, or learns from it because it has already left.
//! * *A configuration begins*: members or clients have other keys, or their number differs, and no vote of the former one counts.
//! * *A state is installed*: one from another replica or from the journal, or the one that a new group
//!   begins with.
//! * *The process restarts*, perhaps with another build: only the journal is left. A copy of the state
//!   replaces the records before it, so it repeats those of the parts with a function in this column.
//!
//! The table at the end has a row for each field of [`Replica`], and the compiler refuses a field without
//! one. Its cells are the functions that a replica calls at that moment:
//!
//! | cell | the part |
//! | --- | --- |
//! | `stays` | does not depend on it |
//! | `forgotten` | begins empty |
//! | `of_members` | forgets what it knows about replaced members, and makes room for further ones |
//! | `given` | comes from whoever starts the process |
//! | `lost` | begins empty; the other replicas and clients repeat what matters |
//! | `kept` | is in the copy of the state, or in the records that it does not replace |

use std::collections::BTreeSet;

use super::execution::Image;
use super::{
    Admission, Allowances, CatchingUp, Checkpoints, Copies, Execution, Log, Marks, Outbox, Replica,
    Retransmission, SuccessionState, Transfer, Views,
};
use crate::crypto::{Keychain, Principal};
use crate::group::{Configuration, Group, ReplicaId, Sequence, View, Voters};
use crate::journal::Record;
use crate::membership::Succession;
use crate::message::Certificate;
use crate::service::Service;

/// A configuration that begins.
pub(super) struct NextConfiguration<'a> {
    pub(super) configuration: &'a Configuration,
    /// Its proof.
    pub(super) succession: &'a Succession,
    /// The indices whose replicas are others than before, or are added or removed.
    pub(super) replaced: Voters,
    pub(super) me: ReplicaId,
}

/// A state that replaces this replica's.
pub(super) struct NextState<'a> {
    pub(super) image: &'a Image,
    pub(super) certificate: &'a Certificate,
    /// Whether it is in the journal.
    pub(super) durable: bool,
    /// The boundary of the configuration, if the state contains one.
    pub(super) end: Option<Sequence>,
}

/// A part that knows something about single members.
pub(super) trait OfMembers {
    /// Another key has taken the place of a member, or the place is new or gone.
    fn forget(&mut self, replaced: ReplicaId);
}

/// Resets a member's entry in a list by index, or adds it. Lists never shrink, so that a replica that was removed
/// still finds its own entry.
pub(super) fn reset<T: Default>(list: &mut Vec<T>, member: ReplicaId) {
    list.resize_with(list.len().max(member.index() + 1), T::default);
    list[member.index()] = T::default();
}

impl OfMembers for Vec<Allowances> {
    fn forget(&mut self, replaced: ReplicaId) {
        reset(self, replaced);
    }
}

impl OfMembers for BTreeSet<(ReplicaId, &'static str)> {
    fn forget(&mut self, replaced: ReplicaId) {
        self.retain(|(culprit, _)| *culprit != replaced);
    }
}

impl NextConfiguration<'_> {
    /// Whether a replica or client has another key than before.
    pub(super) fn replaces(&self, who: Principal) -> bool {
        let order = &self.succession.reconfigure;
        match who {
            Principal::Replica(id) => self.replaced.has(id),
            Principal::Client(id) => order.clients.iter().any(|(client, _)| *client == id),
        }
    }
}

fn stays<T, M>(_: &mut T, _: &M) {}

fn forgotten<T: Default, M>(part: &mut T, _: &M) {
    *part = T::default();
}

fn of_members(part: &mut impl OfMembers, next: &NextConfiguration<'_>) {
    next.replaced.iter().for_each(|id| part.forget(id));
}

fn given<T>(_: &T) -> Option<Record> {
    None
}

fn lost<T>(_: &T) -> Option<Record> {
    None
}

fn kept<T>(_: &T) -> Option<Record> {
    None
}

fn latest(part: &mut View, next: &View) {
    *part = (*part).max(*next);
}

fn next(part: &mut Configuration, next: &NextConfiguration<'_>) {
    part.clone_from(next.configuration);
}

fn members(part: &mut Group, next: &NextConfiguration<'_>) {
    *part = Group::new(next.configuration);
}

fn keys(part: &mut Keychain, next: &NextConfiguration<'_>) {
    part.succeed(next.configuration.scope(), next.configuration.public_keys());
    part.set_voters(next.configuration.n());
}

/// Writes a function for each column.
macro_rules! table {
    ($($part:ident: $view:path, $configuration:path, $state:path, $restart:path;)*) => {
        impl<S: Service> Replica<S> {
            /// A view begins.
            pub(super) fn begin_view(&mut self, view: View) {
                let Self { $($part),* } = self;
                $($view($part, &view);)*
            }

            /// A configuration begins.
            pub(super) fn begin_configuration(&mut self, next: &NextConfiguration<'_>) {
                let Self { $($part),* } = self;
                $($configuration($part, next);)*
            }

            /// A state was installed.
            pub(super) fn begin_state(&mut self, next: &NextState<'_>) {
                let Self { $($part),* } = self;
                $($state($part, next);)*
            }

            /// The records that a copy of the state repeats.
            pub(super) fn recorded(&self) -> Vec<Record> {
                let Self { $($part),* } = self;
                let mut records = Vec::new();
                $(records.extend($restart($part));)*
                records
            }

            /// All parts with their names.
            #[cfg(feature = "sim")]
            pub(super) fn parts(&self) -> Vec<(&'static str, &dyn std::fmt::Debug)>
            where
                S: std::fmt::Debug,
            {
                let Self { $($part),* } = self;
                vec![$((stringify!($part), $part)),*]
            }
        }
    };
}

table! {
    // field        a view begins     a configuration begins      a state is installed  the process restarts
    configuration:  stays,            next,                       stays,                given;
    group:          stays,            members,                    stays,                given;
    succeeding:     stays,            SuccessionState::add,       stays,                kept;
    me:             stays,            stays,                      stays,                given;
    settings:       stays,            stays,                      stays,                given;
    keychain:       stays,            keys,                       stays,                given;
    marks:          stays,            forgotten,                  stays,                Marks::record;
    view:           latest,           forgotten,                  stays,                kept;
    views:          Views::begin,     Views::renew,               stays,                Views::records;
    leaving:        stays,            forgotten,                  stays,                lost;
    pace:           stays,            forgotten,                  stays,                lost;
    clocks:         stays,            of_members,                 stays,                lost;
    distances:      stays,            of_members,                 stays,                lost;
    excuses:        stays,            stays,                      stays,                lost;
    transit:        forgotten,        forgotten,                  stays,                lost;
    repairs:        stays,            of_members,                 stays,                lost;
    arrivals:       stays,            of_members,                 stays,                lost;
    left_out:       forgotten,        forgotten,                  stays,                lost;
    log:            Log::clear_votes, Log::renew,                 Log::follow,          kept;
    voter_views:    stays,            forgotten,                  stays,                lost;
    admission:      stays,            Admission::keep_seals,      stays,                lost;
    vouching:       stays,            forgotten,                  stays,                lost;
    late:           stays,            forgotten,                  stays,                lost;
    gathering:      stays,            forgotten,                  stays,                lost;
    last_proposed:  forgotten,        forgotten,                  stays,                kept;
    execution:      stays,            Execution::replace_clients, stays,                kept;
    backlog:        stays,            forgotten,                  forgotten,            kept;
    reads:          stays,            forgotten,                  forgotten,            lost;
    tickets:        stays,            stays,                      stays,                given;
    checkpoints:    stays,            Checkpoints::forget_votes,  Checkpoints::restart, kept;
    early:          stays,            forgotten,                  stays,                lost;
    copies:         stays,            Copies::stop,               stays,                lost;
    transfer:       stays,            Transfer::renew,            stays,                lost;
    catching_up:    stays,            CatchingUp::stop,           stays,                lost;
    trail:          stays,            forgotten,                  forgotten,            lost;
    health:         stays,            of_members,                 stays,                lost;
    standings:      stays,            of_members,                 stays,                lost;
    rewinds:        stays,            of_members,                 stays,                lost;
    abilities:      forgotten,        forgotten,                  stays,                lost;
    failed_steps:   stays,            stays,                      stays,                kept;
    reads_from:     stays,            stays,                      stays,                kept;
    outbox:         stays,            Outbox::forget_promises,    stays,                lost;
    retransmission: stays,            Retransmission::ask_again,  stays,                lost;
    allowances:     stays,            of_members,                 stays,                lost;
    actions:        stays,            stays,                      stays,                lost;
    now:            stays,            stays,                      stays,                given;
    ignored:        stays,            stays,                      stays,                lost;
    wasted:         stays,            stays,                      stays,                lost;
    accused:        stays,            of_members,                 stays,                lost;
}
