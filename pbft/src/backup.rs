//! Backups of a service's state, with a proof that it was the group's state. You can store them, or start a
//! new group from them.
//!
//! ```text
//! backup   "QRTB" · format u8 · configuration u64 · certificate [length u32] · digest of the protocol's pages [32]
//!          · summary [length u32] · branches u8 · branch… · page…
//! branch   level u8 · children u8 · (index u8 · digest [32])…
//! page     index u64 · bytes [length u32]
//! ```
//!
//! All numbers are big-endian. The proof covers the whole state. A backup contains the service's pages. Of
//! the protocol's pages, which have the client table and the history, it contains only their digest and the
//! first one, the [summary](crate::summary), with the branches that lead from the digest to it: a new group
//! has other clients and its own history, but begins with the version of the service and the agreed time.
//!
//! Format 1 has neither summary nor branches. Anyone can turn a later backup into it without a key, so a group never
//! guesses the version of such a state.
//!
//! The pages ascend. Only all of them together prove to be the signed ones, so a reader checks the signatures before the
//! first page, and limits the memory for the pages.

use std::io::{self, BufReader, Read, Write};

use bytes::{Buf as _, BufMut as _, Bytes};
use thiserror::Error;

use crate::crypto::{Digest, Kind, Scope};
use crate::group::Sequence;
use crate::membership::Chain;
use crate::message::{Certificate, Message, state_digest, wire};
use crate::service::{Branch, FAN_OUT, LEVELS, PAGE_BYTES_MAX, Snapshot, State, page_digest};
use crate::summary::Summary;

const MAGIC: &[u8; 4] = b"QRTB";
/// The format that this version writes. It also reads all earlier ones.
const FORMAT: u8 = 2;
/// Backups are written in parts of about this many bytes. Everything before the pages fits into one.
const PART_BYTES: usize = 1 << 20;
/// The most memory for the pages in [`Backup::read_from`].
const READ_BYTES_MAX: u64 = 4 << 30;
/// About the memory that a partition of pages needs besides their bytes.
const PARTITION_BYTES: u64 = 2048;

/// The service's state after a batch, signed by 2f+1 replicas.
#[derive(Clone, Debug)]
pub struct Backup {
    configuration: u64,
    certificate: Certificate,
    /// The digest of the protocol's pages.
    protocol: Digest,
    /// The first of these pages; `None` in format 1.
    summary: Option<ProvenSummary>,
    service: Snapshot,
}

/// The first page of the protocol, and the branches that lead to it.
#[derive(Clone, Debug)]
struct ProvenSummary {
    page: Bytes,
    path: Vec<Branch>,
}

/// Why a backup is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidBackup {
    /// The bytes are malformed or incomplete.
    #[error("backup is damaged or truncated: {field}")]
    Malformed {
        /// Where reading stopped.
        field: &'static str,
    },
    /// The bytes have an unknown format.
    #[error("backup format {0} is unknown; this version reads 1 to {FORMAT}")]
    Format(u8),
    /// The chain does not contain the configuration whose members signed the backup.
    #[error("backup belongs to configuration {0}, which is not in the chain")]
    Configuration(u64),
    /// The backup lacks valid signatures of 2f+1 members.
    #[error("backup contains another state than the group's members signed")]
    Unproven,
}

