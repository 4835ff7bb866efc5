//! A machine in replicated pages. All numbers are big-endian, and all constants are rules of consensus.
//!
//! ```text
//! head      digest [32] · changes u64 · bytes of the snapshot u64 · bytes of the commands u64 · those at the last failed snapshot u64
//! panics    (digest of the command [32] · agreed time u64)*
//! snapshot  the struct in CBOR; empty for its default
//! commands  (client u32 · time u64 · batch u64 · digest of the reply u64 · length u64 · the command in CBOR)*
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};

use super::MachineError;
use crate::{
    group::{ClientId, Sequence},
    service::{Context, PAGE_BYTES_MAX, State},
};

const HEAD: u64 = 0;
const PANICS: u64 = 1;
const SNAPSHOT: Region = Region { first: 2, page_bytes: PAGE_BYTES_MAX };
/// Each command copies the last page, so these are small.
const COMMANDS: Region = Region { first: 1 << 19, page_bytes: 2 << 10 };

/// Fewer bytes of commands are not worth a snapshot.
const COMMAND_BYTES_MIN: u64 = 4 << 10;
/// How long a command that has panicked is refused, and for how many of them that holds.
const REFUSAL_NS: u64 = 60_000_000_000;
const PANICS_MAX: usize = 1024;

/// Bytes in successive pages.
#[derive(Clone, Copy)]
struct Region {
    first: u64,
    page_bytes: usize,
}

impl Region {
    fn pages(self, length: u64) -> std::ops::Range<u64> {
        self.first..self.first + length.div_ceil(self.page_bytes as u64)
    }

    fn read(self, state: &State, length: u64) -> Result<Vec<u8>, MachineError> {
        let pages = self.pages(length).map(|page| state.page(page)).take_while(|page| !page.is_empty());
        Some(pages.collect::<Vec<_>>().concat())
            .filter(|bytes| bytes.len() as u64 == length)
            .ok_or_else(foreign)
    }

    fn append(self, state: &mut State, length: &mut u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let page = self.first + *length / self.page_bytes as u64;
            let (part, rest) = bytes.split_at(bytes.len().min(self.page_bytes - state.page(page).len()));
            state.write(page, &[state.page(page), part].concat());
            *length += part.len() as u64;
            bytes = rest;
        }
    }

    fn clear(self, state: &mut State, length: &mut u64) {
        self.pages(std::mem::take(length)).for_each(|page| state.write(page, &[]));
    }
}

/// Identifies the value of a machine: pages with equal heads hold equal structs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// The digest of the snapshot, chained with each command since.
    digest: [u8; 32],
    /// The number of all commands and snapshots so far.
    pub(super) changes: u64,
    snapshot_bytes: u64,
    command_bytes: u64,
    /// Their size when a snapshot has last failed. The next attempt waits for twice as many.
    failed_at_bytes: u64,
}

impl Head {
    pub(super) fn of(state: &State) -> Self {
        let Some((digest, mut rest)) = state.page(HEAD).split_first_chunk() else { return Self::default() };
        let mut number = || rest.try_get_u64().unwrap_or(0);
        Self {
            digest: *digest,
            changes: number(),
            snapshot_bytes: number(),
            command_bytes: number(),
            failed_at_bytes: number(),
        }
    }

    fn advance(&mut self, state: &mut State, digest: blake3::Hash) {
        self.digest = digest.into();
        self.changes += 1;
        let numbers = [self.changes, self.snapshot_bytes, self.command_bytes, self.failed_at_bytes]
            .map(u64::to_be_bytes);
        state.write(HEAD, &[&self.digest, numbers.as_flattened()].concat());
    }

    pub(super) fn is_snapshot_due(&self) -> bool {
        self.command_bytes >= self.snapshot_bytes.max(COMMAND_BYTES_MIN).max(2 * self.failed_at_bytes)
    }

    pub(super) fn postpone_snapshot(&mut self) {
        self.failed_at_bytes = self.command_bytes;
    }

