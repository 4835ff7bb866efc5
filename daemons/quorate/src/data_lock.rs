//! Locks on a data folder. The operating system releases them when their process ends, however it ends.
//!
//! `quorate up` needs a folder for itself: it deletes the daemons that its database lists, and starts the
//! pods itself. Separate daemons may share a folder with each other, but not with `quorate up`. Only one
//! cluster service may use a folder: two would start every pod twice, and two processes of a replica on one
//! journal would contradict each other.

use crate::{control::Daemon, process::keep_private};
use quorate_transport::check_owner;
use std::{
    fs::{File, TryLockError},
    io::{self, Read, Seek, Write},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

/// Attempts to take a lock, and the pause between them. A command that checks whether a platform is running
/// holds the lock for a moment.
const TRIES: u32 = 5;
const PAUSE: Duration = Duration::from_millis(10);

/// The lock on a data folder, until it is dropped or the process ends.
#[derive(Debug)]
pub struct DataLock {
    _files: Vec<File>,
}

/// Why a data folder can't be used.
#[derive(Debug, thiserror::Error)]
pub enum DataLockError {
    /// Another process uses it.
    #[error("the data folder {} is in use by {by}; use that platform, or choose another folder with --data", data.display())]
    Held {
        /// The folder.
        data: PathBuf,
        /// Description of that process.
        by: String,
    },
    /// The folder is not readable.
    #[error(
        "can't read the data folder: {}: {source}; run the command as the user of its platform, or name the \
         platform's gateway with --url",
        path.display()
    )]
    Unreadable {
        /// A file in the folder.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The folder is not writable.
    #[error("can't write to the data folder: {}: {source}", path.display())]
    Unusable {
        /// The folder, or a file in it.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

/// The kind of lock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LockMode {
    /// Exclusive.
    Alone,
    /// Shared.
    Together,
}

impl DataLock {
    /// Takes the exclusive lock of `quorate up`.
    ///
    /// # Errors
    /// When another process uses the folder, or it is not writable.
    pub fn alone(data: &Path) -> Result<Self, DataLockError> {
        Self::alone_as(data, "up")
    }

    /// The same for another command that runs a platform.
    pub(crate) fn alone_as(data: &Path, command: &str) -> Result<Self, DataLockError> {
        let me = format!("quorate {command} (process {})", std::process::id());
        Ok(Self { _files: vec![lock(data, &platform(data), LockMode::Alone, &me)?] })
    }

    /// Takes the shared lock of a separate daemon.
    ///
    /// # Errors
    /// When `quorate up` uses the folder, `daemon` is a second cluster service, or the folder is not
    /// writable.
    pub fn shared(data: &Path, daemon: Daemon) -> Result<Self, DataLockError> {
        let mut files = Vec::new();
        if daemon == Daemon::Cluster {
            let me = format!("quorate cluster (process {})", std::process::id());
            files.push(lock(data, &data.join("cluster.lock"), LockMode::Alone, &me)?);
        }
        // The daemons that share the lock change while it is held, so it names none of them.
        files.push(lock(data, &platform(data), LockMode::Together, "separate daemons")?);
        Ok(Self { _files: files })
    }

    /// Whether something on this machine runs the pods of the folder: `quorate up`, or a cluster service.
    ///
    /// # Errors
    /// As [`DataLock::is_alone`].
    pub fn has_pods(data: &Path) -> Result<bool, DataLockError> {
        Ok(Self::is_alone(data)? || is_locked(data.join("cluster.lock"))?)
    }

    /// Whether a `quorate up` is using the folder.
    ///
    /// # Errors
    /// When the folder can't be read, for example because it belongs to another user.
    pub fn is_alone(data: &Path) -> Result<bool, DataLockError> {
        is_locked(platform(data))
    }
}

/// Whether a process has the exclusive lock of a file.
fn is_locked(path: PathBuf) -> Result<bool, DataLockError> {
    match File::open(&path) {
        Ok(file) => Ok(matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(source) => Err(DataLockError::Unreadable { path, source }),
    }
}

/// Creates a data folder if necessary and checks that it is writable. Takes no lock.
///
/// # Errors
/// When the folder is not writable.
pub fn check(data: &Path) -> Result<(), DataLockError> {
    prepare(data)
        .and_then(|()| tempfile::tempfile_in(data))
        .map(drop)
        .map_err(|source| DataLockError::Unusable { path: data.to_owned(), source })
}

/// Creates the folder. Its lock file tells which user runs the platform: the folder itself may be another user's volume.
fn prepare(data: &Path) -> io::Result<()> {
    check_owner(&platform(data))?;
    std::fs::create_dir_all(data)
}

fn platform(data: &Path) -> PathBuf {
    data.join("up.lock")
}

fn lock(data: &Path, path: &Path, share: LockMode, me: &str) -> Result<File, DataLockError> {
    let unusable = |path: &Path| {
        let path = path.to_owned();
        |source| DataLockError::Unusable { path, source }
    };
    prepare(data).and_then(|()| keep_private(data)).map_err(unusable(data))?;
    let mut file = File::options()
        .create(true)
        .truncate(false)
        .read(true)
        .write(true)
        .open(path)
        .map_err(unusable(path))?;
    for left in (0..TRIES).rev() {
        let locked = match share {
            LockMode::Alone => file.try_lock(),
            LockMode::Together => file.try_lock_shared(),
        };
        match locked {
            Ok(()) => {
                file.set_len(0).and_then(|()| file.write_all(me.as_bytes())).map_err(unusable(path))?;
                return Ok(file);
            }
            Err(TryLockError::WouldBlock) if left > 0 => thread::sleep(PAUSE),
            Err(TryLockError::WouldBlock) => break,
            Err(TryLockError::Error(source)) => return Err(unusable(path)(source)),
        }
    }
    let mut by = String::new();
    let read = file.rewind().and_then(|()| file.read_to_string(&mut by));
    if read.is_err() || by.is_empty() {
        by = "another process".into();
    }
    Err(DataLockError::Held { data: data.to_owned(), by })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn refused(held: Result<DataLock, DataLockError>, data: &Path, by: &str) {
        let error = held.expect_err("refused").to_string();
        assert!(error.contains(data.to_str().unwrap()) && error.contains(by), "{error}");
    }

    #[test]
    fn a_platform_has_exclusive_use_of_its_folder() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("made");
        assert!(!DataLock::is_alone(&data).unwrap());
        let up = DataLock::alone(&data).unwrap();
        assert!(DataLock::is_alone(&data).unwrap());
        let by = format!("quorate up (process {})", std::process::id());
        refused(DataLock::alone(&data), &data, &by);
        for daemon in Daemon::ALL {
            refused(DataLock::shared(&data, daemon), &data, &by);
        }
        drop(up);
        assert!(!DataLock::is_alone(&data).unwrap());
        DataLock::alone(&data).unwrap();
    }

    #[test]
    fn daemons_share_a_folder_with_at_most_one_cluster_service() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let all = Daemon::ALL.map(|daemon| DataLock::shared(data, daemon).unwrap());
        let gateway = DataLock::shared(data, Daemon::Gateway).unwrap();
        refused(DataLock::shared(data, Daemon::Cluster), data, "quorate cluster (process ");
        refused(DataLock::alone(data), data, "separate daemons");
        assert!(!DataLock::is_alone(data).unwrap(), "separate daemons do not count as a platform");
        drop(all);
        refused(DataLock::alone(data), data, "separate daemons");
        let cluster = DataLock::shared(data, Daemon::Cluster).unwrap();
        drop((gateway, cluster));
        DataLock::alone(data).unwrap();
    }

    #[test]
    fn an_error_names_the_folder_that_can_t_be_created() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, "").unwrap();
        refused(DataLock::alone(&file), &file, "can't write to the data folder");
    }

    #[test]
    fn a_folder_that_can_t_be_read_does_not_count_as_one_without_a_platform() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, "").unwrap();
        let error = DataLock::is_alone(&file).expect_err("it is no folder").to_string();
        assert!(error.contains("can't read the data folder") && error.contains("--url"), "{error}");
    }
}
