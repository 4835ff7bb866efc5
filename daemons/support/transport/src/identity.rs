//! The RSA keys of worker sets' members, stored by the set's name.
//!
//! `<data>/identities/add-0/` contains the private keys `worker.der`, `replica-0.der`, … (PKCS#8, readable
//! only by their owner) and their public keys with the additional suffix `.pub`. `replica-0.1.der` belongs to
//! the replica that joined the set's group with configuration 1. The cluster service signs the orders for such
//! changes with `<data>/identities/operator.der`.
//!
//! A set that is created again has its former keys, even after a restart of the platform. Missing keys are
//! generated in parallel. Because this takes a good part of a second and sets should start at once, a few
//! spare keys are kept in memory. On disk, a copy of the folder would contain the keys of future members.
//!
//! Of the sets of a removed function, only the public keys stay, so that receipts can still be verified.

use quorate_pbft::{
    Configuration, ReplicaId,
    crypto::{Identity, InvalidIdentity, InvalidPublicKey, PublicKey, SeedRng},
    membership::{Reconfigure, ReconfigureRefused, Roster},
};
use quorate_process::files::write_new;
use std::{
    fmt, fs, io,
    num::NonZeroUsize,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};
use zeroize::Zeroizing;

/// The keys in a data folder. Clones share their spare keys.
#[derive(Clone, Debug)]
pub struct Identities {
    folder: PathBuf,
    spares: Arc<Mutex<Vec<Identity>>>,
}

/// A member's public key, and the file with its private key.
#[derive(Clone, Debug)]
pub struct MemberKey {
    /// The file with the private key.
    pub path: PathBuf,
    /// The public key.
    pub public: PublicKey,
}

/// A new key pair that is not stored yet.
#[cfg(feature = "kubernetes")]
pub struct NewKeyPair {
    /// The private key (PKCS#8, DER).
    pub private: Zeroizing<Vec<u8>>,
    /// The public key.
    pub public: PublicKey,
}

/// The keys of a worker set.
#[derive(Clone, Debug)]
pub struct SetKeys {
    /// The set's name.
    pub set: String,
    /// The worker: the client of the replicas.
    pub worker: MemberKey,
    /// The replicas in order of their index.
    pub replicas: Vec<MemberKey>,
    /// The key of the cluster service, which may order to replace replicas.
    pub operator: PublicKey,
}

/// What an order for a set's group is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// A replica with a new key takes this index.
    Replace(u32),
    /// The group takes the next step towards this number of replicas.
    Resize(u32),
}

impl fmt::Display for MemberChange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replace(index) => write!(out, "replace replica {index}"),
            Self::Resize(replicas) => write!(out, "give {replicas} replicas to the group"),
        }
    }
}

impl MemberChange {
    /// The names of the new keys that it needs.
    #[must_use]
    pub fn keys(self, members: &Configuration) -> Vec<String> {
        let indices = match self {
            Self::Replace(index) => index..index + 1,
            Self::Resize(replicas) => u32::try_from(members.replicas.len()).unwrap_or(u32::MAX)..replicas,
        };
        indices.map(|index| replica(index, members.number + 1)).collect()
    }

    /// Signs the order. `fresh` has the keys that [`MemberChange::keys`] names.
    ///
    /// # Errors
    /// When the group would refuse the order, or has that size already.
    pub fn order(
        self,
        set: &str,
        members: &Configuration,
        fresh: Vec<MemberKey>,
        operator: &Identity,
    ) -> Result<Reconfigure, IdentityError> {
        let fresh = fresh.into_iter().map(|key| key.public);
        let order = match self {
            Self::Replace(index) => {
                Reconfigure::sign(members, fresh.map(|key| (ReplicaId(index), key)).collect(), operator)
            }
            Self::Resize(replicas) => {
                let mut roster = Roster::of(members);
                roster.replicas =
                    members.replicas.iter().cloned().chain(fresh).take(replicas as usize).collect();
                roster.order(members, operator).and_then(|order| order.ok_or(ReconfigureRefused::Count))
            }
        };
        order.map_err(|source| IdentityError::Order { set: set.into(), change: self, source })
    }
}

