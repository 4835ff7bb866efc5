//! How much memory and disk space this machine has.

use rustix::fs::statvfs;
use serde::{Deserialize, Serialize};
use std::{fs, path::Path};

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
    fn a_folder_that_does_not_exist_yet_is_on_the_disk_of_its_parent() {
        let size = |path: &str| Disk::of(path.as_ref()).expect("it is on a disk").total_bytes;
        assert_eq!(size("not/there"), size("."));
    }
}