    pub(super) fn write_snapshot(&mut self, state: &mut State, snapshot: &[u8]) {
        assert!(SNAPSHOT.pages(snapshot.len() as u64).end <= COMMANDS.first, "a snapshot is below 32 GiB");
        self.failed_at_bytes = 0;
        COMMANDS.clear(state, &mut self.command_bytes);
        SNAPSHOT.clear(state, &mut self.snapshot_bytes);
        SNAPSHOT.append(state, &mut self.snapshot_bytes, snapshot);
        self.advance(state, blake3::hash(snapshot));
    }

    pub(super) fn write_command(
        &mut self,
        state: &mut State,
        context: &Context,
        command: &[u8],
        result: &[u8],
    ) {
        let mut record = Vec::with_capacity(36 + command.len());
        record.put_u32(context.client.0);
        record.put_u64(context.time);
        record.put_u64(context.sequence.0);
        record.put_u64(short_digest(result));
        record.put_u64(command.len() as u64);
        record.put_slice(command);
        COMMANDS.append(state, &mut self.command_bytes, &record);
        self.advance(state, blake3::keyed_hash(&self.digest, &record));
    }

    pub(super) fn snapshot(&self, state: &State) -> Result<Vec<u8>, MachineError> {
        SNAPSHOT.read(state, self.snapshot_bytes)
    }

    /// The commands since the snapshot, with the digests of their replies. Each version begins with a snapshot, so all have the same one.
    pub(super) fn commands(
        &self,
        state: &State,
        version: u32,
    ) -> Result<impl Iterator<Item = Result<(Context, Bytes, u64), MachineError>>, MachineError> {
        let mut rest = Bytes::from(COMMANDS.read(state, self.command_bytes)?);
        Ok(std::iter::from_fn(move || {
            (!rest.is_empty()).then(|| take_command(&mut rest, version).ok_or_else(foreign))
        }))
    }
}

fn take_command(rest: &mut Bytes, version: u32) -> Option<(Context, Bytes, u64)> {
    let client = ClientId(rest.try_get_u32().ok()?);
    let [time, sequence, reply, length] = [(); 4].map(|()| rest.try_get_u64().ok());
    let length = usize::try_from(length?).ok().filter(|length| *length <= rest.len())?;
    Some((
        Context { client, time: time?, sequence: Sequence(sequence?), version },
        rest.split_to(length),
        reply?,
    ))
}

fn foreign() -> MachineError {
    MachineError("the state is not that of a typed machine".into())
}

pub(super) fn short_digest(result: &[u8]) -> u64 {
    (&blake3::hash(result).as_bytes()[..]).get_u64()
}

/// The records of the commands that are still refused, oldest first.
fn recent_panics(state: &State, now: u64) -> &[[u8; 40]] {
    let (all, _) = state.page(PANICS).as_chunks();
    &all[all.partition_point(|record| now.saturating_sub((&record[32..]).get_u64()) >= REFUSAL_NS)..]
}

/// It covers the client, so that one can't block the commands of another.
fn panic_digest(context: &Context, command: &[u8]) -> [u8; 32] {
    blake3::Hasher::new()
        .update([context.version, context.client.0].map(u32::to_be_bytes).as_flattened())
        .update(command)
        .finalize()
        .into()
}

pub(super) fn has_panicked(state: &State, context: &Context, command: &[u8]) -> bool {
    let digest = std::cell::LazyCell::new(|| panic_digest(context, command));
    recent_panics(state, context.time).iter().any(|record| record.starts_with(&*digest))
}

pub(super) fn note_panic(state: &mut State, context: &Context, command: &[u8]) {
    let recent = recent_panics(state, context.time);
    let kept = recent[recent.len().saturating_sub(PANICS_MAX - 1)..].as_flattened();
    state.write(PANICS, &[kept, &panic_digest(context, command), &context.time.to_be_bytes()].concat());
}
