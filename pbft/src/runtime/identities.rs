//! What a program needs when it starts: randomness, an incarnation, and key pairs.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    num::NonZero,
    path::Path,
    thread,
    time::{SystemTime, UNIX_EPOCH},
};

use ring::rand::{SecureRandom as _, SystemRandom};

use crate::{
    crypto::{Identity, InvalidIdentity, SeedRng},
    group::Incarnation,
};

impl SeedRng {
    /// Creates a generator from the randomness of the operating system.
    ///
    /// # Panics
    /// When the operating system provides no randomness.
    #[must_use]
    pub fn from_os() -> Self {
        let mut seed = [0; 32];
        SystemRandom::new().fill(&mut seed).expect("every operating system has randomness");
        Self::new(seed)
    }
}

impl Incarnation {
    /// The incarnation of a client that starts now: microseconds since 1970. If the clock was set back to before
    /// the client's last start, the replicas take it for an earlier process and ignore its requests.
    /// [`from_file`](Self::from_file) prevents that.
    #[must_use]
    pub fn from_clock() -> Self {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
    }

    /// The incarnation of a client that starts now, whatever happened to the clock: the later of
    /// [`from_clock`](Self::from_clock) and the one after the number in the file. It is durable in the file when this
    /// returns. A missing file is created. Each client needs its own.
    ///
    /// # Errors
    /// When the file can't be read or written, or contains something else.
    pub fn from_file(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        let after_last = match fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().ok().and_then(|last: u64| last.checked_add(1)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Some(0),
            Err(error) => return Err(error),
        };
        let invalid = || format!("{} does not contain an incarnation", path.display());
        let after_last = after_last.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, invalid()))?;
        let next = Self::from_clock().max(Self(after_last));
        let mut unfinished = path.clone().into_os_string();
        unfinished.push(".new");
        let mut file = File::create(&unfinished)?;
        writeln!(file, "{}", next.0)?;
        file.sync_all()?;
        fs::rename(&unfinished, &path)?;
        path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())?;
        Ok(next)
    }
}

/// Generates identities of 2048 bits on all processors. Each takes a random time, usually a fraction of a
/// second. Each uses 32 bytes of `rng`, so the same stream yields the same identities, whatever the number of
/// processors is.
///
/// # Errors
/// When a generation fails.
pub fn generate_identities(count: usize, rng: &mut SeedRng) -> Result<Vec<Identity>, InvalidIdentity> {
    let seeds: Vec<_> = (0..count).map(|_| rng.next_seed()).collect();
    let threads = thread::available_parallelism().map_or(1, NonZero::get).min(count.max(1));
    let mut identities: Vec<_> = (0..count).map(|_| None).collect();
    thread::scope(|scope| {
        let seeds = &seeds;
        let workers = (0..threads).map(|first| {
            scope.spawn(move || {
                let own = (first..count).step_by(threads);
                own.map(|at| (at, Identity::generate(&mut SeedRng::new(seeds[at])))).collect()
            })
        });
        for worker in workers.collect::<Vec<_>>() {
            let made: Vec<_> = worker.join().expect("generation doesn't panic");
            made.into_iter().for_each(|(at, identity)| identities[at] = Some(identity));
        }
    });
    identities.into_iter().map(|identity| identity.expect("each index is some worker's")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnations_from_a_file_increase_whatever_the_clock_shows() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("incarnation");
        let first = Incarnation::from_file(&path).unwrap();
        assert!(Incarnation::from_file(&path).unwrap() > first);
        let future = u64::MAX - 3;
        fs::write(&path, future.to_string()).unwrap();
        for later in 1..=3 {
            assert_eq!(Incarnation::from_file(&path).unwrap(), Incarnation(future + later));
        }
        assert_eq!(Incarnation::from_file(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
        fs::write(&path, "a key").unwrap();
        assert_eq!(Incarnation::from_file(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(fs::read_to_string(&path).unwrap(), "a key");
    }

    #[test]
    fn identities_depend_on_the_stream_only() {
        let made = generate_identities(3, &mut SeedRng::new([2; 32])).unwrap();
        let mut rng = SeedRng::new([2; 32]);
        for identity in made {
            let seed = rng.next_seed();
            let alone = Identity::generate(&mut SeedRng::new(seed)).unwrap();
            assert_eq!(alone.public_key(), identity.public_key());
        }
    }
}
