//! What a driver of one's own uses: tasks, clocks, and a store for pages.

use super::{GUESTS, Guests, names};
use bytes::Bytes;
use quorate_pbft::{
    Backup, Client, Configuration, Finished, Instant, JournalPosition, Record, RecoveryFailed, Replica,
    ReplicaId, RequestId, Sequence, Settings, State, Task,
    crypto::{Digest, Keychain, Scope},
    journal::{
        Damage, Journal, JournalFailed, JournalSetup, Opened, Owner, PageAction, PageFile, PageFiles,
        PageFolder, PageStore, StateCopy, cached_state, create_journal,
    },
    membership::Chain,
    message::Certificate,
    service::Snapshot,
    sim::{
        Random, Setup,
        files::{Files, FilesError},
    },
};
use std::{collections::BTreeMap, path::Path, time::Duration};

type Own = Replica<Guests>;
type Records = Vec<(JournalPosition, Record)>;

fields! {
    Opened { journal: Journal, first: JournalPosition, records: Vec<Record> }
    Opened { store: PageStore<PageFolder>, copy: StateCopy }
    PageFile { copy: JournalPosition, serial: u64 }
}

signatures! {
    cached_state: fn(&Path, &Configuration, ReplicaId) -> Result<State, JournalFailed>;
    create_journal: fn(&Path, &Configuration, ReplicaId) -> Result<(), JournalFailed>;
    Client::remark: fn(&Client, RequestId) -> Bytes;
    Client::oldest: fn(&Client) -> Option<RequestId>;
    Client::abandon: fn(&mut Client, Instant, RequestId) -> bool;
    Files::fail_after: fn(&Files, u64);
    Files::crash: fn(&Files, &mut Random);
    Files::take_costs: fn(&Files) -> (u64, u64);
    Files::sync: fn(&mut Files) -> Result<(), FilesError>;
    Journal::open_with_pages: fn(&JournalSetup, Owner, Scope) -> Result<Opened, JournalFailed>;
    PageStore::bytes: fn(&PageStore<PageFolder>) -> u64;
    Replica::start: fn(&Chain, ReplicaId, Keychain, Guests, Settings, Records, Option<State>)
        -> Result<Own, RecoveryFailed>;
    Replica::start_with_pages:
        fn(&Chain, ReplicaId, Keychain, Guests, Settings, Records, StateCopy, Option<State>)
        -> Result<Own, RecoveryFailed>;
    Replica::hand_out_tasks: fn(&mut Own);
    Replica::poll_task: fn(&mut Own, Instant) -> Option<Task>;
    Replica::handle_finished: fn(&mut Own, Instant, Finished);
    Replica::committed: fn(&Own) -> Sequence;
    Replica::handle_clock: fn(&mut Own, Instant, u64);
    Replica::time_ahead: fn(&Own, Instant) -> Duration;
    Replica::poll_page_action: fn(&mut Own) -> Option<PageAction>;
    Replica::handle_stored: fn(&mut Own, Instant, JournalPosition);
    Replica::holds_deleted_pages: fn(&Own) -> bool;
    Replica::backup: fn(&Own) -> Option<Backup>;
    Replica::condition: fn(&Own, Instant) -> &'static str;
    Replica::is_learner: fn(&Own) -> bool;
    Replica::version: fn(&Own) -> u32;
    Replica::oldest_version: fn(&Own) -> u32;
    Replica::missing_version: fn(&Own) -> Option<u32>;
    StateCopy::service: fn(&StateCopy) -> &Snapshot;
    Task::is_read: fn(&Task) -> bool;
    Task::sequence: fn(&Task) -> Sequence;
    Task::run: fn(Task, &Guests) -> Finished;
}

/// Files in memory.
struct Memory<'a>(&'a mut BTreeMap<PageFile, Vec<u8>>);

impl PageFiles for Memory<'_> {
    type Error = Damage;

    fn file_bytes(&self) -> u64 {
        1 << 20
    }

    fn list(&mut self) -> Result<Vec<PageFile>, Damage> {
        Ok(self.0.keys().copied().collect())
    }

    fn read(&mut self, file: PageFile, offset: usize, length: usize) -> Result<Vec<u8>, Damage> {
        Ok(self.0[&file].iter().skip(offset).take(length).copied().collect())
    }

    fn create(&mut self, file: PageFile, bytes: Vec<u8>) -> Result<(), Damage> {
        self.0.insert(file, bytes);
        Ok(())
    }

    fn remove(&mut self, file: PageFile) -> Result<(), Damage> {
        self.0.remove(&file);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Damage> {
        Ok(())
    }

    fn damaged(&self, _: PageFile, damage: Damage) -> Damage {
        damage
    }
}

#[test]
fn a_store_gives_back_the_copy_that_the_journal_has_committed() -> Result<(), Damage> {
    let (scope, position) = (Setup::new(1, 1).configuration.scope(), JournalPosition(1));
    let (mut files, mut state) = (BTreeMap::new(), State::default());
    let (mut store, _) = PageStore::open(Memory(&mut files), scope, position, &[])?;
    for (name, position, is_committed) in [(b"ada", position, true), (b"bob", JournalPosition(3), false)] {
        GUESTS.insert(&mut state, name, b"invited");
        let copy = StateCopy::of_service(&mut state, &scope);
        assert_eq!(store.carry_out(PageAction::Store { position, copy })?, Some(position));
        if is_committed {
            store.carry_out(PageAction::Release)?;
        }
    }

    let sequence = Sequence(2);
    let end = Certificate { sequence, state: Digest::ZERO, votes: [].into() };
    let records = [Record::SnapshotBegin { sequence, successions: Vec::new() }, Record::SnapshotEnd(end)];
    let (_, copy) = PageStore::open(Memory(&mut files), scope, position, &records)?;
    assert_eq!(names(&copy.service().clone().into()), "ada");
    Ok(())
}
