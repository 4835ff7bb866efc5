mod pages;

use std::{
    collections::VecDeque,
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use thiserror::Error;

pub(crate) use self::pages::open_stopped;
pub use self::pages::{Opened, PageFolder, cached_state};
use super::{
    Damage, FORMAT, FORMAT_WITH_STORE, JournalPosition, MAGIC, Owner, Record, Segment, encode_header_in,
    encode_record, recover,
};
use crate::group::{Configuration, ReplicaId};

/// A segment is closed when it reaches this size in bytes.
const SEGMENT_BYTES: u64 = 1 << 23;
/// One of this size is closed before a copy, so that it can be deleted afterwards although the replica may be idle then.
const SUPERSEDED_BYTES: u64 = 1 << 19;
/// The last segment is filled with zeros up to a multiple of this many bytes. If a file does not grow, a sync
/// need not write its inode, which halves the work. Recovery treats the zeros as a torn tail. Reserving space
/// without writing zeros would not help, because its first use also changes the inode.
const ZEROS_BYTES: u64 = 1 << 18;
const EXTENSION: &str = "journal";
/// The width of the numbers in the names of files.
const POSITION_DIGITS: usize = 20;
/// An empty file with this extension has the name of the newest segment, whose loss would otherwise leave a valid journal.
/// It is created after its segment, so it may name an earlier one. A journal may lack it until its second segment begins.
const NEWEST: &str = "newest";
/// Capacity of the buffer that is kept between commits.
const PENDING_BYTES_KEPT: usize = 1 << 20;
/// How long to wait for the replica that uses the journal. It may be ending, because its handle was dropped.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// When a record counts as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncPolicy {
    /// When it is on the disk (`fdatasync`), so that it survives a crash of the machine. The default.
    #[default]
    Data,
    /// When the operating system has it, so that it survives only a crash of the process. A machine that
    /// crashes and restarts then counts as a faulty replica.
    Process,
}

/// The settings of a replica's journal.
#[derive(Clone, Debug)]
pub struct JournalSetup {
    /// The directory of the segments and the pages. It is locked while a replica runs with it, so that no other one does. NFS
    /// cannot lock a directory: there, take care of this yourself.
    pub path: PathBuf,
    /// When a record counts as durable.
    pub sync: SyncPolicy,
    /// Whether to create a missing journal. Set this only for the very first start of a replica. Later, a
    /// missing journal means that its promises are lost, and the replica must not vote again.
    /// [`create_journal`] is safer, because it cannot be left on.
    pub create: bool,
}

impl JournalSetup {
    /// Uses a journal that [`create_journal`] created, and syncs it to the disk.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), sync: SyncPolicy::default(), create: false }
    }
}

/// Creates the empty journal of a new replica. Call it once, when you install the replica: later, a missing journal means
/// that its promises are lost, and the replica refuses to start. `configuration` is the one in which the replica
/// became a member.
///
/// # Errors
/// When a journal exists, or the disk fails.
pub fn create_journal(
    path: &Path,
    configuration: &Configuration,
    replica: ReplicaId,
) -> Result<(), JournalFailed> {
    let check = || match &segments(path)?[..] {
        [] => Ok(()),
        _ => Err(JournalFailed::Exists { path: path.to_owned() }),
    };
    check()?; // a replica that runs with it has the lock
    create_directory(path)?;
    let folder = Folder::lock(path)?;
    check()?;
    let owner = Owner { group: configuration.group, configuration: configuration.digest(), replica };
    folder.begin_segment(FORMAT, &owner, JournalPosition(1)).map(drop)
}

