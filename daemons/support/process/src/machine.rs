//! How much memory and disk space this machine has.

use rustix::fs::statvfs;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File, Permissions, TryLockError},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

/// What a migration, a restore and a backup leave free on a disk, so that calls go on.
pub const RESERVE_BYTES: u64 = 16 << 20;

/// The space on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// What this process could still write.
    pub free_bytes: u64,
    /// Its size.
    pub total_bytes: u64,
}

impl Disk {
    /// The disk on which a path is, or would be created; `None` if its file system does not tell.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        let found = std::path::absolute(path).ok()?.ancestors().find_map(|place| statvfs(place).ok())?;
        (found.f_blocks > 0).then(|| Self {
            free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
            total_bytes: found.f_blocks.saturating_mul(found.f_frsize),
        })
    }

    /// What large work may take of it.
    #[must_use]
    pub fn room_bytes(self) -> u64 {
        self.free_bytes.saturating_sub(RESERVE_BYTES)
    }

    /// Whether an operator should make room: less than a tenth is free, or less than 1 GiB of a disk above 10 GiB.
    #[must_use]
    pub fn is_low(self) -> bool {
        self.free_bytes < (self.total_bytes / 10).clamp(2 * RESERVE_BYTES, 1 << 30)
    }
}

/// Room that some work is about to take on a disk, and that other processes must not count on.
///
/// It is a locked file without content, whose length is the room. So it ends with its process, and takes no room itself.
#[derive(Debug)]
pub struct Claim {
    place: PathBuf,
    /// The folder with all claims of a platform, and what the names of those for this disk begin with.
    ledger: (PathBuf, String),
    /// `None` if it can't be written. The work then only heeds the others.
    file: Option<NamedTempFile>,
}

impl Claim {
    /// An empty claim on the disk of a place.
    #[must_use]
    pub fn new(ledger: &Path, place: &Path) -> Self {
        let device = place.ancestors().find_map(|place| place.metadata().ok()).map_or(0, |about| about.dev());
        let prefix = format!(".claim-{device}-");
        // Another user may have to read it.
        let file = tempfile::Builder::new()
            .prefix(&prefix)
            .permissions(Permissions::from_mode(0o644))
            .tempfile_in(ledger);
        let file = file.ok().filter(|file| file.as_file().lock().is_ok());
        Self { place: place.into(), ledger: (ledger.into(), prefix), file }
    }

    /// The disk on which it is.
    #[must_use]
    pub fn disk(&self) -> Option<Disk> {
        Disk::of(&self.place)
    }

    /// Claims so many bytes in place of the former ones.
    ///
    /// # Errors
    /// The room that the other claims leave, if that is less. The claim is empty then.
    pub fn set(&self, bytes: u64) -> Result<(), u64> {
        let resize = |bytes| self.file.iter().for_each(|file| _ = file.as_file().set_len(bytes));
        // Of two that claim at once, at least one sees the other.
        resize(bytes);
        let room = self.disk().map_or(u64::MAX, |disk| disk.room_bytes().saturating_sub(self.of_others()));
        if room < bytes {
            resize(0);
            return Err(room);
        }
        Ok(())
    }

    fn of_others(&self) -> u64 {
        let (folder, prefix) = &self.ledger;
        let own = self.file.as_ref().and_then(|file| file.path().file_name());
        let claimed = |entry: fs::DirEntry| {
            let name = entry.file_name();
            name.to_str().filter(|text| text.starts_with(prefix) && Some(&*name) != own)?;
            let file = File::open(entry.path()).ok()?;
            // One that is still empty may not be locked yet.
            let bytes = file.metadata().ok().map(|about| about.len()).filter(|bytes| *bytes > 0)?;
            if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
                return Some(bytes);
            }
            fs::remove_file(entry.path()).ok().and(None)
        };
        fs::read_dir(folder).into_iter().flatten().flatten().filter_map(claimed).fold(0, u64::saturating_add)
    }
}

/// A size for messages, rounded up.
#[must_use]
pub fn megabytes(bytes: u64) -> String {
    format!("{} MB", bytes.div_ceil(1_000_000))
}

/// The memory of this machine, or the limit of this process's control group if that is lower. Only Linux tells.
#[must_use]
pub fn memory_bytes() -> Option<u64> {
    let read = |path: &Path| fs::read_to_string(path).unwrap_or_default();
    let total = read("/proc/meminfo".as_ref());
    let total = total.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    let total = total.trim().parse::<u64>().ok()? << 10;
    let groups = read("/proc/self/cgroup".as_ref());
    let own = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default());
    // A group without a limit has the word `max` there.
    let limit = |group| read(&Path::new("/sys/fs/cgroup").join(group).join("memory.max")).trim().parse().ok();
    Some(own.ancestors().filter_map(limit).fold(total, u64::min))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_disk_is_low_below_a_gibibyte_and_a_small_one_below_a_tenth() {
        let is_low = |free_mib: u64, total_mib: u64| {
            Disk { free_bytes: free_mib << 20, total_bytes: total_mib << 20 }.is_low()
        };
        assert_eq!([1023, 1024].map(|free| is_low(free, 1 << 20)), [true, false]);
        assert_eq!([99, 100].map(|free| is_low(free, 1000)), [true, false]);
        assert_eq!([31, 32].map(|free| is_low(free, 100)), [true, false]);
    }

    #[test]
    fn a_claim_counts_for_others_until_it_is_dropped_or_its_process_has_ended() {
        let folder = tempfile::tempdir().expect("a folder");
        let [first, second] = [(); 2].map(|()| Claim::new(folder.path(), folder.path()));
        let most = Disk::of(folder.path()).expect("it is on a disk").room_bytes() / 3 * 2;
        assert!(first.set(most).is_ok() && first.set(most).is_ok());
        assert!(second.set(most).is_err_and(|room| room < most));
        let (file, path) = first.file.expect("it has one").keep().expect("it stays");
        drop(file);
        assert!(second.set(most).is_ok() && !path.exists());
    }

    #[test]
    fn a_folder_that_does_not_exist_yet_is_on_the_disk_of_its_parent() {
        let size = |path: &str| Disk::of(path.as_ref()).expect("it is on a disk").total_bytes;
        assert_eq!(size("not/there"), size("."));
    }
}
