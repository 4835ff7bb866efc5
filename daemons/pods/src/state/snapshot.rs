//! Files with a state, and the orders that stage their content at a group of replicas.
//!
//! A file has JSON Lines, or pages with the signatures of a group ([`backup`]), or the orders themselves. The last form is for a
//! state that was [replayed](super::replay) from journals, which nobody may sign any more:
//!
//! ```text
//! file   "\0\0\0\0QRJ1" · (length u32 · order)… · SHA-256 of all that; the last order is `Adopt`
//! ```

use super::{
    StateModule, adoption,
    books::Books,
    mail::{Mail, Shelved, is_record},
};
use bytes::Bytes;
use quorate_formats::{
    backup,
    encoding::Encoded,
    state::{
        Adoption, Alarm, EXPORT_BEGIN, EXPORT_END, Heritage, Line, MODULE_PART_BYTES_MAX, Order, Origin,
        RULES, STATE_BYTES_MAX, Staged, outbox::Shelf, read_export,
    },
};
use quorate_pbft::State;
use quorate_wasm::{ALARM_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use sha2::{Digest as _, Sha256};
use std::io::{self, BufRead, BufReader, Read, Write};

/// The kind of the error for pages of a group that was still waiting for its state.
pub const NO_STATE: io::ErrorKind = io::ErrorKind::NotFound;

const MAGIC: &[u8] = b"\0\0\0\0QRJ1";
/// The most memory for a saved state. Its pages are not full, and contain answers, too.
const SAVED_BYTES_MAX: u64 = 3 * STATE_BYTES_MAX;
/// A part is sent when it has this many bytes.
const PART_BYTES: usize = 1 << 20;
/// What an entry or an answer adds to a part besides its content.
const FRAME_BYTES: usize = 128;

/// Receives the orders that stage a state. Their number for the upload is 0.
type Stage<'a> = &'a mut dyn FnMut(Order) -> io::Result<()>;

/// Gives such an order the number of its upload.
pub(crate) fn number(part: &mut Order, upload: u64) {
    if let Order::Stage(Staged { upload: number, .. })
    | Order::StageAlarms((number, _))
    | Order::StageMail((number, _)) = part
    {
        *number = upload;
    }
}

/// The id and the shelf of each message that such an order stages.
pub(crate) fn messages(part: &Order) -> impl Iterator<Item = ([u8; 16], Shelf)> {
    let records = if let Order::StageMail((_, records)) = part { &records[..] } else { &[] };
    records.iter().filter_map(|(key, value)| Shelved::of(key, value)).map(|one| (one.message.id, one.shelf))
}

/// The pages of a state outside its group.
pub struct Saved {
    books: Books,
    heritage: Heritage,
    state: State,
}

impl Saved {
    /// Reads a state, and checks the proof that a group held it.
    ///
    /// # Errors
    /// When the file can't be read, is damaged, or has no state that this build knows.
    pub fn read(file: impl Read) -> io::Result<Self> {
        let (state, version) = backup::read_within(file, SAVED_BYTES_MAX)?;
        Self::of(state, version)
    }

    pub(crate) fn of(mut state: State, version: u32) -> io::Result<Self> {
        match version {
            0 => StateModule::migrate(&mut state),
            1..=RULES => {}
            _ => return Err(io::Error::other("a later release has saved this state")),
        }
        let books = Books::of(&state);
        let heritage = adoption::heritage(&books, &state)
            .ok_or_else(|| io::Error::new(NO_STATE, "its group had no state"))?;
        Ok(Self { books, heritage, state })
    }

    /// Which version ran on it, and how far it has come.
    #[must_use]
    pub fn origin(&self) -> Origin {
        self.heritage.origin
    }

    /// All that it says about itself.
    #[must_use]
    pub fn heritage(&self) -> &Heritage {
        &self.heritage
    }

    pub(super) fn stage(&self, to: Stage<'_>) -> io::Result<()> {
        let (Self { books: Books { live, .. }, state, .. }, mut parts) = (self, Parts::new(to));
        live.all_entries(state).try_for_each(|(key, value)| parts.entry(key, value))?;
        live.alarms().from(&Alarm::default(), state).try_for_each(|alarm| parts.alarm(alarm))?;
        for (id, kept) in live.all_kept(state) {
            let bytes = kept.answer.as_ref().map_or(0, Bytes::len);
            parts.part.answers.push((id, kept));
            parts.grown(bytes)?;
        }
        for (key, value) in Mail::live(state).records(state) {
            let bytes = key.len() + value.len();
            parts.mail.push((key, value));
            parts.grown(bytes)?;
        }
        parts.send()
    }

    /// Writes it as orders. Equal states give the same file.
    ///
    /// # Errors
    /// When writing fails.
    pub fn write(&self, file: impl Write) -> io::Result<Written> {
        write_orders(file, |to| self.stage(to).map(|()| self.heritage.clone()))
    }
}

/// A file of orders.
pub struct Written {
    /// What its state says about itself.
    pub heritage: Heritage,
    /// The digest of the whole file.
    pub sha256: [u8; 32],
}

fn write_orders(
    mut file: impl Write,
    content: impl FnOnce(Stage<'_>) -> io::Result<Heritage>,
) -> io::Result<Written> {
    let mut digest = Sha256::new_with_prefix(MAGIC);
    file.write_all(MAGIC)?;
    let mut write = |order: Order| {
        let framed = order.to_bytes().to_bytes();
        digest.update(&framed);
        file.write_all(&framed)
    };
    let heritage = content(&mut write)?;
    write(Order::Adopt(Box::new(Adoption { heritage: Some(heritage.clone()), ..Adoption::default() })))?;
    let end = digest.clone().finalize();
    file.write_all(&end)?;
    file.flush()?;
    Ok(Written { heritage, sha256: digest.chain_update(end).finalize().into() })
}

/// Checks a saved state, and writes it as orders. That leaves out what a restore has staged beside it.
///
/// # Errors
/// As [`inspect`], for JSON Lines, and when writing fails.
pub fn rewrite(file: impl Read, to: impl Write) -> io::Result<Written> {
    write_orders(to, |to| {
        read_within(file, Some(to), 2 * SAVED_BYTES_MAX)?.heritage.ok_or_else(backup::damaged)
    })
}

/// Checks an entry from a file.
///
/// # Errors
/// When a state can't hold it.
pub fn check_entry(key: &[u8], value: &[u8]) -> io::Result<()> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) && value.len() <= VALUE_BYTES_MAX {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "a key has 1 to {KEY_BYTES_MAX} bytes, and a value at most {VALUE_BYTES_MAX}, but this key has {} and its value {}",
        key.len(),
        value.len()
    )))
}