/// Why a backup can't be read.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupFailed {
    /// The backup is invalid.
    #[error(transparent)]
    Invalid(#[from] InvalidBackup),
    /// The file or stream can't be read.
    #[error("backup can't be read: {0}")]
    Io(#[from] io::Error),
    /// The pages need more memory than the caller allows.
    #[error("backup needs more than {bytes_max} bytes of memory")]
    TooLarge {
        /// The limit.
        bytes_max: u64,
    },
}

impl Backup {
    /// The version that a replica reports as missing if its initial state comes from a backup without a version.
    pub const UNKNOWN_VERSION: u32 = u32::MAX;

    /// `configuration` is the number of the one whose members signed the certificate.
    pub(crate) fn new(
        configuration: u64,
        certificate: Certificate,
        protocol: &Snapshot,
        service: Snapshot,
    ) -> Self {
        let page = protocol.page_bytes(0).expect("the protocol has a first page");
        let summary = Some(ProvenSummary { page, path: protocol.path_to_first() });
        Self { configuration, certificate, protocol: protocol.digest_at(LEVELS, 0), summary, service }
    }

    /// The last batch in the state.
    #[must_use]
    pub fn sequence(&self) -> Sequence {
        self.certificate.sequence
    }

    /// The version of the service that wrote the state ([`Service::versions`](crate::Service::versions));
    /// `None` if the backup was made by a build that did not store it.
    #[must_use]
    pub fn version(&self) -> Option<u32> {
        Some(self.summary()?.version)
    }

    /// The [position](crate::Entry::position) of the first operation that is not in the state; `None` if the backup has no
    /// [version](Self::version).
    #[must_use]
    pub fn position(&self) -> Option<u64> {
        Some(self.summary()?.operations)
    }

    /// The limit that [`read_within`](Self::read_within) needs.
    #[cfg(feature = "node")]
    pub(crate) fn memory_bytes(&self) -> u64 {
        let next_partition =
            |(index, _): &(u64, Bytes)| self.service.next_page((index + 1).next_multiple_of(FAN_OUT as u64));
        self.service.bytes()
            + PARTITION_BYTES
                * std::iter::successors(self.service.next_page(0), next_partition).count() as u64
    }

    fn summary(&self) -> Option<Summary> {
        Summary::from_bytes(&self.summary.as_ref()?.page)
    }

    /// The service's state, with which a new group can begin. It includes the version and the agreed time, so the
    /// service's time never goes back.
    ///
    /// A backup without a [version](Self::version) has neither, and only a build that supports a single version accepts
    /// its state. A faulty replica can leave them out, so do not accept such a backup from a running group.
    #[must_use]
    pub fn into_state(self) -> State {
        self.into_state_of(Self::UNKNOWN_VERSION)
    }

    /// As [`Backup::into_state`], with the version that counts if the backup tells none.
    #[must_use]
    pub fn into_state_of(self, version: u32) -> State {
        let (version, time) = self.summary().map_or((version, 0), |summary| (summary.version, summary.time));
        let mut state = State::from(self.service);
        state.version = Some(version);
        state.time = time;
        state
    }

    /// The stable encoding. [`write_to`](Self::write_to) needs less memory for it.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.write_to(&mut bytes).expect("a vector takes everything");
        bytes.into()
    }

    /// Writes the stable encoding in parts, for example to a file, which needs no buffer.
    ///
    /// # Errors
    /// When writing fails.
    pub fn write_to(&self, mut output: impl Write) -> io::Result<()> {
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("certificates and pages are small");
        let mut out = Vec::new();
        out.put_slice(MAGIC);
        out.put_u8(if self.summary.is_some() { FORMAT } else { 1 });
        out.put_u64(self.configuration);
        let certificate = wire::encode_body(&Message::Stable(self.certificate.clone()));
        out.put_u32(length(&certificate));
        out.put_slice(&certificate);
        out.put_slice(&self.protocol.0);
        if let Some(ProvenSummary { page, path }) = &self.summary {
            out.put_u32(length(page));
            out.put_slice(page);
            let small = |number| u8::try_from(number).expect("there are few levels and children");
            out.put_u8(small(path.len()));
            for branch in path {
                out.put_u8(small(branch.level as usize));
                out.put_u8(small(branch.children.len()));
                branch.children.iter().for_each(|(index, digest)| {
                    out.put_u8(*index);
                    out.put_slice(&digest.0);
                });
            }
        }
        let mut next = 0;
        while let Some((index, page)) = self.service.next_page(next) {
            out.put_u64(index);
            out.put_u32(length(&page));
            out.put_slice(&page);
            next = index + 1;
            if out.len() >= PART_BYTES {
                output.write_all(&out)?;
                out.clear();
            }
        }
        output.write_all(&out)?;
        output.flush()
    }

    /// Reads and verifies the output of [`Backup::to_bytes`]. `chain` has to contain the configuration in
    /// which the backup was made.
    ///
    /// # Errors
    /// When the bytes are malformed, or the members of that configuration did not sign the state.
    pub fn from_bytes(chain: &Chain, bytes: &[u8]) -> Result<Self, InvalidBackup> {
        Self::read_within(chain, bytes, u64::MAX).map_err(|failed| match failed {
            BackupFailed::Invalid(invalid) => invalid,
            BackupFailed::Io(_) | BackupFailed::TooLarge { .. } => unreachable!("the bytes are in memory"),
        })
    }

    /// Reads and verifies the output of [`Backup::write_to`], up to the end of `input`. This needs memory
    /// only for the state itself, and gives up at 4 GiB.
    ///
    /// # Errors
    /// As [`Backup::read_within`].
    pub fn read_from(chain: &Chain, input: impl Read) -> Result<Self, BackupFailed> {
        Self::read_within(chain, input, READ_BYTES_MAX)
    }

    /// As [`Backup::read_from`], with another limit for the memory. The pages are proven only after the last one, so
    /// whoever sends a backup can make its reader use this much.
    ///
    /// # Errors
    /// As [`Backup::from_bytes`], when reading fails, and when the pages need more than `bytes_max`.
    pub fn read_within(chain: &Chain, mut input: impl Read, bytes_max: u64) -> Result<Self, BackupFailed> {
        let malformed = |field| InvalidBackup::Malformed { field };
        let mut part_read = Vec::new();
        input.by_ref().take(PART_BYTES as u64).read_to_end(&mut part_read)?;
        let mut bytes = &part_read[..];
        let magic = bytes.split_off(..MAGIC.len()).filter(|magic| magic == MAGIC);
        magic.ok_or_else(|| malformed("beginning"))?;
        let format = bytes.try_get_u8().map_err(|_| malformed("format"))?;
        if !(1..=FORMAT).contains(&format) {
            return Err(InvalidBackup::Format(format).into());
        }
        let number = bytes.try_get_u64().map_err(|_| malformed("configuration"))?;
        let configuration = chain.get(number).ok_or(InvalidBackup::Configuration(number))?;
        let certificate = Bytes::copy_from_slice(part(&mut bytes).ok_or_else(|| malformed("certificate"))?);
        let Ok(Message::Stable(certificate)) = wire::decode_body(Kind::Stable as u32, certificate) else {
            return Err(malformed("certificate").into());
        };
        let mut protocol = Digest([0; 32]);
        bytes.try_copy_to_slice(&mut protocol.0).map_err(|_| malformed("digest"))?;
        let summary = if format == 1 { None } else { Some(ProvenSummary::read(&mut bytes)) };
        let summary = summary.map(|read| read.ok_or_else(|| malformed("summary"))).transpose()?;
        let scope = configuration.scope();
        let told = summary.as_ref().map(|summary| summary.verify(&scope, protocol));
        if told == Some(None) || !certificate.is_signed(configuration) {
            return Err(InvalidBackup::Unproven.into());
        }
        let mut service = read_pages(BufReader::new(Read::chain(bytes, input)), bytes_max)?;
        let (service, digest) = service.snapshot(&scope);
        let next = told.flatten().and_then(|summary| summary.next(configuration));
        let is_proven = state_digest(&scope, &protocol, &digest, next.as_ref()) == certificate.state;
        let backup = Self { configuration: number, certificate, protocol, summary, service };
        is_proven.then_some(backup).ok_or(InvalidBackup::Unproven.into())
    }
}

