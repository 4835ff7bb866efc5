//! A replica's log on its disk.
//!
//! A *segment* is a file with successive entries. Between two of them there may be a *hole*, which a state transfer or damage has
//! left, and which the same `insert` fills that appends at the end. Memory holds only the list of the segments.
//!
//! `FIRST.open` may lack its end after a crash, so a start reads it. The journal then has these entries, because the log is synced
//! before each copy of the state. `FIRST-END.log` is synced and never grows, so a start only reads its name. `FIRST-END.wrong` is empty, and says that
//! followers may have read wrong entries at these positions.

pub(super) mod record;
#[cfg(test)]
pub(super) mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    ops::Range,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use tokio::sync::{Notify, watch};

use super::{blocking, folder, locked};
use crate::entry::Entry;

/// A segment is read and sent as a whole. It ends with the entry that reaches this size, or an eighth of the log's.
const SEGMENT_BYTES: u64 = 2 << 20;

#[derive(Debug)]
pub(super) struct Log {
    pub(super) folder: PathBuf,
    bytes_max: u64,
    index: Mutex<Index>,
    /// The next entries that the replica is executing again after its start.
    replayed: Mutex<VecDeque<Entry>>,
    changed: watch::Sender<()>,
    /// Tells that there may be a new hole.
    pub(super) torn: Notify,
}

#[derive(Debug, Default)]
struct Index {
    /// By their first positions. None is empty, and they do not overlap.
    segments: BTreeMap<u64, Segment>,
    bytes: u64,
    /// The number of operations that the replica's state contains.
    end: u64,
    /// The entries before this one are beyond the limit.
    floor: u64,
    /// The other replicas could not fill the holes before this position.
    given_up: u64,
    /// The positions whose entries were discarded as possibly wrong, for each divergence that this replica has ever had.
    discards: Vec<Range<u64>>,
    /// Where the last of them in this process begins. The replica reports it again and again until it is repaired.
    diverged_from: Option<u64>,
    /// The segment that was written last, so that a batch needs no further file descriptor.
    file: Option<(u64, File)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Segment {
    first: u64,
    end: u64,
    bytes: u64,
    is_sealed: bool,
}

/// The segment as a reader has last seen it. If it has only grown, the next read begins at its former end.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor(Option<Segment>);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// At least one entry, and the same as bytes.
    Entries { entries: Vec<Entry>, records: Bytes },
    /// The entries before `end` are missing. `lost_before`: waiting for those before this position is in vain.
    Hole { end: u64, lost_before: u64 },
    /// The replica has not come further than this.
    End(u64),
}

impl Index {
    fn holding(&self, position: u64) -> Option<Segment> {
        self.segments
            .range(..=position)
            .next_back()
            .map(|(_, segment)| *segment)
            .filter(|segment| position < segment.end)
    }

    fn next_held(&self, position: u64) -> Option<u64> {
        self.segments.range(position..).next().map(|(first, _)| *first)
    }

    /// The first position from this one on that it lacks, and that is within the limit.
    fn next_missing(&self, from: u64) -> u64 {
        let mut position = from.max(self.floor);
        while let Some(segment) = self.holding(position) {
            position = segment.end;
        }
        position
    }

    fn put(&mut self, segment: Segment) {
        self.bytes += segment.bytes;
        self.bytes -= self.segments.insert(segment.first, segment).map_or(0, |former| former.bytes);
    }
}

/// Somebody may delete a segment to free the disk.
fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result
        .map(Some)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

impl Log {
    pub(super) fn open(folder: PathBuf, bytes_max: u64) -> io::Result<Self> {
        fs::create_dir_all(&folder)?;
        folder::sync(folder::parent(&folder))?;
        let log = Self {
            folder,
            bytes_max,
            index: Mutex::default(),
            replayed: Mutex::default(),
            changed: watch::Sender::new(()),
            torn: Notify::new(),
        };
        let mut paths =
            fs::read_dir(&log.folder)?.map(|file| Ok(file?.path())).collect::<io::Result<Vec<_>>>()?;
        paths.sort();
        let mut index = Index::default();
        for path in paths {
            let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
            let (first, end) = stem.split_once('-').unwrap_or((stem, stem));
            let (Ok(first), Ok(end)) = (first.parse(), end.parse()) else { continue };
            if path == log.path_of_discard(first..end) {
                index.discards.push(first..end);
            }
            let mut segment =
                Segment { first, end, bytes: fs::metadata(&path)?.len(), is_sealed: end > first };
            if path != log.path(&segment) {
                continue;
            }
            if !segment.is_sealed {
                let mut rest = Bytes::from(fs::read(&path)?);
                segment.end = first + record::take_all(&mut rest, first..u64::MAX).len() as u64;
                segment.bytes -= rest.len() as u64;
                File::options().write(true).open(&path)?.set_len(segment.bytes)?;
            }
            if segment.end > first && index.holding(first).is_none() {
                index.put(segment)
            } else {
                fs::remove_file(path)?
            }
        }
        if index.bytes + 2 * log.segment_bytes() > bytes_max {
            index.floor = index.next_held(0).unwrap_or(0);
        }
        log.prune(&mut index)?;
        Ok(Self { index: Mutex::new(index), ..log })
    }

