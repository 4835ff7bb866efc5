//! Creates a group.

use std::{
    collections::{BTreeMap, HashMap},
    fs, io,
    num::NonZeroU32,
    path::{Path, PathBuf},
};

use super::{
    Error, GroupFile, backup, create_key,
    file::{self, ClientEntry, OPERATOR, ReplicaEntry},
    folder,
};
use crate::{
    crypto::SeedRng,
    group::{Configuration, GroupId, Limits},
    membership::{CLIENTS_PER_ORDER_MAX, Chain},
};

/// So that a scheduled backup does not end a repair.
pub(super) const OPERATOR_SEATS: usize = 4;
const LOG_MIB: u32 = 64;

/// What a client may do. By default, one process at a time uses its key, for commands and queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Role {
    seats: usize,
    pub(super) may_follow: bool,
}

impl Default for Role {
    fn default() -> Self {
        Self::shared(1)
    }
}

impl Role {
    /// Up to this many processes [share the key](super#clients-that-share-a-key), at most 64. For a Deployment, include the
    /// additional pods of a rolling update. With 1, the key is not shared.
    pub fn shared(processes: usize) -> Self {
        Self { seats: processes, may_follow: false }
    }

    /// It may also read [the log](super#the-log) and the whole state, which include what other clients have sent.
    pub fn following(self) -> Self {
        Self { may_follow: true, ..self }
    }

    pub(super) fn seats(self) -> Result<usize, Error> {
        match self.seats {
            1..=CLIENTS_PER_ORDER_MAX => Ok(self.seats),
            seats => Err(Error::Setup(format!(
                "1 to {CLIENTS_PER_ORDER_MAX} processes can share a key, not {seats}"
            ))),
        }
    }
}

/// The participants of a new group.
#[derive(Clone, Debug)]
#[must_use]
pub struct Plan {
    replicas: Vec<(String, String)>,
    clients: Vec<(String, Role)>,
    log_mib: u32,
    limits: Limits,
    backup: Option<PathBuf>,
}

impl Plan {
    /// Names `3f + 1` replicas, each with the `host:port` at which the others reach it.
    pub fn new(replicas: impl IntoIterator<Item = (impl ToString, impl ToString)>) -> Self {
        let replicas =
            replicas.into_iter().map(|(name, address)| (name.to_string(), address.to_string())).collect();
        Self { replicas, clients: Vec::new(), log_mib: LOG_MIB, limits: Limits::default(), backup: None }
    }

    /// Adds a client. The ids 0 to 3 belong to the operator, and the clients' seats follow in this order.
    pub fn client(mut self, name: impl ToString, role: Role) -> Self {
        self.clients.push((name.to_string(), role));
        self
    }

    /// Sets how much of the log each replica keeps, by default 64 MiB. An entry takes 47 bytes besides its operation and
    /// its result. A replica reads this from the group file at each start.
    pub fn log_mib(self, log_mib: u32) -> Self {
        Self { log_mib, ..self }
    }

    /// Replaces the default limits, which can't change later.
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Lets the group begin with the state in a [backup](super::Operator::backup). Each replica needs that file as
    /// `initial.backup` in its folder for its first start, and [`create`](Self::create) copies it there.
    pub fn restore(self, backup: impl Into<PathBuf>) -> Self {
        Self { backup: Some(backup.into()), ..self }
    }

    /// Writes the group file, and generates the [keys](super#keys-and-the-group-file) that the folders beside it lack.
    ///
    /// # Errors
    /// When the plan is invalid, the file exists, or a folder can't be written.
    pub fn create(self, group_file: impl AsRef<Path>) -> Result<GroupFile, Error> {
        let path = group_file.as_ref();
        let home = folder::parent(path);
        let log_mib =
            NonZeroU32::new(self.log_mib).ok_or(Error::Setup("the log needs at least 1 MiB".into()))?;
        self.check()?;
        let restores = self.backup.as_deref().map(backup::read).transpose()?.map(|(_, digest)| digest);
        fs::create_dir_all(home).map_err(Error::at(home))?;
        let _lock = folder::lock(home)?;
        let journals = self.replicas.iter().map(|(name, _)| home.join(name).join(super::replica::JOURNAL));
        if let Some(used) = [path.to_owned()].into_iter().chain(journals).find(|path| path.exists()) {
            let exists = io::Error::new(
                io::ErrorKind::AlreadyExists,
                "it exists; a new group needs a folder of its own",
            );
            return Err(Error::at(&used)(exists));
        }

        let mut owners = HashMap::new();
        let mut key_of = |name: &str| {
            let key = create_key(home.join(name))?;
            let other = owners.insert(key.clone(), name.to_owned());
            other.map_or(Ok(key), |other| Err(Error::Setup(format!("{other} and {name} have the same key"))))
        };
        let operator = key_of(OPERATOR)?;
        let voters = self.replicas.iter().map(|(name, _)| key_of(name)).collect::<Result<_, _>>()?;
        let mut seats = vec![operator.clone(); OPERATOR_SEATS];
        let mut clients = BTreeMap::new();
        for (name, role) in self.clients {
            let id = u32::try_from(seats.len()).unwrap_or(u32::MAX);
            seats.extend(vec![key_of(&name)?; role.seats()?]);
            clients.insert(name, ClientEntry { id, may_follow: role.may_follow });
        }
        let group = GroupId(*SeedRng::from_os().next_seed().first_chunk().expect("a seed is longer"));
        let genesis = Configuration {
            operator: Some(operator),
            limits: self.limits,
            ..Configuration::new(group, voters, seats)
        };
        genesis.validate().map_err(|error| Error::Setup(error.to_string()))?;

        let mut replicas = BTreeMap::new();
        for (id, (name, address)) in (0..).zip(self.replicas) {
            if let Some(backup) = &self.backup {
                let copy = |out: &mut dyn io::Write| io::copy(&mut fs::File::open(backup)?, out).map(drop);
                folder::write(&home.join(&name).join(backup::INITIAL), folder::Readers::Owner, copy)?;
            }
            replicas.insert(name, ReplicaEntry { id, address });
        }
        let file = GroupFile { log_mib, restores, replicas, clients, chain: Chain::new(genesis) };
        file.write(path)?;
        Ok(file)
    }

    fn check(&self) -> Result<(), Error> {
        let count = self.replicas.len();
        if count < 4 || count % 3 != 1 {
            return Err(Error::Setup(format!("a group has 3f + 1 replicas, such as 4 or 7, not {count}")));
        }
        let replicas: Vec<_> =
            self.replicas.iter().map(|(name, address)| (&name[..], &address[..])).collect();
        file::check(&replicas, self.clients.iter().map(|(name, _)| &name[..])).map_err(Error::Setup)?;
        self.clients.iter().try_for_each(|(_, role)| role.seats().map(drop))
    }
}