/// Why a journal can't be used.
#[derive(Debug, Error)]
pub enum JournalFailed {
    /// The journal or its newest segment is missing.
    #[error(
        "no journal in {path}; put it back, or if it was lost, replace this replica instead of restarting it"
    )]
    Missing {
        /// The directory or the segment.
        path: PathBuf,
    },
    /// The journal exists already.
    #[error("{path} already contains a journal; start the replica with it")]
    Exists {
        /// The directory.
        path: PathBuf,
    },
    /// A segment is damaged.
    #[error("{path}: {source}")]
    Damaged {
        /// The segment.
        path: PathBuf,
        /// The damage.
        source: Damage,
    },
    /// A segment is missing between two others.
    #[error("{path}: the first record is {found}, expected {expected}", found = found.0, expected = expected.0)]
    Gap {
        /// The segment after the gap.
        path: PathBuf,
        /// The position of its first record.
        found: JournalPosition,
        /// The expected position.
        expected: JournalPosition,
    },
    /// Reading or writing failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// A journal in a directory of segments, with one writer.
///
/// [`append`](Journal::append) only buffers records; [`commit`](Journal::commit) writes and syncs all of them
/// at once. After an error, write nothing more, because the content of the disk is unknown.
#[derive(Debug)]
pub struct Journal {
    folder: Folder,
    owner: Owner,
    sync: SyncPolicy,
    /// Whether the pages of its next copies are in a page store.
    has_store: bool,
    /// The format that the records need, including those since the last commit.
    format: u8,
    /// Closed segments with their first positions, oldest first.
    closed: VecDeque<(JournalPosition, PathBuf)>,
    current: Current,
    /// Records since the last commit.
    pending: Vec<u8>,
    next: JournalPosition,
    durable: JournalPosition,
    bytes: u64,
    cut: u64,
    /// Whether the bytes that a crash may have left after the last record are still there.
    has_tail: bool,
    /// Whether the next commit has the beginning of a copy.
    begins_copy: bool,
}

/// The directory of a journal. Its lock ends with this value, and with the process, however that ends.
#[derive(Debug)]
struct Folder {
    path: PathBuf,
    file: File,
    /// The time of its last change when a segment was last looked for.
    changed: Option<SystemTime>,
}

#[derive(Debug)]
struct Current {
    format: u8,
    first: JournalPosition,
    path: PathBuf,
    /// The open file, positioned at the next record.
    file: File,
    /// The size of its header and records in bytes.
    bytes: u64,
    /// The size of the file in bytes, including the zeros after the records.
    length: u64,
}

impl Journal {
    /// Opens and reads the journal, without changing it. The first commit removes a torn tail.
    ///
    /// Returns the journal, the position of the first record, and all records.
    ///
    /// # Errors
    /// When it is missing, damaged, in use, belongs to another replica, or needs [`Journal::open_with_pages`].
    pub fn open(
        setup: &JournalSetup,
        owner: Owner,
    ) -> Result<(Self, JournalPosition, Vec<Record>), JournalFailed> {
        let (journal, first, records) = Self::read(setup, owner, false)?;
        if journal.format == FORMAT_WITH_STORE {
            let apart =
                "the state of this journal is in a page store; open it with `Journal::open_with_pages`";
            return Err(io_at(&setup.path)(io::Error::new(io::ErrorKind::Unsupported, apart)));
        }
        Ok((journal, first, records))
    }