    fn segment_bytes(&self) -> u64 {
        SEGMENT_BYTES.min(self.bytes_max / 8)
    }

    fn path(&self, Segment { first, end, is_sealed, .. }: &Segment) -> PathBuf {
        self.folder.join(if *is_sealed {
            format!("{first:020}-{end:020}.log")
        } else {
            format!("{first:020}.open")
        })
    }

    fn path_of_discard(&self, Range { start, end }: Range<u64>) -> PathBuf {
        self.folder.join(format!("{start:020}-{end:020}.wrong"))
    }

    fn remove(&self, index: &mut Index, first: u64) -> io::Result<()> {
        let Some(segment) = index.segments.remove(&first) else { return Ok(()) };
        index.bytes -= segment.bytes;
        index.file.take_if(|(open, _)| *open == first);
        unless_missing(fs::remove_file(self.path(&segment))).map(drop)
    }

    fn prune(&self, index: &mut Index) -> io::Result<()> {
        while let Some(oldest) = index.segments.values().next().copied()
            && index.bytes > self.bytes_max
            && index.segments.len() > 1
        {
            index.floor = oldest.end;
            self.remove(index, oldest.first)?;
        }
        Ok(())
    }

    /// Adds the entries that it lacks, without a sync.
    fn insert(&self, entries: &[Entry]) -> io::Result<()> {
        let mut entries = entries.iter().peekable();
        while let Some(position) = entries.peek().map(|entry| entry.position) {
            let index = &mut *locked(&self.index);
            if position < index.floor || index.holding(position).is_some() {
                entries.next();
                continue;
            }
            let before = position.checked_sub(1).and_then(|last| index.holding(last));
            let growing = before.filter(|before| !before.is_sealed && before.bytes < self.segment_bytes());
            let mut segment =
                growing.unwrap_or(Segment { first: position, end: position, bytes: 0, is_sealed: false });
            let next_held = index.next_held(position);
            let mut records = Vec::new();
            while segment.bytes + (records.len() as u64) < self.segment_bytes()
                && let Some(entry) =
                    entries.next_if(|entry| entry.position == segment.end && Some(segment.end) != next_held)
            {
                record::put(&mut records, entry);
                segment.end += 1;
            }
            let mut file = match index.file.take().filter(|(open, _)| *open == segment.first) {
                Some((_, file)) => file,
                None => File::options()
                    .write(true)
                    .create(true)
                    .truncate(growing.is_none())
                    .open(self.path(&segment))?,
            };
            file.seek(SeekFrom::Start(segment.bytes))?;
            file.write_all(&records)?;
            index.file = Some((segment.first, file));
            index.put(Segment { bytes: segment.bytes + records.len() as u64, ..segment });
            self.prune(index)?;
            self.changed.send_replace(());
        }
        Ok(())
    }

    /// The position of the first entry that differs from the log's. `held` keeps the next ones of a segment between calls.
    fn first_difference(&self, entries: &[Entry], held: &mut VecDeque<Entry>) -> io::Result<Option<u64>> {
        for entry in entries {
            if held.front().is_none_or(|next| next.position != entry.position) {
                *held = match self.read(entry.position, Cursor(None))?.0 {
                    Found::Entries { entries, .. } => entries.into(),
                    Found::Hole { .. } => continue,
                    Found::End(_) => break,
                };
            }
            if held.pop_front().as_ref() != Some(entry) {
                return Ok(Some(entry.position));
            }
        }
        Ok(None)
    }

    /// Refuses entries that differ from those in the log. Clients have had these results, and no checkpoint may cover them yet.
    fn compare(&self, entries: &[Entry]) -> io::Result<()> {
        let Some(position) = self.first_difference(entries, &mut locked(&self.replayed))? else {
            return Ok(());
        };
        Err(io::Error::other(format!(
            "entry {position} has another result than when it was first executed; if the behaviour has changed without a new version, \
             start the former build; if the first result was wrong, delete {}, and let this replica's followers begin again at that entry",
            self.folder.display()
        )))
    }

    /// Adds entries that f+1 replicas vouch for, durably. They prevail over this replica's own.
    pub(super) fn adopt(&self, entries: &[Entry]) -> io::Result<()> {
        if let Some(position) = self.first_difference(entries, &mut VecDeque::new())? {
            tracing::warn!(
                position,
                "this replica has computed another result than its group; fetching the log from there on"
            );
            self.discard_from(position)?;
        }
        self.insert(entries)?;
        self.sync()
    }

    /// Where the last `batches` before a position begin, as far as the log has them without a hole.
    pub(super) fn back_from(&self, mut position: u64, batches: u64) -> io::Result<u64> {
        let mut last = None;
        while let Some(segment) =
            position.checked_sub(1).and_then(|before| locked(&self.index).holding(before))
            && let Found::Entries { entries, .. } = self.read(segment.first, Cursor(None))?.0
        {
            for entry in entries.iter().rev().skip_while(move |entry| entry.position >= position) {
                let batch = entry.context.sequence.0;
                if last.get_or_insert(batch).saturating_sub(batch) >= batches {
                    return Ok(position);
                }
                position = entry.position;
            }
        }
        Ok(position)
    }