/// Why keys can't be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file or folder can't be read or written.
    #[error("signing key {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file is not a private key.
    #[error("{} is not a signing key: {source}; move the file away, and a new key will be created", path.display())]
    Private {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: InvalidIdentity,
    },
    /// A file is not a public key.
    #[error("{} is not a public key: {source}; delete the file, and it will be written again", path.display())]
    Public {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: InvalidPublicKey,
    },
    /// A key can't be generated.
    #[error("can't create a signing key: {0}")]
    Generation(#[source] InvalidIdentity),
    /// The keys can't be stored for the set's pods.
    #[error("can't store the keys of worker set {set}: {source}")]
    Keeping {
        /// The set.
        set: String,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The set's group would refuse the order.
    #[error("can't {change} of worker set {set}: {source}")]
    Order {
        /// The set.
        set: String,
        /// The change.
        change: MemberChange,
        /// The reason.
        source: ReconfigureRefused,
    },
    /// The operating system provides no random bytes.
    #[error("the operating system provides no random bytes")]
    Randomness,
}

impl Identities {
    /// The keys under `data`. The folder is created when it is first needed.
    #[must_use]
    pub fn at(data: &Path) -> Self {
        Self { folder: data.join("identities"), spares: Arc::default() }
    }

    /// The keys of a set with this many replicas. Creates missing ones.
    ///
    /// This blocks: creating keys can take seconds.
    ///
    /// # Errors
    /// When files can't be read or written, or are not keys.
    pub fn obtain(&self, set: &str, replicas: u32) -> Result<SetKeys, IdentityError> {
        let mut paths = vec![self.operator()];
        paths.extend(members(replicas).map(|index| self.path(set, &member(index))));
        let mut keys = self.at_paths(paths)?.into_iter();
        let [operator, worker] = [(); 2].map(|()| keys.next().expect("there is one for each path"));
        Ok(SetKeys { set: set.into(), worker, replicas: keys.collect(), operator: operator.public })
    }

    /// Creates an order for a set's group, and the keys of its newcomers. This blocks.
    ///
    /// # Errors
    /// When files can't be read or written, or the set's group would refuse the order.
    pub fn order(
        &self,
        set: &str,
        members: &Configuration,
        change: MemberChange,
    ) -> Result<Reconfigure, IdentityError> {
        let fresh = self.at_paths(change.keys(members).iter().map(|name| self.path(set, name)).collect())?;
        change.order(set, members, fresh, &load(&self.operator())?)
    }

    /// The cluster service's private key, from which other keys are derived. Creates it if it is missing. This blocks.
    ///
    /// # Errors
    /// When the file can't be read or written.
    pub fn private_key(&self) -> Result<Zeroizing<Vec<u8>>, IdentityError> {
        let path = self.operator();
        self.at_paths(vec![path.clone()])?;
        fs::read(&path).map(Zeroizing::new).map_err(file(&path))
    }

    /// Makes this the cluster service's private key, and keeps another one beside it. This blocks.
    ///
    /// # Errors
    /// When the file can't be written.
    pub fn adopt_private_key(&self, private: &[u8]) -> Result<(), IdentityError> {
        let path = self.operator();
        create_private_folder(&self.folder)?;
        if let Ok(former) = fs::read(&path).map(Zeroizing::new)
            && *former != private
        {
            let _ = fs::remove_file(path.with_extension("pub"));
            fs::rename(&path, path.with_extension(set_aside()?)).map_err(file(&path))?;
        }
        write_new(&path, private).map(drop).map_err(file(&path))
    }

    /// The file with the cluster service's key.
    /// Reads the cluster service's key, if it has one, and creates none.
    ///
    /// # Errors
    /// When it is unusable.
    pub fn check(&self) -> Result<(), IdentityError> {
        let path = self.operator();
        if path.try_exists().is_ok_and(|exists| !exists) { Ok(()) } else { load(&path).map(drop) }
    }

    fn operator(&self) -> PathBuf {
        self.folder.join("operator.der")
    }

    /// The file with the private key of this member.
    pub fn path(&self, set: &str, name: &str) -> PathBuf {
        self.folder.join(set).join(format!("{name}.der"))
    }

    /// The keys at these paths. Creates missing ones.
    fn at_paths(&self, paths: Vec<PathBuf>) -> Result<Vec<MemberKey>, IdentityError> {
        let missing: Vec<_> = paths.iter().filter(|path| !path.exists()).cloned().collect();
        for path in &missing {
            create_private_folder(path.parent().unwrap_or(&self.folder))?;
        }
        in_parallel(&missing, |path| install(path, &self.unused()?))?;
        paths.into_iter().map(load_public).collect()
    }

    /// Runs a blocking function on another thread.
    pub async fn beside<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, IdentityError> + Send + 'static,
    ) -> Result<T, IdentityError> {
        let identities = self.clone();
        match tokio::task::spawn_blocking(move || work(&identities)).await {
            Ok(done) => done,
            // After a panic, which is already logged, or at the end of the runtime.
            Err(_) => std::future::pending().await,
        }
    }

    /// This many new key pairs, which the caller has to store. This blocks.
    ///
    /// # Errors
    /// When keys can't be created.
    #[cfg(feature = "kubernetes")]
    pub fn fresh(&self, count: usize) -> Result<Vec<NewKeyPair>, IdentityError> {
        let made = Mutex::new(Vec::with_capacity(count));
        let keep = |identity: Identity| {
            let fresh = NewKeyPair { private: identity.to_pkcs8(), public: identity.public_key().clone() };
            made.lock().expect("nothing panics while it is held").push(fresh);
        };
        in_parallel(&vec![(); count], |()| self.unused().map(keep))?;
        Ok(made.into_inner().expect("nothing panicked while it was held"))
    }

    /// Creates spare key pairs until there are `stock` of them. This blocks.
    ///
    /// # Errors
    /// When keys can't be created.
    pub fn stock(&self, stock: usize) -> Result<(), IdentityError> {
        while self.spares().len() < stock {
            let identity = generate()?;
            self.spares().push(identity);
        }
        Ok(())
    }

    /// All sets with keys, by name.
    ///
    /// # Errors
    /// When files can't be read or are not keys.
    pub fn sets(&self) -> Result<Vec<SetKeys>, IdentityError> {
        let Ok(entries) = fs::read_dir(&self.folder) else {
            return Ok(Vec::new());
        };
        let mut names: Vec<_> =
            entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
        names.sort_unstable();
        names.retain(|name| exists(&self.path(name, &member(None))));
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let operator = self.at_paths(vec![self.operator()])?.remove(0).public;
        let keys = |set: String| {
            let paths =
                (0..).map(|index| self.path(&set, &member(Some(index)))).take_while(|path| exists(path));
            Ok(SetKeys {
                worker: load_public(self.path(&set, &member(None)))?,
                replicas: paths.map(load_public).collect::<Result<_, _>>()?,
                operator: operator.clone(),
                set,
            })
        };
        names.into_iter().map(keys).collect()
    }

    /// Deletes the private keys of sets that will never be created again: those of which `is_over` is true for the
    /// name of the function. This blocks.
    ///
    /// # Errors
    /// When files can't be read or deleted, or a public key is missing and can't be derived.
    pub fn retire(&self, is_over: impl Fn(&str) -> bool) -> Result<(), IdentityError> {
        let Ok(folders) = fs::read_dir(&self.folder) else { return Ok(()) };
        for folder in folders.filter_map(|entry| Some(entry.ok()?.path())) {
            let function = folder.file_name().and_then(|name| name.to_str()?.rsplit_once('-'));
            if !folder.is_dir() || function.is_none_or(|(function, _)| !is_over(function)) {
                continue;
            }
            let files =
                fs::read_dir(&folder).map_err(file(&folder))?.filter_map(|entry| Some(entry.ok()?.path()));
            // A Mac adds a hidden file with the same extension beside each key.
            let is_hidden =
                |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
            let is_key = |path: &PathBuf| {
                path.extension().is_some_and(|extension| extension == "der") && !is_hidden(path)
            };
            for private in files.filter(is_key) {
                load_public(private.clone())?;
                fs::remove_file(&private).map_err(file(&private))?;
            }
        }
        Ok(())
    }

    /// Deletes the key pairs of a set of which `is_former` is true for the name. This blocks.
    ///
    /// # Errors
    /// When files can't be deleted.
    pub fn forget(&self, set: &str, is_former: impl Fn(&str) -> bool) -> Result<(), IdentityError> {
        let files =
            fs::read_dir(self.folder.join(set)).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut former =
            files.filter(|path| path.file_stem().and_then(|name| name.to_str()).is_some_and(&is_former));
        former.try_for_each(|path| fs::remove_file(&path).map_err(file(&path)))
    }

    /// A spare key, or else a new one.
    fn unused(&self) -> Result<Identity, IdentityError> {
        let spare = self.spares().pop();
        spare.map_or_else(generate, Ok)
    }

    fn spares(&self) -> MutexGuard<'_, Vec<Identity>> {
        self.spares.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether there is a key pair at this path, or at least its public key.
fn exists(path: &Path) -> bool {
    path.exists() || path.with_extension("pub").exists()
}

/// Reads a private key.
///
/// # Errors
/// When the file can't be read or is not a private key.
pub fn load(path: &Path) -> Result<Identity, IdentityError> {
    let der = Zeroizing::new(fs::read(path).map_err(file(path))?);
    Identity::from_pkcs8(&der).map_err(|source| IdentityError::Private { path: path.into(), source })
}

/// 32 bytes from the operating system's generator.
///
/// # Errors
/// When the system provides none.
pub fn seed() -> Result<[u8; 32], IdentityError> {
    use ring::rand::{SecureRandom, SystemRandom};
    let mut seed = [0; 32];
    SystemRandom::new().fill(&mut seed).map_err(|_| IdentityError::Randomness)?;
    Ok(seed)
}

fn generate() -> Result<Identity, IdentityError> {
    Identity::generate(&mut SeedRng::new(seed()?)).map_err(IdentityError::Generation)
}

/// The members of a set with this many replicas: the worker, which has no index, and the replicas.
pub fn members(replicas: u32) -> impl Iterator<Item = Option<u32>> {
    std::iter::once(None).chain((0..replicas).map(Some))
}

/// The name of a member's key files.
pub fn member(index: Option<u32>) -> String {
    index.map_or_else(|| "worker".into(), |index| format!("replica-{index}"))
}

/// The name of the key files of the replica that joined its group with a configuration, or with the genesis.
pub fn replica(index: u32, number: u64) -> String {
    match number {
        0 => member(Some(index)),
        _ => format!("{}.{number}", member(Some(index))),
    }
}

/// The number of the configuration in a name that [`replica`] has made; `None` for the genesis.
pub fn joined(name: &str) -> Option<u64> {
    name.strip_prefix("replica-")?.split_once('.')?.1.parse().ok()
}

/// Reads the public key, and derives it from the private key only if its file is missing. Checking a private
/// key takes much longer than reading a public one, and the control plane never signs with it.
fn load_public(path: PathBuf) -> Result<MemberKey, IdentityError> {
    let beside = path.with_extension("pub");
    let public = match fs::read(&beside) {
        Ok(der) => PublicKey::from_der(der.into())
            .map_err(|source| IdentityError::Public { path: beside, source })?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let public = load(&path)?.public_key().clone();
            write_new(&beside, &public.to_der()).map_err(file(&beside))?;
            public
        }
        Err(source) => return Err(IdentityError::File { path: beside, source }),
    };
    Ok(MemberKey { path, public })
}