    /// Opens the journal. With a page store, its records are returned without their pages.
    fn read(
        setup: &JournalSetup,
        owner: Owner,
        has_store: bool,
    ) -> Result<(Self, JournalPosition, Vec<Record>), JournalFailed> {
        let path = &setup.path;
        let missing = || JournalFailed::Missing { path: path.clone() };
        if setup.create {
            create_directory(path)?;
        } else if !path.exists() {
            return Err(missing());
        }
        let folder = Folder::lock(path)?;
        let mut paths = segments(path)?;
        if let Some(newest) = files(path, NEWEST)?.pop().map(|marker| marker.with_extension(EXTENSION))
            && paths.last().is_some_and(|last| *last < newest)
        {
            return Err(JournalFailed::Missing { path: newest });
        }
        if paths.is_empty() {
            if !setup.create {
                return Err(missing());
            }
            paths.push(folder.begin_segment(FORMAT, &owner, JournalPosition(1))?);
        }
        let mut records = Vec::new();
        let mut closed = VecDeque::new();
        let (mut start, mut end, mut total, mut cut) = (None, None, 0, 0);
        let (last, mut format) = (paths.len() - 1, FORMAT);
        for (index, path) in paths.into_iter().enumerate() {
            let (bytes, segment) = read_segment(&path, &owner, index == last)?;
            format = bytes[MAGIC.len()];
            let (found, expected) = (segment.first, end.unwrap_or(segment.first));
            if found != expected {
                return Err(JournalFailed::Gap { path, found, expected });
            }
            start.get_or_insert(found);
            end = Some(segment.end());
            total += segment.valid_bytes as u64;
            let torn = &bytes[segment.valid_bytes..];
            cut = torn.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
            closed.push_back((found, path, segment.valid_bytes as u64));
            records.extend(segment.records.into_iter().map(|record| match record {
                Record::SnapshotPages { .. } if has_store => Record::SnapshotPages { pages: Vec::new() },
                record => record,
            }));
        }
        // After older records were deleted, a journal always begins with a copy of the state.
        if let (Some(found), true, Some((_, path, _))) = (start, records.is_empty(), closed.front())
            && found > JournalPosition(1)
        {
            let (path, expected) = (path.clone(), JournalPosition(1));
            return Err(JournalFailed::Gap { path, found, expected });
        }
        let (first, path, valid) = closed.pop_back().expect("there is a segment");
        let file = open_at(&path, valid)?;
        file.sync_all().map_err(io_at(&path))?;
        let next = end.expect("there is a segment");
        let journal = Self {
            folder,
            owner,
            sync: setup.sync,
            has_store,
            format,
            closed: closed.into_iter().map(|(first, path, _)| (first, path)).collect(),
            current: Current { format, first, path, file, bytes: valid, length: valid },
            pending: Vec::new(),
            next,
            durable: JournalPosition(next.0 - 1),
            bytes: total,
            cut,
            has_tail: true,
            begins_copy: false,
        };
        Ok((journal, start.expect("there is a segment"), records))
    }

    /// Collects a record for the next commit.
    ///
    /// # Panics
    /// When `position` is not the next one.
    pub fn append(&mut self, position: JournalPosition, record: &Record) {
        assert_eq!(position, self.next, "records are appended in order");
        let durable = match self.sync {
            SyncPolicy::Data => self.durable,
            // Everything that was written before counts as durable.
            SyncPolicy::Process => JournalPosition(position.0 - 1),
        };
        if self.has_store && matches!(record, Record::SnapshotBegin { .. }) {
            (self.format, self.begins_copy) = (FORMAT_WITH_STORE, true);
        }
        encode_record(&mut self.pending, position, durable, record);
        self.next = position.next();
    }

    /// Writes and syncs all appended records; returns the last durable position.
    ///
    /// # Errors
    /// When writing fails, or the journal was deleted.
    pub fn commit(&mut self) -> Result<JournalPosition, JournalFailed> {
        if std::mem::take(&mut self.has_tail) {
            let Current { file, path, bytes, .. } = &self.current;
            file.set_len(*bytes).and_then(|()| file.sync_all()).map_err(io_at(path))?;
            if !self.closed.is_empty() {
                self.folder.mark_newest(path)?; // the marker may be missing, or name an earlier segment
            }
        }
        let is_superseded = std::mem::take(&mut self.begins_copy) && self.current.bytes >= SUPERSEDED_BYTES;
        if self.current.format != self.format || is_superseded {
            self.rotate()?;
        }
        if !self.pending.is_empty() {
            let Current { file, path, bytes, length, .. } = &mut self.current;
            let added = self.pending.len() as u64;
            *bytes += added;
            self.bytes += added;
            // Without syncs, zeros have no advantage.
            let zeros = match self.sync {
                SyncPolicy::Data if *bytes > *length => bytes.next_multiple_of(ZEROS_BYTES) - *bytes,
                SyncPolicy::Data | SyncPolicy::Process => 0,
            };
            let zeros_added = usize::try_from(zeros).expect("below ZEROS_BYTES");
            self.pending.resize(self.pending.len() + zeros_added, 0);
            file.write_all(&self.pending).map_err(io_at(path))?;
            if zeros > 0 {
                file.seek(SeekFrom::Start(*bytes)).map_err(io_at(path))?;
            }
            *length = (*length).max(*bytes + zeros);
            if self.sync == SyncPolicy::Data {
                file.sync_data().map_err(io_at(path))?;
            }
            self.folder.expect(path)?;
            self.pending.clear();
            self.pending.shrink_to(PENDING_BYTES_KEPT);
        }
        self.durable = JournalPosition(self.next.0 - 1);
        if self.current.bytes >= SEGMENT_BYTES {
            self.rotate()?;
        }
        Ok(self.durable)
    }