    /// Adds the entries that the replica has executed, and notes how far its state is.
    pub(super) fn record(&self, entries: &[Entry], end: u64) -> io::Result<()> {
        self.compare(entries)?;
        self.insert(entries)?;
        if std::mem::replace(&mut locked(&self.index).end, end) + entries.len() as u64 != end {
            self.torn.notify_one();
            self.changed.send_replace(());
        }
        Ok(())
    }

    /// Makes all entries durable. Writers do not wait for it.
    pub(super) fn sync(&self) -> io::Result<()> {
        let open: Vec<_> =
            locked(&self.index).segments.values().filter(|segment| !segment.is_sealed).copied().collect();
        for segment in open {
            let is_there = unless_missing(folder::sync(&self.path(&segment)))?.is_some();
            let index = &mut *locked(&self.index);
            if is_there
                && index.holding(segment.first) == Some(segment)
                && index.next_held(segment.end).is_some()
            {
                let sealed = Segment { is_sealed: true, ..segment };
                fs::rename(self.path(&segment), self.path(&sealed))?;
                index.put(sealed);
            }
        }
        folder::sync(&self.folder)
    }

    /// Turns the entries from a position on into a hole.
    pub(super) fn discard_from(&self, position: u64) -> io::Result<()> {
        let mut index = locked(&self.index);
        if index.diverged_from.replace(position) == Some(position) {
            return Ok(());
        }
        let doubted = position..index.next_missing(position);
        File::create(self.path_of_discard(doubted.clone()))?;
        folder::sync(&self.folder)?;
        index.discards.push(doubted);
        let mut kept = Vec::new();
        while let Some(last) = index.segments.values().next_back().copied().filter(|last| last.end > position)
        {
            if last.first < position {
                kept = record::take_all(
                    &mut fs::read(self.path(&last)).unwrap_or_default().into(),
                    last.first..position,
                );
            }
            self.remove(&mut index, last.first)?;
        }
        drop(index);
        self.torn.notify_one();
        self.changed.send_replace(());
        self.insert(&kept)
    }

    pub(super) fn discards(&self) -> Vec<Range<u64>> {
        locked(&self.index).discards.clone()
    }

    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// The first missing entries from a position on that are within the limit.
    pub(super) fn hole(&self, from: u64) -> Option<Range<u64>> {
        let index = locked(&self.index);
        let start = index.next_missing(from);
        Some(start..index.next_held(start).unwrap_or(index.end)).filter(|hole| !hole.is_empty())
    }

    pub(super) fn give_up_before(&self, position: u64) {
        let index = &mut *locked(&self.index);
        index.given_up = index.given_up.max(position);
        self.changed.send_replace(());
    }

    /// Whether it has all entries that it can get.
    pub(super) fn is_whole(&self) -> bool {
        let given_up = locked(&self.index).given_up;
        self.hole(given_up).is_none()
    }

    pub(super) async fn find(self: &Arc<Self>, position: u64, cursor: &mut Cursor) -> io::Result<Found> {
        let log = Arc::clone(self);
        let before = *cursor;
        let found;
        (found, *cursor) = blocking(move || log.read(position, before)).await?;
        Ok(found)
    }

    /// The entries from a position to the end of their segment. A damaged segment becomes a hole.
    pub(super) fn read(&self, position: u64, Cursor(seen): Cursor) -> io::Result<(Found, Cursor)> {
        let index = locked(&self.index);
        let Some(segment) = index.holding(position) else {
            let end = index.next_held(position).unwrap_or(index.end);
            let hole = Found::Hole { end, lost_before: index.floor.max(index.given_up).min(end) };
            return Ok((if position < end { hole } else { Found::End(end) }, Cursor(None)));
        };
        let file = unless_missing(File::open(self.path(&segment)))?;
        drop(index);
        let seen = seen.filter(|seen| seen.first == segment.first && seen.end == position);
        let (first, offset) = seen.map_or((segment.first, 0), |seen| (position, seen.bytes));
        let mut bytes = Vec::new();
        if let Some(mut file) = file {
            file.seek(SeekFrom::Start(offset))?;
            let _ = file.take(segment.bytes.saturating_sub(offset)).read_to_end(&mut bytes); // a bad sector is damage, too
        }
        let mut records = Bytes::from(bytes);
        record::take_all(&mut records, first..position);
        let entries = record::take_all(&mut records.clone(), position..segment.end);
        if position + entries.len() as u64 == segment.end {
            return Ok((Found::Entries { entries, records }, Cursor(Some(segment))));
        }
        if seen.is_none() {
            tracing::warn!(path = %self.path(&segment).display(), "fetching a damaged part of the log again; check this machine's disk");
            self.remove(&mut locked(&self.index), segment.first)?;
            self.torn.notify_one();
        }
        self.read(position, Cursor(None))
    }
}
