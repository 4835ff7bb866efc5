//! Changes a running group.

use std::{
    fs::File,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::timeout;

use super::{
    Client, Error, GroupFile, Role, backup, blocking, create_key, directory::Directory, file::ClientEntry,
    folder,
};
use crate::{
    crypto::PublicKey,
    group::{ClientId, ReplicaId},
    membership::{Reconfigure, ReconfigureRefused},
    runtime::ClientFailed,
};

/// How long an executed order may take to come into force.
const PATIENCE: Duration = Duration::from_secs(60);

fn unnamed(seat: ClientId) -> String {
    format!("unnamed-{seat}")
}

/// The holder of a group's operator key.
///
/// Each change needs 2f + 1 running replicas, and rewrites the group file. If it fails or is interrupted, it may have taken effect
/// nevertheless: repeat it with the same arguments to complete it. Any other change fails once if the file lacks an earlier one,
/// and says what to correct in it, which completes the earlier one.
#[derive(Debug)]
pub struct Operator(Client<()>);

impl Operator {
    /// Connects with the operator's key in a folder.
    ///
    /// # Errors
    /// When the key is not the operator's, or 2f + 1 replicas do not answer within ten seconds.
    pub async fn connect(group_file: impl AsRef<Path>, folder: impl AsRef<Path>) -> Result<Self, Error> {
        let directory = Directory::open(group_file.as_ref(), folder.as_ref())?;
        if !directory.file().is_operator(directory.identity.public_key()) {
            return Err(Error::invalid(folder.as_ref(), "its key is not that of the group's operator"));
        }
        Client::connect_to(directory).await.map(Self)
    }

    /// Gives a replica's place to a new one at this address, with the [key](super#keys-and-the-group-file) in the folder of its name.
    ///
    /// Start the new replica with the rewritten group file. It fetches the state and the log. Wait until it
    /// [is ready](super::Replica::ready) before you replace or stop another one.
    ///
    /// # Errors
    /// When there is no such replica, its folder has a key that the group has had before, or the group does not answer.
    pub async fn replace_replica(&self, name: &str, address: &str) -> Result<(), Error> {
        let (mut file, _lock) = self.begin().await?;
        let replica = file
            .replicas
            .get_mut(name)
            .ok_or_else(|| Error::Setup(format!("the group has no replica {name:?}")))?;
        let id = ReplicaId(replica.id);
        replica.address = address.into();
        file.check().map_err(Error::Setup)?;
        let key = self.key_of(name).await?;
        if file.replica_keys().any(|known| *known == key) {
            let advice = "the group already has or had this key; to replace the replica, move the folder away, or leave only a new public.key in it \
                          (if only its address has changed, edit the group file)";
            return Err(Error::invalid(&self.folder_of(name), advice));
        }
        self.order(&mut file, &key, |now| {
            let latest = now.chain.latest();
            let order =
                Reconfigure { replacements: vec![(id, key.clone())], ..Reconfigure::unsigned(latest) };
            (latest.replicas[id.index()] != key).then_some(order)
        })
        .await?;
        self.finish(file)
    }

    /// Adds a client with the [key](super#keys-and-the-group-file) in the folder of its name.
    ///
    /// # Errors
    /// When the name or the key is taken, or the group does not answer.
    pub async fn add_client(&self, name: &str, role: Role) -> Result<(), Error> {
        let (mut file, _lock) = self.begin().await?;
        let seats = role.seats()?;
        let entry = ClientEntry { id: 0, may_follow: role.may_follow };
        if file.clients.insert(name.into(), entry.clone()).is_some() {
            return Err(Error::Setup(format!("the group already has a client {name:?}")));
        }
        file.check().map_err(Error::Setup)?;
        let key = self.key_of(name).await?;
        if let Some(seat) = file.seats(&key).first() {
            file.clients.remove(&unnamed(*seat));
        }
        // A key is often removed because it was stolen, and its folder may still be here.
        let had_key = |number| file.chain.get(number).is_some_and(|former| former.clients.contains(&key));
        let was_removed = file.seats(&key).is_empty() && (0..file.chain.latest().number).any(had_key);
        if was_removed || file.clients.values().any(|client| file.key_of(client) == Some(&key)) {
            return Err(Error::invalid(
                &self.folder_of(name),
                "the group already has or had this key; move the folder away",
            ));
        }
        self.order(&mut file, &key, |now| {
            let latest = now.chain.latest();
            let clients =
                (0..).skip(latest.clients.len()).take(seats).map(|id| (ClientId(id), key.clone())).collect();
            now.seats(&key).is_empty().then(|| Reconfigure { clients, ..Reconfigure::unsigned(latest) })
        })
        .await?;
        file.clients.insert(name.into(), ClientEntry { id: file.seats(&key)[0].0, ..entry });
        self.finish(file)
    }

    /// Removes a client. The calls of its running processes fail from then on.
    ///
    /// # Errors
    /// When there is no such client, or the group does not answer.
    pub async fn remove_client(&self, name: &str) -> Result<(), Error> {
        let (mut file, _lock) = self.begin().await?;
        let client = file
            .clients
            .remove(name)
            .ok_or_else(|| Error::Setup(format!("the group has no client {name:?}")))?;
        let own = self.0.directory.identity.public_key();
        self.order(&mut file, own, |now| {
            let key = now.key_of(&client).filter(|key| *key != own)?;
            let clients = now.seats(key).into_iter().map(|seat| (seat, own.clone())).collect();
            Some(Reconfigure { clients, ..Reconfigure::unsigned(now.chain.latest()) })
        })
        .await?;
        self.finish(file)
    }

    /// Writes the state with every answered command into a file, which it replaces as a whole. That file is all that
    /// [`Plan::restore`](super::Plan::restore) needs. It has no log and no private key.
    ///
    /// # Errors
    /// When the group does not answer, or the file can't be written.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<(), Error> {
        let path = path.as_ref().to_owned();
        let backup = self.0.backup().await?;
        let file = self.0.group();
        blocking(move || backup::write(&path, &file.chain, &backup)).await
    }

    fn folder_of(&self, name: &str) -> PathBuf {
        folder::parent(&self.0.directory.path).join(name)
    }

    async fn key_of(&self, name: &str) -> Result<PublicKey, Error> {
        let folder = self.folder_of(name);
        blocking(|| create_key(folder)).await
    }

    /// Waits for other changes of the group file, and reads it.
    async fn begin(&self) -> Result<(GroupFile, File), Error> {
        let directory = &self.0.directory;
        let home = folder::parent(&directory.path).to_owned();
        let lock = blocking(move || folder::lock(&home)).await?;
        let file = GroupFile::read(&directory.path)?;
        directory.adopt(file.clone()).map_err(|reason| Error::invalid(&directory.path, reason))?;
        Ok((file, lock))
    }

    /// Fails if the group has new keys besides `own` whose names or addresses the file lacks. It adds them, so that it fails only once.
    fn refuse_outdated_file(&self, now: &GroupFile, own: &PublicKey) -> Result<(), Error> {
        let path = &self.0.directory.path;
        let stored = GroupFile::read(path)?;
        let mut file = GroupFile { chain: now.chain.clone(), ..stored.clone() };
        let mut news = Vec::new();
        for replica in stored.chain.latest().other_replicas(file.chain.latest()).iter() {
            let key = file.chain.latest().replicas.get(replica.index()).cloned();
            news.push((
                key,
                format!(
                    "the replica {} has a new key, and perhaps another address",
                    self.0.directory.describe(replica)
                ),
            ));
        }
        for (seat, key) in (0..).map(ClientId).zip(file.chain.latest().clients.clone()) {
            if !file.is_operator(&key) && file.client_name(seat).is_none() {
                file.clients.insert(unnamed(seat), ClientEntry { id: seat.0, may_follow: false });
                news.push((
                    Some(key),
                    format!("there is another client, which is now listed as {}", unnamed(seat)),
                ));
            }
        }
        if news.iter().all(|(key, _)| key.as_ref() == Some(own)) {
            return Ok(());
        }
        self.finish(file)?;
        let news = news.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("; ");
        Err(Error::invalid(
            path,
            format!(
                "it has missed a change: {news}; use the latest copy, or correct this one, and try again"
            ),
        ))
    }

    /// Submits the order for `key` that the group still needs until it needs none, and puts the proof into `file`.
    async fn order(
        &self,
        file: &mut GroupFile,
        key: &PublicKey,
        needed: impl Fn(&GroupFile) -> Option<Reconfigure>,
    ) -> Result<(), Error> {
        use ReconfigureRefused::{OtherBase, Pending};
        let directory = &self.0.directory;
        loop {
            let now = directory.file();
            self.refuse_outdated_file(&now, key)?; // an interrupted change may come into force at any time
            let Some(order) = needed(&now) else {
                file.chain = now.chain.clone();
                return Ok(());
            };
            let order = &order
                .signed_with_shared_keys(now.chain.latest(), &directory.identity)
                .map_err(ClientFailed::from)?;
            match self.0.attempt(|client| async move { client.reconfigure(order.clone()).await }).await {
                Ok(_) | Err(Error::Call(ClientFailed::Reconfigure(OtherBase | Pending))) => {}
                Err(error) => return Err(error),
            }
            timeout(PATIENCE, directory.reaches(order.number))
                .await
                .map_err(|_| ClientFailed::Deadline(PATIENCE))?;
        }
    }

    fn finish(&self, file: GroupFile) -> Result<(), Error> {
        file.write(&self.0.directory.path)?;
        self.0.directory.adopt(file).map_err(Error::Setup)
    }
}