/// Checks an alarm from a file.
///
/// # Errors
/// When a state can't hold it.
pub fn check_alarm(alarm: &Alarm) -> io::Result<()> {
    if (1..=ALARM_BYTES_MAX).contains(&alarm.name.len()) {
        return Ok(());
    }
    Err(io::Error::other(format!("the name of an alarm has 1 to {ALARM_BYTES_MAX} bytes")))
}

/// Checks a whole file, and returns what it says about itself; `None` for JSON Lines.
///
/// # Errors
/// When the file can't be read, is damaged, or has no state that this build knows.
pub fn inspect(file: impl Read) -> io::Result<Option<Heritage>> {
    read(file, None).map(|found| found.heritage)
}

/// Writes the entries and alarms of a saved state as JSON Lines, between the marks of an export.
///
/// # Errors
/// As [`inspect`], and when writing fails.
pub fn export(file: impl Read, mut to: impl Write) -> io::Result<()> {
    to.write_all(EXPORT_BEGIN.as_bytes())?;
    let mut write = |line: Line| to.write_all(line.into_json().as_bytes());
    let mut stage = |part| match part {
        Order::Stage(Staged { entries, .. }) => {
            entries.into_iter().try_for_each(|(key, value)| write(Line::Entry(key.into(), value.into())))
        }
        Order::StageAlarms((_, alarms)) => alarms.into_iter().map(Line::Alarm).try_for_each(&mut write),
        _ => Ok(()),
    };
    read(file, Some(&mut stage))?;
    to.write_all(EXPORT_END.as_bytes())?;
    to.flush()
}

/// What a file says about itself.
pub(crate) struct Found {
    /// `None` for JSON Lines.
    pub(crate) heritage: Option<Heritage>,
    /// Whether it is known to be whole.
    pub(crate) is_whole: bool,
}

/// Checks a file as far as its form allows, and can also pass on its content.
pub(crate) fn read(file: impl Read, stage: Option<Stage<'_>>) -> io::Result<Found> {
    read_within(file, stage, SAVED_BYTES_MAX)
}