/// Writes a key pair. If another process does the same, the private key that was written first is valid for
/// both.
fn install(path: &Path, identity: &Identity) -> Result<(), IdentityError> {
    // If the private key was moved away, an existing public key belongs to another pair. If another process
    // has just written it, it is derived again.
    let public = path.with_extension("pub");
    let _ = fs::remove_file(&public);
    if write_new(path, &identity.to_pkcs8()).map_err(file(path))? {
        write_new(&public, &identity.public_key().to_der()).map_err(file(&public))?;
    }
    Ok(())
}

/// A unique ending for the name of a key that another one replaces.
///
/// # Errors
/// When there are no random bytes.
pub fn set_aside() -> Result<String, IdentityError> {
    Ok(format!("replaced-{}", quorate_formats::hex::encode(&seed()?[..4])))
}

fn create_private_folder(path: &Path) -> Result<(), IdentityError> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(file(path))
}

fn file(path: &Path) -> impl FnOnce(io::Error) -> IdentityError + '_ {
    |source| IdentityError::File { path: path.into(), source }
}

/// Processes the items on as many threads as there are cores, and returns the first error.
fn in_parallel<T: Sync>(
    items: &[T],
    work: impl Fn(&T) -> Result<(), IdentityError> + Sync,
) -> Result<(), IdentityError> {
    let threads = thread::available_parallelism().map_or(1, NonZeroUsize::get).min(items.len());
    let next = AtomicUsize::new(0);
    let run = || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            work(item)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(run)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("making keys does not panic"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_that_is_created_again_has_its_former_keys() {
        let data = tempfile::tempdir().unwrap();
        let identities = Identities::at(data.path());
        let first = identities.obtain("add-0", 1).unwrap();
        let again = identities.obtain("add-0", 1).unwrap();
        assert_eq!(first.worker.public, again.worker.public);
        assert_eq!(first.replicas[0].public, again.replicas[0].public);
        assert_ne!(first.worker.public, first.replicas[0].public);
        assert_eq!(load(&first.worker.path).unwrap().public_key(), &first.worker.public);
        assert_eq!(identities.sets().unwrap().len(), 1);
    }

    #[test]
    fn only_the_public_keys_of_removed_functions_stay() {
        let data = tempfile::tempdir().unwrap();
        let identities = Identities::at(data.path());
        for set in ["price-v1-0", "price-v1-1", "price-v2-0"] {
            identities.obtain(set, 1).unwrap();
        }
        let keys = || {
            let sets = identities.sets().unwrap().into_iter();
            let keys =
                sets.map(|set| (set.set, set.worker.public, set.replicas[0].public.clone(), set.operator));
            keys.collect::<Vec<_>>()
        };
        let before = keys();
        identities.retire(|function| function == "price-v1").unwrap();
        identities.retire(|function| function == "price-v1").unwrap();
        assert_eq!(keys(), before);
        let private =
            |set| identities.path(set, "worker").exists() || identities.path(set, "replica-0").exists();
        assert_eq!(["price-v1-0", "price-v1-1", "price-v2-0"].map(private), [false, false, true]);
    }

    #[test]
    fn both_keys_of_a_pair_are_replaced_if_the_private_one_is_missing() {
        let data = tempfile::tempdir().unwrap();
        let identities = Identities::at(data.path());
        let before = identities.obtain("add-0", 0).unwrap().worker;
        fs::remove_file(&before.path).unwrap();
        let after = identities.obtain("add-0", 0).unwrap().worker;
        assert_ne!(after.public, before.public);
        assert_eq!(load(&after.path).unwrap().public_key(), &after.public);
    }

    #[test]
    fn a_spare_key_is_used_once_and_is_not_on_disk_before() {
        let data = tempfile::tempdir().unwrap();
        let identities = Identities::at(data.path());
        identities.stock(1).unwrap();
        assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
        let spare = identities.spares()[0].public_key().clone();
        let set = identities.clone().obtain("mul-0", 1).unwrap();
        let keys = [&set.worker.public, &set.replicas[0].public, &set.operator];
        assert_eq!(keys.iter().filter(|key| ***key == spare).count(), 1);
        assert!(identities.spares().is_empty());
    }

    #[test]
    fn processes_that_create_the_same_set_concurrently_use_the_same_keys() {
        let data = tempfile::tempdir().unwrap();
        let identities = Identities::at(data.path());
        let keys: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = (0..3)
                .map(|_| scope.spawn(|| identities.obtain("sub-0", 0).unwrap().worker.public))
                .collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert!(keys.iter().all(|key| *key == keys[0]));
        assert_eq!(load(&data.path().join("identities/sub-0/worker.der")).unwrap().public_key(), &keys[0]);
    }

    #[cfg(feature = "kubernetes")]
    #[test]
    fn fresh_keys_come_from_the_stock_and_are_not_stored() {
        let data = tempfile::tempdir().unwrap();
        let identities = Identities::at(data.path());
        identities.stock(1).unwrap();
        let spare = identities.spares()[0].public_key().clone();
        let fresh = identities.fresh(2).unwrap();
        assert_eq!(fresh.iter().filter(|identity| identity.public == spare).count(), 1);
        for identity in &fresh {
            assert_eq!(Identity::from_pkcs8(&identity.private).unwrap().public_key(), &identity.public);
        }
        assert_eq!(fs::read_dir(data.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_the_owner_can_read_private_keys() {
        use std::os::unix::fs::PermissionsExt;
        let data = tempfile::tempdir().unwrap();
        let set = Identities::at(data.path()).obtain("add-0", 0).unwrap();
        let mode = fs::metadata(&set.worker.path).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0);
    }
}
