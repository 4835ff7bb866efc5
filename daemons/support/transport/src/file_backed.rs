//! A value that is read from files, and read again after they have changed. Certificates are renewed while
//! processes run.

use std::{
    error::Error,
    fmt,
    path::PathBuf,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant, SystemTime},
};

/// The shortest time between two checks for changes.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A value with its files.
pub(crate) struct FileBacked<T> {
    files: Vec<PathBuf>,
    read: Box<dyn Fn() -> Result<T, Box<dyn Error>> + Send + Sync>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: T,
    versions: Vec<Version>,
    looked: Instant,
}

/// A file's modification time and size; `None` if it does not exist.
type Version = Option<(SystemTime, u64)>;

impl<T: Clone> FileBacked<T> {
    /// Reads the files for the first time.
    pub(crate) fn new<E: Error + 'static>(
        files: Vec<PathBuf>,
        read: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        // The versions are determined first, so that a change during the read is noticed next time.
        let versions = versions(&files);
        let state = State { value: read()?, versions, looked: Instant::now() };
        Ok(Self { files, read: Box::new(move || Ok(read()?)), state: Mutex::new(state) })
    }

    /// A value without files.
    pub(crate) fn fixed(value: T) -> Self {
        let state = State { value, versions: Vec::new(), looked: Instant::now() };
        Self {
            files: Vec::new(),
            read: Box::new(|| Err("there is no file".into())),
            state: Mutex::new(state),
        }
    }

    /// Returns the current value. If the files can't be used, for example because only one of two was
    /// replaced yet, this is the former value.
    pub(crate) fn get(&self, now: Instant) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if now.saturating_duration_since(state.looked) >= LOOK_EVERY {
            state.looked = now;
            let versions = versions(&self.files);
            if versions != state.versions {
                // If the files can't be read, the next check tries again, because a change of permissions
                // changes neither time nor size.
                match (self.read)() {
                    Ok(value) => {
                        (state.value, state.versions) = (value, versions);
                        tracing::info!(files = ?self.files, "reloaded changed files");
                    }
                    Err(error) => {
                        tracing::error!(%error, "can't use changed files; keeping the former content")
                    }
                }
            }
        }
        state.value.clone()
    }
}

fn versions(files: &[PathBuf]) -> Vec<Version> {
    let version = |path: &PathBuf| {
        let about = std::fs::metadata(path).ok()?;
        Some((about.modified().ok()?, about.len()))
    };
    files.iter().map(version).collect()
}

impl<T> fmt::Debug for FileBacked<T> {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "Reread({:?})", self.files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering::Relaxed},
        },
    };

    #[test]
    fn changed_files_are_read_as_soon_as_they_can_be_used() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("number");
        fs::write(&path, "1").expect("written");
        let allowed = Arc::new(AtomicBool::new(true));
        let (file, may_read) = (path.clone(), Arc::clone(&allowed));
        let read = move || {
            let text = fs::read_to_string(&file).expect("it is there");
            if may_read.load(Relaxed) { text.parse::<u32>() } else { "".parse() }
        };
        let number = FileBacked::new(vec![path.clone()], read).expect("a number");
        let later = |seconds| Instant::now() + Duration::from_secs(seconds);
        fs::write(&path, "none").expect("written");
        assert_eq!(number.get(later(2)), 1);
        fs::write(&path, "23").expect("written");
        assert_eq!(number.get(later(2)), 1, "it was looked at just now");
        assert_eq!(number.get(later(4)), 23);
        // A file can become readable without a change of its time or size.
        fs::write(&path, "456").expect("written");
        allowed.store(false, Relaxed);
        assert_eq!(number.get(later(6)), 23);
        allowed.store(true, Relaxed);
        assert_eq!(number.get(later(8)), 456);
        assert_eq!(FileBacked::fixed(5).get(later(9)), 5);
    }
}
