//! The group file. Its chain is the authority on keys, and the rest gives names, addresses and permissions to their places.

use std::{collections::BTreeMap, fs, num::NonZeroU32, path::Path};

use serde::{Deserialize, Serialize};

use super::{
    Error,
    folder::{self, Readers},
};
use crate::{
    crypto::PublicKey,
    group::{ClientId, ReplicaId},
    membership::Chain,
    runtime::AddressBook,
};

/// The name of the operator, and of the folder with that key.
pub(super) const OPERATOR: &str = "operator";

const HEADER: &str = "\
# A group of quorate-pbft. This file has no secrets, and every replica and client needs a copy.
# You may edit `address`, `may_follow` and `log_mib`. Each change of the group rewrites it without your comments.
";

/// The public description of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupFile {
    pub(super) log_mib: NonZeroU32,
    /// The digest of the backup with which the first replicas begin.
    pub(super) restores: Option<String>,
    pub(super) replicas: BTreeMap<String, ReplicaEntry>,
    #[serde(default)]
    pub(super) clients: BTreeMap<String, ClientEntry>,
    #[serde(rename = "keys", with = "keys")]
    pub(super) chain: Chain,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReplicaEntry {
    pub(super) id: u32,
    pub(super) address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClientEntry {
    /// Its first seat. The others have the same key in the chain.
    pub(super) id: u32,
    #[serde(default)]
    pub(super) may_follow: bool,
}

/// The chain stands in a table, so that it comes last in the file.
mod keys {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    use super::{Chain, folder};

    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Keys {
        chain: String,
    }

    pub(super) fn serialize<S: Serializer>(chain: &Chain, serializer: S) -> Result<S::Ok, S::Error> {
        Keys { chain: folder::to_lines(&chain.to_bytes()) }.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Chain, D::Error> {
        let bytes = folder::from_lines(&Keys::deserialize(deserializer)?.chain).map_err(Error::custom)?;
        Chain::from_bytes(&bytes).map_err(Error::custom)
    }
}

/// The host and the port of an address.
pub(super) fn split_address(address: &str) -> Result<(&str, u16), String> {
    let is_host =
        |host: &str| !host.is_empty() && !host.contains(['/', ' ']) && !["0.0.0.0", "[::]"].contains(&host);
    let split = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let split = split.filter(|(host, port)| is_host(host) && *port > 0);
    split.ok_or_else(|| format!("{address:?} is not a `host:port` at which the others can reach a replica"))
}

/// Checks names, which are also those of folders, and the replicas' addresses.
pub(super) fn check<'a>(
    replicas: &[(&'a str, &str)],
    clients: impl Iterator<Item = &'a str>,
) -> Result<(), String> {
    let mut names = vec![OPERATOR];
    for name in replicas.iter().map(|(name, _)| *name).chain(clients) {
        if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c)) {
            return Err(format!("the name {name:?} has to consist of letters, digits, `-` and `_`"));
        }
        if names.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Err(format!("the name {name:?} is taken"));
        }
        names.push(name);
    }
    for (index, (name, address)) in replicas.iter().enumerate() {
        split_address(address)?;
        if let Some((other, _)) = replicas[..index].iter().find(|(_, known)| known == address) {
            return Err(format!("the replicas {other} and {name} have the same address"));
        }
    }
    Ok(())
}

impl GroupFile {
    /// Reads a group file, and verifies the changes in it.
    ///
    /// # Errors
    /// When it can't be read or is invalid.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        Self::parse(&fs::read_to_string(path).map_err(Error::at(path))?)
            .map_err(|reason| Error::invalid(path, reason))
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let file: Self = toml::from_str(text).map_err(|error| error.to_string())?;
        file.check()?;
        Ok(file)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let count = self.chain.latest().n();
        if self.replicas.len() != count as usize
            || (0..count).any(|id| self.replica_name(ReplicaId(id)).is_none())
        {
            return Err(format!("it has to have {count} replicas, with the ids 0 to {}", count - 1));
        }
        if let Some((name, _)) = self.clients.iter().find(|(_, client)| self.key_of(client).is_none()) {
            return Err(format!("the client {name} has no key; only the operator can add a client"));
        }
        let replicas: Vec<_> =
            self.replicas.iter().map(|(name, replica)| (&name[..], &replica.address[..])).collect();
        check(&replicas, self.clients.keys().map(String::as_str))
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), Error> {
        let text = toml::to_string(self).expect("TOML has all these types");
        folder::write(path, Readers::All, |out| write!(out, "{HEADER}\n{text}"))
    }

    /// The group's configurations, with which you can verify receipts and backups.
    #[must_use]
    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    /// The name of a replica.
    #[must_use]
    pub fn replica_name(&self, id: ReplicaId) -> Option<&str> {
        self.replicas.iter().find(|(_, replica)| replica.id == id.0).map(|(name, _)| &name[..])
    }

    /// The name of the client that has a seat; `None` for the operator, and for a client that was removed.
    #[must_use]
    pub fn client_name(&self, id: ClientId) -> Option<&str> {
        let key = self.chain.latest().clients.get(id.index()).filter(|key| !self.is_operator(key))?;
        self.clients.iter().find(|(_, client)| self.key_of(client) == Some(key)).map(|(name, _)| &name[..])
    }

    pub(super) fn key_of(&self, client: &ClientEntry) -> Option<&PublicKey> {
        self.chain.latest().clients.get(client.id as usize)
    }

    pub(super) fn is_operator(&self, key: &PublicKey) -> bool {
        self.chain.latest().operator.as_ref() == Some(key)
    }

    /// The seats of a key. Those of removed clients have the operator's key, too, but stay empty.
    pub(super) fn seats(&self, key: &PublicKey) -> Vec<ClientId> {
        let all = (0..).map(ClientId).zip(&self.chain.latest().clients);
        let most = if self.is_operator(key) { super::plan::OPERATOR_SEATS } else { usize::MAX };
        all.filter(|(_, owner)| *owner == key).map(|(seat, _)| seat).take(most).collect()
    }

    pub(super) fn may_follow(&self, key: &PublicKey) -> bool {
        self.is_operator(key)
            || self.chain.latest().replicas.contains(key)
            || self.clients.values().any(|client| client.may_follow && self.key_of(client) == Some(key))
    }

    /// The keys of all replicas that the group has ever had.
    pub(super) fn replica_keys(&self) -> impl Iterator<Item = &PublicKey> {
        let newcomers =
            self.chain.successions().iter().flat_map(|succession| succession.reconfigure.newcomers());
        self.chain.genesis().replicas.iter().chain(newcomers.map(|(_, key)| key))
    }

    pub(super) fn addresses(&self) -> AddressBook {
        self.replicas.values().map(|replica| (ReplicaId(replica.id), &replica.address)).collect()
    }
}