    /// Commits when as many bytes wait as a segment has, so that writing a large state needs little memory.
    #[cfg(feature = "runtime")]
    pub(crate) fn commit_if_long(&mut self) -> Result<(), JournalFailed> {
        if self.pending.len() as u64 >= SEGMENT_BYTES { self.commit().map(drop) } else { Ok(()) }
    }

    /// Deletes whole segments below `before`.
    ///
    /// # Errors
    /// When writing fails.
    pub fn truncate(&mut self, before: JournalPosition) -> Result<(), JournalFailed> {
        while let Some((_, path)) = self.closed.front() {
            // The end of a segment is the beginning of the next one.
            let end = self.closed.get(1).map_or(self.current.first, |(first, _)| *first);
            if end > before {
                break;
            }
            let length = fs::metadata(path).map_err(io_at(path))?.len();
            // Each deletion is synced before the next one. If a crash undid an earlier deletion but not a
            // later one, the journal would have a gap.
            fs::remove_file(path).and_then(|()| self.folder.file.sync_all()).map_err(io_at(path))?;
            self.bytes = self.bytes.saturating_sub(length);
            self.closed.pop_front();
        }
        Ok(())
    }

    /// The size of the incomplete records that were at the end when the journal was opened. A crash
    /// leaves some of them, which are not promises. Larger numbers mean that something else has changed the
    /// file.
    pub fn cut_bytes(&self) -> u64 {
        self.cut
    }

    /// The size on the disk in bytes, without the zeros that are written ahead.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The position of the next record.
    pub fn next(&self) -> JournalPosition {
        self.next
    }

    /// Begins a segment after the last commit.
    fn rotate(&mut self) -> Result<(), JournalFailed> {
        // With either policy, a closed segment counts as completely durable, so it is synced and its zeros
        // are removed.
        let Current { file, path, bytes, .. } = &self.current;
        file.set_len(*bytes).and_then(|()| file.sync_all()).map_err(io_at(path))?;
        let (format, first) = (self.format, self.durable.next());
        let path = self.folder.begin_segment(format, &self.owner, first)?;
        self.folder.mark_newest(&path)?;
        let bytes = fs::metadata(&path).map_err(io_at(&path))?.len();
        let file = open_at(&path, bytes)?;
        let fresh = Current { format, first, path, file, bytes, length: bytes };
        let old = std::mem::replace(&mut self.current, fresh);
        // A segment without records has the same name, so it was replaced.
        if old.first != first {
            self.closed.push_back((old.first, old.path));
            self.bytes += bytes;
        }
        Ok(())
    }
}

/// Creates a directory and its parents, and syncs them.
fn create_directory(directory: &Path) -> Result<(), JournalFailed> {
    let missing: Vec<_> = directory.ancestors().take_while(|above| !above.exists()).collect();
    fs::create_dir_all(directory).map_err(io_at(directory))?;
    for above in missing.iter().filter_map(|made| made.parent()) {
        // The parent of a relative path's first component is the current directory.
        let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
        File::open(above).and_then(|above| above.sync_all()).map_err(io_at(above))?;
    }
    Ok(())
}

impl Folder {
    /// Fails if a segment was deleted. It could still be written and synced, but no restart would find its records.
    ///
    /// The segment is only looked at if the folder has changed: Linux gives a file a finer timestamp after each `stat`, which
    /// makes the next sync slower.
    fn expect(&mut self, segment: &Path) -> Result<(), JournalFailed> {
        let changed = self.file.metadata().and_then(|about| about.modified()).ok();
        if (changed.is_none() || changed != self.changed) && !fs::exists(segment).map_err(io_at(segment))? {
            return Err(JournalFailed::Missing { path: self.path.clone() });
        }
        self.changed = changed;
        Ok(())
    }