fn read_within(mut file: impl Read, stage: Option<Stage<'_>>, bytes_max: u64) -> io::Result<Found> {
    let snapshot = |heritage| Found { heritage: Some(heritage), is_whole: true };
    let mut start = Vec::new();
    file.by_ref().take(MAGIC.len() as u64).read_to_end(&mut start)?;
    let ignore: Stage<'_> = &mut |_| Ok(());
    if start == MAGIC {
        return read_orders(BufReader::new(file), stage.map_or(ignore, |stage| stage)).map(snapshot);
    }
    let mut file = BufReader::new(start.chain(file));
    if !backup::is_saved_state(&mut file)? {
        let is_whole = read_entries(file, Parts::new(stage.map_or(ignore, |stage| stage)))?;
        return Ok(Found { heritage: None, is_whole });
    }
    let (state, version) = backup::read_within(file, bytes_max)?;
    let saved = Saved::of(state, version)?;
    stage.map_or(Ok(()), |stage| saved.stage(stage))?;
    Ok(snapshot(saved.heritage))
}

fn read_orders(mut file: impl Read, stage: Stage<'_>) -> io::Result<Heritage> {
    let mut take = |length: usize| {
        let mut bytes = Vec::new();
        file.by_ref()
            .take(length.min(MODULE_PART_BYTES_MAX) as u64)
            .read_to_end(&mut bytes)
            .map(|_| Bytes::from(bytes))
    };
    let mut digest = Sha256::new_with_prefix(MAGIC);
    loop {
        let length = take(size_of::<u32>())?;
        let order = take(u32::from_slice(&length).ok_or_else(backup::damaged)? as usize)?;
        digest.update(&length);
        digest.update(&order);
        match Order::from_bytes(order) {
            Some(Order::StageMail((_, records)))
                if !records.iter().all(|(key, value)| is_record(key, value)) =>
            {
                return Err(backup::damaged());
            }
            Some(part @ (Order::Stage(_) | Order::StageAlarms(_) | Order::StageMail(_))) => stage(part)?,
            Some(Order::Adopt(adoption)) => {
                let is_whole = take(usize::MAX)? == digest.finalize()[..];
                return adoption.heritage.filter(|_| is_whole).ok_or_else(backup::damaged);
            }
            _ => return Err(backup::damaged()),
        }
    }
}

/// Returns whether the file is known to be whole.
fn read_entries(file: impl BufRead, mut parts: Parts<'_>) -> io::Result<bool> {
    let mut is_empty = true;
    let is_whole = read_export(file, |line| {
        is_empty = false;
        match line {
            Line::Entry(key, value) => parts.entry(key.into(), value.into()),
            Line::Alarm(alarm) => parts.alarm(alarm),
        }
    })?;
    if is_empty {
        return Err(io::Error::other(
            "the file has no entries; `functions remove --delete-state` deletes a state",
        ));
    }
    parts.send().map(|()| is_whole)
}

/// The next part for the replicas.
struct Parts<'a> {
    part: Staged,
    alarms: Vec<Alarm>,
    mail: Vec<(Bytes, Bytes)>,
    bytes: usize,
    to: Stage<'a>,
}

impl<'a> Parts<'a> {
    fn new(to: Stage<'a>) -> Self {
        Self { part: Staged::default(), alarms: Vec::new(), mail: Vec::new(), bytes: 0, to }
    }

    fn entry(&mut self, key: Bytes, value: Bytes) -> io::Result<()> {
        check_entry(&key, &value)?;
        let bytes = key.len() + value.len();
        self.part.entries.push((key, value));
        self.grown(bytes)
    }

    fn alarm(&mut self, alarm: Alarm) -> io::Result<()> {
        let bytes = alarm.name.len();
        check_alarm(&alarm)?;
        self.alarms.push(alarm);
        self.grown(bytes)
    }

    fn grown(&mut self, bytes: usize) -> io::Result<()> {
        self.bytes += bytes + FRAME_BYTES;
        if self.bytes < PART_BYTES { Ok(()) } else { self.send() }
    }

    fn send(&mut self) -> io::Result<()> {
        self.bytes = 0;
        (self.to)(Order::Stage(std::mem::take(&mut self.part)))?;
        if !self.alarms.is_empty() {
            (self.to)(Order::StageAlarms((0, std::mem::take(&mut self.alarms))))?;
        }
        if !self.mail.is_empty() {
            (self.to)(Order::StageMail((0, std::mem::take(&mut self.mail))))?;
        }
        Ok(())
    }
}