/// Reads all pages, as long as they need at most `bytes_max` of memory.
fn read_pages(mut input: impl Read, bytes_max: u64) -> Result<State, BackupFailed> {
    let (mut state, mut last, mut partitions) = (State::default(), None, 0);
    while let Some((index, page)) = read_page(&mut input)? {
        if last >= Some(index) {
            return Err(InvalidBackup::Malformed { field: "page" }.into());
        }
        let partition = |index| index / FAN_OUT as u64;
        partitions += u64::from(last.map(partition) != Some(partition(index)));
        last = Some(index);
        state.write(index, &page);
        if state.bytes() + partitions * PARTITION_BYTES > bytes_max {
            return Err(BackupFailed::TooLarge { bytes_max });
        }
    }
    Ok(state)
}

/// Reads the next page with its index; `None` at the end.
fn read_page(input: &mut impl Read) -> Result<Option<(u64, Vec<u8>)>, BackupFailed> {
    let (mut place, mut page) = (Vec::new(), Vec::new());
    if input.take(12).read_to_end(&mut place)? == 0 {
        return Ok(None);
    }
    let mut place = &place[..];
    let index = place.try_get_u64().ok().filter(|index| *index < State::PAGES_MAX);
    let length =
        place.try_get_u32().ok().filter(|length| (1..=PAGE_BYTES_MAX as u64).contains(&(*length).into()));
    if let (Some(index), Some(length)) = (index, length)
        && input.take(length.into()).read_to_end(&mut page)? == length as usize
    {
        return Ok(Some((index, page)));
    }
    Err(InvalidBackup::Malformed { field: "page" }.into())
}

impl ProvenSummary {
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let page = Bytes::copy_from_slice(part(bytes)?);
        let branch = |bytes: &mut &[u8]| {
            let (level, count) = (bytes.try_get_u8().ok()?, bytes.try_get_u8().ok()?);
            let children = bytes.split_off(..33 * usize::from(count))?.as_chunks::<33>().0;
            let children = children.iter().map(|[index, digest @ ..]| (*index, Digest(*digest)));
            Some(Branch { level: level.into(), children: children.collect() })
        };
        let count = bytes.try_get_u8().ok()?;
        Some(Self { page, path: (0..count).map(|_| branch(bytes)).collect::<Option<_>>()? })
    }

    /// The summary, if it belongs to protocol pages with this digest. Each level has digests of its own, so a
    /// path of first children from the root to a page ends at the first page.
    fn verify(&self, scope: &Scope, protocol: Digest) -> Option<Summary> {
        let first = self.path.iter().try_fold(protocol, |digest, branch| match branch.children[..] {
            [(0, first), ..] if branch.digest(scope) == Some(digest) => Some(first),
            _ => None,
        });
        (first? == page_digest(scope, &self.page)).then(|| Summary::from_bytes(&self.page))?
    }
}

/// Splits off a length-prefixed part.
fn part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
    bytes.split_off(..length)
}
