//! Reads the files that `quorate group log` has printed.

use quorate_formats::text::utf8;
use quorate_group::{Base, Entry, Error, Head, LogLine, Logged};
use std::{
    fs::File,
    io::{BufRead, BufReader, Read},
    path::{Path, PathBuf},
};

/// The longest line of a log, which has a module in base64 of base64.
const LINE_BYTES_MAX: u64 = 32 << 20;

/// The entries of some exports as one log. The files may come in any order and overlap, but have no gap and no contradiction.
pub(super) fn entries(
    paths: &[PathBuf],
    group: [u8; 32],
) -> Result<impl Iterator<Item = Result<Entry, Error>>, Error> {
    let files = paths.iter().map(|path| Ok((path, lines(path, group)?.peekable())));
    let (mut files, mut head) = (files.collect::<Result<Vec<_>, Error>>()?, None::<Head>);
    // An error comes before all entries.
    let index = |read: &Result<Entry, Error>| read.as_ref().ok().map(|entry| entry.previous.length);
    let mut next = move || {
        let Some(earliest) = files.iter_mut().filter_map(|(_, lines)| lines.peek().map(index)).min() else {
            return Ok(None);
        };
        let mut found = None;
        for (path, lines) in &mut files {
            let Some(entry) = lines.next_if(|read| index(read) == earliest).transpose()? else { continue };
            let why = match head {
                Some(head) if head.length < entry.previous.length => {
                    format!("follows a gap, which begins at index {}", head.length)
                }
                Some(head) if head.length > entry.previous.length => {
                    "comes too late; name overlapping exports with one --file each".into()
                }
                Some(head) if head != entry.previous => "does not follow the one before".into(),
                _ if found.as_ref().is_some_and(|other| *other != entry) => {
                    "differs from that in another file".into()
                }
                _ => {
                    found = Some(entry);
                    continue;
                }
            };
            return Err(Error::Unproven(format!(
                "{}: entry {} of the log {why}",
                path.display(),
                entry.previous.length
            )));
        }
        head = found.as_ref().map(Entry::head);
        Ok(found)
    };
    Ok(std::iter::from_fn(move || next().transpose()))
}

/// Looks for a call in exports, and checks that they lead to the base that the members have signed. Returns it with the index at
/// which the exports begin.
pub(super) fn find(
    id: &[u8; 32],
    (paths, group): (&[PathBuf], [u8; 32]),
    base: &Base,
) -> Result<(Option<Logged>, u64), Error> {
    let (mut found, mut first) = (None, base.log.length);
    for entry in super::reader::bar("read", base.log.length).wrap_iter(entries(paths, group)?) {
        // A flaw in an export says nothing against a call or its receipt.
        let entry = entry.map_err(|error| Error::Invalid(error.to_string()))?;
        (found, first) = (
            found.or_else(|| entry.logged().filter(|logged| logged.id == *id)),
            first.min(entry.previous.length),
        );
        if entry.previous.length == base.log.length - 1 {
            let other =
                || Error::Invalid("the export is not the history that the present members continue".into());
            return (entry.head() == base.log).then_some((found, first)).ok_or_else(other);
        }
    }
    Err(Error::Invalid(format!(
        "the exports lack entry {}, the last one that is pruned; name each export up to there with --file",
        base.log.length - 1
    )))
}

/// The entries in a file with lines of JSON.
pub(super) fn lines(
    path: &Path,
    group: [u8; 32],
) -> Result<impl Iterator<Item = Result<Entry, Error>>, Error> {
    let failed = |source| Error::File { path: path.to_owned(), source };
    let mut file = BufReader::new(File::open(path).map_err(failed)?);
    let unreadable = match file.fill_buf().map_err(failed)? {
        [0xff | 0xfe, ..] => Some("in UTF-16; save it in UTF-8"),
        [0x1f, 0x8b, ..] | [0x28, 0xb5, ..] | [b'P', b'K', ..] => {
            Some("compressed; unpack it, or pass a pipe such as <(zcat FILE)")
        }
        _ => None,
    };
    if let Some(why) = unreadable {
        return Err(Error::Invalid(format!("{} is {why}", path.display())));
    }
    let read = (1u64..).map_while(move |number| {
        let mut line = Vec::new();
        let read = file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        (!matches!(read, Ok(0))).then(|| read.map(|_| (number, line)))
    });
    Ok(read.filter_map(move |read| match read {
        Ok((_, line)) if utf8(&line).trim_ascii().is_empty() => None,
        Ok((number, line)) => Some(
            LogLine::read(&utf8(&line), &group)
                .map_err(|error| Error::Unproven(format!("{}, line {number}: {error}", path.display()))),
        ),
        Err(error) => Some(Err(failed(error))),
    }))
}