    fn lock(path: &Path) -> Result<Self, JournalFailed> {
        let file = File::open(path).map_err(io_at(path))?;
        let began = Instant::now();
        while let Err(TryLockError::WouldBlock) = file.try_lock() {
            if began.elapsed() > LOCK_TIMEOUT {
                let used = io::Error::new(io::ErrorKind::ResourceBusy, "a running replica uses this journal");
                return Err(io_at(path)(used));
            }
            thread::sleep(LOCK_TIMEOUT / 200);
        }
        Ok(Self { path: path.to_owned(), file, changed: None })
    }

    fn mark_newest(&self, segment: &Path) -> Result<(), JournalFailed> {
        let marker = segment.with_extension(NEWEST);
        let marked = match files(&self.path, NEWEST)?.pop() {
            Some(former) => fs::rename(former, &marker),
            None => fs::write(&marker, []),
        };
        marked.and_then(|()| self.file.sync_all()).map_err(io_at(&marker))
    }

    /// Creates a segment with its header atomically.
    fn begin_segment(
        &self,
        format: u8,
        owner: &Owner,
        first: JournalPosition,
    ) -> Result<PathBuf, JournalFailed> {
        let path = self.path.join(format!("{:020}.{EXTENSION}", first.0));
        let unfinished = path.with_extension("new");
        let mut file = File::create(&unfinished).map_err(io_at(&unfinished))?;
        file.write_all(&encode_header_in(format, owner, first))
            .and_then(|()| file.sync_all())
            .and_then(|()| fs::rename(&unfinished, &path))
            // The directory entry has to be durable, too.
            .and_then(|()| self.file.sync_all())
            .map_err(io_at(&path))?;
        Ok(path)
    }
}

/// The bytes of a segment, and their meaning.
fn read_segment(path: &Path, owner: &Owner, last: bool) -> Result<(Bytes, Segment), JournalFailed> {
    let bytes = Bytes::from(fs::read(path).map_err(io_at(path))?);
    let segment = recover(&bytes, owner, last);
    Ok((bytes, segment.map_err(|source| JournalFailed::Damaged { path: path.to_owned(), source })?))
}

/// Opens a segment for appending.
fn open_at(path: &Path, end: u64) -> Result<File, JournalFailed> {
    let mut file = OpenOptions::new().write(true).open(path).map_err(io_at(path))?;
    file.seek(SeekFrom::Start(end)).map_err(io_at(path))?;
    Ok(file)
}

/// The segments of a directory by their first positions; empty if there is no directory.
fn segments(directory: &Path) -> Result<Vec<PathBuf>, JournalFailed> {
    files(directory, EXTENSION)
}

/// The files of a directory that have an extension and are named after positions, by their names. Other programs add files with
/// the same extensions, such as `._00000000000000000001.journal` on a Mac, or `… copy.journal`.
fn files(directory: &Path, wanted: &str) -> Result<Vec<PathBuf>, JournalFailed> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(io_at(directory)(error)),
    };
    let mut paths = Vec::new();
    for entry in entries {
        let path = entry.map_err(io_at(directory))?.path();
        let is_position = |number: &str| {
            number.len() == POSITION_DIGITS && number.bytes().all(|digit| digit.is_ascii_digit())
        };
        let is_ours = path
            .file_stem()
            .and_then(|stem| stem.to_str())
            .is_some_and(|stem| stem.split('-').all(is_position));
        if is_ours && path.extension().is_some_and(|extension| extension == wanted) {
            paths.push(path);
        }
    }
    paths.sort(); // the names are positions with a fixed width
    Ok(paths)
}

fn io_at(path: &Path) -> impl FnOnce(io::Error) -> JournalFailed + use<> {
    let path = path.to_owned();
    move |source| JournalFailed::Io { path, source }
}

