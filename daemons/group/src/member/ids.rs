//! Finds a call in an archive by its id. The file `ids` has the first bytes of each entry's, and follows from the log.

use crate::{Archive, Entry, Error};
use std::{fs::File, io, ops::Range, os::unix::fs::FileExt};

pub(super) const FILE: &str = "ids";
const ID_BYTES: usize = 8;
/// So many ids are read or written at once.
pub(super) const IDS_PER_BLOCK: u64 = 1 << 16;

fn offset(archive: &Archive, index: u64) -> u64 {
    (index - archive.first.length) * ID_BYTES as u64
}

/// Adds the entries that the file lacks.
pub(super) fn complete(archive: &Archive) -> Result<(), Error> {
    let (path, length) = (archive.folder.join(FILE), archive.length()?);
    let failed = Error::at(&path);
    let file = File::options().write(true).create(true).truncate(false).open(&path).map_err(&failed)?;
    let noted = file.metadata().map_err(&failed)?.len() / ID_BYTES as u64;
    let mut next = length.min(archive.first.length + noted);
    // The ids of a log that was removed may be as damaged as the log was.
    file.set_len(offset(archive, next)).map_err(&failed)?;
    while next < length {
        let (end, mut block) = (length.min(next + IDS_PER_BLOCK), Vec::new());
        for index in next..end {
            // The scrub corrects that of a damaged entry.
            let id = archive.entry(index).ok().and_then(|entry| entry.id());
            block.extend_from_slice(&id.unwrap_or_default()[..ID_BYTES]);
        }
        file.write_all_at(&block, offset(archive, next)).and_then(|()| file.sync_data()).map_err(&failed)?;
        next = end;
    }
    Ok(())
}

/// The file of an archive, for [`correct`].
pub(super) fn open(archive: &Archive) -> io::Result<File> {
    File::options().read(true).write(true).open(archive.folder.join(FILE))
}

/// Gives a genuine entry its id in the file. Returns whether it had another one.
pub(super) fn correct(file: &File, archive: &Archive, entry: &Entry) -> io::Result<bool> {
    let (mut noted, at) = ([0; ID_BYTES], offset(archive, entry.previous.length));
    let id = entry.id().unwrap_or_default();
    if file.read_exact_at(&mut noted, at).is_ok() && noted == id[..ID_BYTES] {
        return Ok(false);
    }
    file.write_all_at(&id[..ID_BYTES], at).and_then(|()| file.sync_data()).map(|()| true)
}

/// The entry of a call. Most questions are about recent ones, so the search goes backwards.
pub(super) fn find(archive: &Archive, id: &[u8; 32], mut among: Range<u64>) -> Result<Option<Entry>, Error> {
    let file = File::open(archive.folder.join(FILE)).map_err(|error| archive.failed(error))?;
    while !among.is_empty() {
        let first = among.start.max(among.end.saturating_sub(IDS_PER_BLOCK));
        let mut block = vec![[0; ID_BYTES]; (first..among.end).count()];
        file.read_exact_at(block.as_flattened_mut(), offset(archive, first))
            .map_err(|error| archive.failed(error))?;
        for (index, _) in (first..).zip(&block).filter(|(_, start)| id.first_chunk() == Some(start)) {
            let entry = archive.entry(index)?;
            if entry.id() == Some(*id) {
                return Ok(Some(entry));
            }
        }
        among.end = first;
    }
    Ok(None)
}
