//! What a process knows of its group: the group file as it is now, and the later changes that others have proven.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustls::sign::CertifiedKey;
use tokio::{sync::watch, time::sleep};

use super::{Error, GroupFile, blocking, folder, session::TlsSession};
use crate::{
    crypto::{Identity, tls},
    group::ReplicaId,
    membership::Succession,
    runtime::{AddressBook, Protection, Secure, Session},
};

const RELOAD_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) identity: Identity,
    pub(super) addresses: watch::Sender<AddressBook>,
    own: Arc<CertifiedKey>,
    /// Its chain only grows.
    file: watch::Sender<Arc<GroupFile>>,
}

impl Directory {
    pub(super) fn open(path: &Path, folder: &Path) -> Result<Arc<Self>, Error> {
        let file = GroupFile::read(path)?;
        let identity = folder::identity(folder)?;
        let own = tls::own(&identity).map_err(|error| Error::Setup(format!("can't use TLS: {error}")))?;
        let addresses = watch::Sender::new(file.addresses());
        let path = std::path::absolute(path).map_err(Error::at(path))?;
        let directory =
            Arc::new(Self { path, identity, addresses, own, file: watch::Sender::new(file.into()) });
        let weak = Arc::downgrade(&directory);
        tokio::spawn(async move {
            let mut last = None;
            while let Some(directory) = weak.upgrade() {
                last = Some(blocking(move || directory.reload_unless(last)).await);
                sleep(RELOAD_PERIOD).await;
            }
        });
        Ok(directory)
    }

    /// Reads the file again, and takes it over if it is not as `last` time.
    fn reload_unless(&self, last: Option<Result<String, String>>) -> Result<String, String> {
        let text = fs::read_to_string(&self.path).map_err(|error| error.to_string());
        if last.as_ref() != Some(&text)
            && let Err(error) = text.clone().and_then(|text| self.adopt(GroupFile::parse(&text)?))
        {
            tracing::warn!(path = %self.path.display(), error, "going on with the former group file");
        }
        text
    }

    pub(super) fn adopt(&self, mut file: GroupFile) -> Result<(), String> {
        if file.chain.genesis() != self.file().chain.genesis() {
            return Err("it belongs to another group".into());
        }
        self.file.send_modify(|known| {
            if known.chain.latest().number >= file.chain.latest().number {
                file.chain = known.chain.clone();
            }
            self.addresses.send_replace(file.addresses());
            *known = file.into();
        });
        Ok(())
    }

    pub(super) fn file(&self) -> Arc<GroupFile> {
        Arc::clone(&self.file.borrow())
    }

    /// The number of the latest known configuration.
    pub(super) fn number(&self) -> u64 {
        self.file.borrow().chain.latest().number
    }

    pub(super) async fn reaches(&self, number: u64) {
        let _ = self.file.subscribe().wait_for(|file| file.chain.latest().number >= number).await;
    }

    /// Adds a succession to the chain, if it is the next one and valid.
    pub(super) fn learn(&self, succession: &Succession) {
        if succession.reconfigure.number == self.number() + 1 {
            self.file.send_modify(|file| _ = Arc::make_mut(file).chain.extend(succession.clone()));
        }
    }

    pub(super) fn protection(self: &Arc<Self>) -> Protection {
        Protection(Some(Arc::clone(self) as Arc<dyn Secure>))
    }

    pub(super) fn session_with(&self, peer: ReplicaId) -> TlsSession {
        TlsSession::dial(&self.own, self.file().chain.latest().replicas.get(peer.index()))
    }

    /// A replica's name and address, for a message.
    pub(super) fn describe(&self, replica: ReplicaId) -> String {
        let file = self.file();
        format!(
            "{} at {}",
            file.replica_name(replica).unwrap_or("?"),
            file.addresses().get(replica).unwrap_or("?")
        )
    }
}

impl Secure for Directory {
    fn dial(&self, peer: ReplicaId) -> Box<dyn Session> {
        Box::new(self.session_with(peer))
    }

    /// A former replica may connect, so that it can hear that it was replaced.
    fn accept(&self) -> Box<dyn Session> {
        let file = self.file();
        let mut keys: Vec<_> = file.replica_keys().chain(&file.chain.latest().clients).cloned().collect();
        keys.dedup();
        Box::new(TlsSession::accept(&self.own, keys))
    }
}