#[cfg(test)]
mod tests {
    use super::{
        super::tests::{OWNER, record},
        *,
    };
    use crate::group::GroupId;

    fn setup(path: &Path, create: bool) -> JournalSetup {
        JournalSetup { path: path.join("journal"), sync: SyncPolicy::Data, create }
    }

    fn append(journal: &mut Journal, count: u64) {
        for _ in 0..count {
            let position = journal.next();
            journal.append(position, &record(position.0));
        }
    }

    #[test]
    fn committed_records_come_back_and_uncommitted_ones_do_not() {
        let directory = tempfile::tempdir().unwrap();
        let (mut journal, first, records) = Journal::open(&setup(directory.path(), true), OWNER).unwrap();
        assert_eq!((first, records), (JournalPosition(1), vec![]));
        append(&mut journal, 3);
        assert_eq!(journal.commit().unwrap(), JournalPosition(3));
        append(&mut journal, 2);
        drop(journal);
        let (mut journal, _, records) = Journal::open(&setup(directory.path(), false), OWNER).unwrap();
        assert_eq!(records, [1, 2, 3].map(record));
        append(&mut journal, 1);
        assert_eq!(journal.commit().unwrap(), JournalPosition(4));
    }

    #[test]
    fn a_journal_waits_for_its_former_replica_to_end() {
        let directory = tempfile::tempdir().unwrap();
        let setup = setup(directory.path(), true);
        let (former, ..) = Journal::open(&setup, OWNER).unwrap();
        let next = thread::spawn(move || Journal::open(&setup, OWNER).map(|(journal, ..)| journal.next()));
        drop(former);
        assert_eq!(next.join().unwrap().unwrap(), JournalPosition(1));
    }

    #[test]
    fn lost_journal_is_not_taken_for_an_empty_one() {
        let directory = tempfile::tempdir().unwrap();
        let missing = Journal::open(&setup(directory.path(), false), OWNER);
        assert!(matches!(missing, Err(JournalFailed::Missing { .. })));
    }

    #[test]
    fn nothing_is_durable_in_a_deleted_journal() {
        let directory = tempfile::tempdir().unwrap();
        let setup = setup(directory.path(), true);
        let (mut journal, ..) = Journal::open(&setup, OWNER).unwrap();
        append(&mut journal, 1);
        // A clock with coarse ticks could give the deletion the time of the creation.
        journal.folder.file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        journal.commit().unwrap();
        fs::remove_dir_all(&setup.path).unwrap();
        append(&mut journal, 1);
        assert!(matches!(journal.commit(), Err(JournalFailed::Missing { .. })));
    }

    #[test]
    fn journal_goes_on_after_a_torn_tail() {
        let directory = tempfile::tempdir().unwrap();
        let setup = setup(directory.path(), true);
        let (mut journal, ..) = Journal::open(&setup, OWNER).unwrap();
        append(&mut journal, 3);
        journal.commit().unwrap();
        let (path, length) = (journal.current.path.clone(), journal.current.bytes);
        drop(journal);
        OpenOptions::new().write(true).open(&path).unwrap().set_len(length - 5).unwrap();
        let (mut journal, _, records) = Journal::open(&setup, OWNER).unwrap();
        assert_eq!(records, [1, 2].map(record));
        assert_eq!(journal.cut_bytes(), length - 5 - journal.bytes());
        append(&mut journal, 2);
        journal.commit().unwrap();
        drop(journal);
        let (_, _, records) = Journal::open(&setup, OWNER).unwrap();
        assert_eq!(records, [1, 2, 3, 4].map(record));
    }

    #[test]
    fn synced_file_grows_in_steps_and_its_zeros_are_no_records() {
        let directory = tempfile::tempdir().unwrap();
        let setup = setup(directory.path(), true);
        let (mut journal, ..) = Journal::open(&setup, OWNER).unwrap();
        let path = journal.current.path.clone();
        let length = || fs::metadata(&path).unwrap().len();
        append(&mut journal, 3);
        journal.commit().unwrap();
        let mut steps = vec![length()];
        while steps.len() < 3 {
            append(&mut journal, 100);
            journal.commit().unwrap();
            if steps.last() != Some(&length()) {
                steps.push(length());
            }
        }
        assert_eq!(steps, [1, 2, 3].map(|step| step * ZEROS_BYTES));
        let (next, bytes) = (journal.next(), journal.bytes());
        drop(journal);
        let (mut journal, _, records) = Journal::open(&setup, OWNER).unwrap();
        assert_eq!(length(), 3 * ZEROS_BYTES, "opening changes nothing");
        journal.commit().unwrap();
        assert_eq!(records, (1..next.0).map(record).collect::<Vec<_>>());
        assert_eq!((journal.next(), journal.bytes(), length()), (next, bytes, bytes));
    }

    #[test]
    fn a_journal_is_made_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        let configuration = Configuration::new(GroupId([1; 16]), Vec::new(), Vec::new());
        create_journal(&path, &configuration, ReplicaId(2)).unwrap();
        let group = configuration.group;
        let owner = Owner { group, configuration: configuration.digest(), replica: ReplicaId(2) };
        let (_, first, records) = Journal::open(&JournalSetup::new(&path), owner).unwrap();
        assert_eq!((first, records.len()), (JournalPosition(1), 0));
        let again = create_journal(&path, &configuration, ReplicaId(2));
        assert!(matches!(again, Err(JournalFailed::Exists { .. })), "{again:?}");
        let lost = Journal::open(&JournalSetup::new(folder.path().join("lost")), owner);
        assert!(matches!(lost, Err(JournalFailed::Missing { .. })));
    }

    #[test]
    #[ignore = "slow: tests/all slow"]
    fn segments_rotate_and_truncation_drops_whole_ones() {
        for sync in [SyncPolicy::Process, SyncPolicy::Data] {
            rotate_and_truncate(sync);
        }
    }

    /// Journals of earlier versions have no marker.
    #[test]
    fn the_first_commit_marks_the_newest_segment() {
        let directory = tempfile::tempdir().unwrap();
        let setup = setup(directory.path(), true);
        let (mut journal, ..) = Journal::open(&setup, OWNER).unwrap();
        append(&mut journal, 1);
        journal.commit().unwrap();
        journal.rotate().unwrap();
        let newest = journal.current.path.clone();
        drop(journal);
        fs::remove_file(newest.with_extension(NEWEST)).unwrap();
        Journal::open(&setup, OWNER).unwrap().0.commit().unwrap();
        fs::remove_file(&newest).unwrap();
        assert!(
            matches!(Journal::open(&setup, OWNER), Err(JournalFailed::Missing { path }) if path == newest)
        );
    }

    fn rotate_and_truncate(sync: SyncPolicy) {
        let directory = tempfile::tempdir().unwrap();
        let setup = JournalSetup { sync, ..setup(directory.path(), true) };
        let (mut journal, ..) = Journal::open(&setup, OWNER).unwrap();
        while journal.closed.len() < 3 {
            append(&mut journal, 10_000);
            journal.commit().unwrap();
        }
        let second = journal.closed[1].0;
        let bytes = journal.bytes();
        journal.truncate(JournalPosition(second.0 - 1)).unwrap();
        assert_eq!(journal.closed.len(), 3, "the first segment ends at {second:?}");
        journal.truncate(second).unwrap();
        assert_eq!(journal.closed.len(), 2);
        assert!(journal.bytes() < bytes);
        let next = journal.next();
        drop(journal);
        let (journal, first, records) = Journal::open(&setup, OWNER).unwrap();
        assert_eq!(first, second);
        assert_eq!(journal.next(), next);
        assert_eq!(records.len() as u64, next.0 - first.0);
        assert_eq!(records[0], record(first.0));
        // A missing segment in the middle is an error.
        let path = journal.closed[1].1.clone();
        drop(journal);
        fs::remove_file(path).unwrap();
        assert!(matches!(Journal::open(&setup, OWNER), Err(JournalFailed::Gap { .. })));
    }
}
