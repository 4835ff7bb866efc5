//! Typed access to the metadata store. A [`Table`] has the JSON records whose keys begin with one prefix.
//!
//! A record that can't be parsed is not the same as a missing one, because daemons delete what belongs to no record. So
//! reading it by name fails, and a [`Listing`] keeps its name. A process logs each such record when it first meets it.

use bytes::Bytes;
use quorate_engines::store::{Change, Entry, Revision, Store, StoreError, Watch};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    marker::PhantomData,
    sync::{Mutex, PoisonError},
};

/// The most unreadable records of which a process remembers that it has logged them.
const LOGGED_MAX: usize = 1024;

/// The records of one type, by name. All methods fail when the store can't be reached.
pub struct Table<'a, T> {
    store: &'a dyn Store,
    prefix: &'static str,
    record: PhantomData<fn() -> T>,
}

/// A record that is damaged, or that a later version has written. A [`StoreError::Unavailable`] can have it as its source.
#[derive(Debug, thiserror::Error)]
#[error("the record `{key}` can't be read: {source}")]
#[non_exhaustive]
pub struct Unreadable {
    /// Its key in the store.
    pub key: String,
    /// Why.
    pub source: serde_json::Error,
}

/// The content of a table at one moment.
#[derive(Debug)]
#[non_exhaustive]
pub struct Listing<T> {
    /// The records that can be read, by name.
    pub readable: BTreeMap<String, T>,
    /// The others, by name.
    pub unreadable: BTreeMap<String, Unreadable>,
    /// The moment.
    pub revision: Revision,
}

/// The changes of a table.
pub struct Changes<'a, T> {
    table: Table<'a, T>,
    watch: Watch,
}

/// A record that was written or deleted.
#[derive(Debug)]
#[non_exhaustive]
pub struct Changed<T> {
    /// Its name.
    pub name: String,
    /// Its new content; `None` if it was deleted.
    pub record: Option<T>,
    /// The revision of the change.
    pub revision: Revision,
}

impl<'a, T: Serialize + DeserializeOwned> Table<'a, T> {
    /// The table of the keys that begin with `prefix`, which ends with a slash.
    #[must_use]
    pub fn new(store: &'a dyn Store, prefix: &'static str) -> Self {
        Self { store, prefix, record: PhantomData }
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn name(&self, key: &str) -> String {
        key[self.prefix.len()..].to_owned()
    }

    /// The record of a name. Fails if it is [`Unreadable`].
    pub async fn get(&self, name: &str) -> Result<Option<T>, StoreError> {
        Ok(self.store.get(&self.key(name)).await?.as_ref().map(decode).transpose()?)
    }

    /// All records.
    pub async fn list(&self) -> Result<Listing<T>, StoreError> {
        self.list_under("").await
    }

    /// The records whose names begin with `prefix`.
    pub async fn list_under(&self, prefix: &str) -> Result<Listing<T>, StoreError> {
        let (entries, revision) = self.store.list(&self.key(prefix)).await?;
        let mut listing = Listing { readable: BTreeMap::new(), unreadable: BTreeMap::new(), revision };
        for entry in entries {
            match decode(&entry) {
                Ok(record) => _ = listing.readable.insert(self.name(&entry.key), record),
                Err(error) => _ = listing.unreadable.insert(self.name(&entry.key), error),
            }
        }
        Ok(listing)
    }

    /// All records, and every change after them.
    pub async fn watch(self) -> Result<(Listing<T>, Changes<'a, T>), StoreError> {
        let listing = self.list().await?;
        let watch = self.store.watch(self.prefix, listing.revision.next()).await?;
        Ok((listing, Changes { table: self, watch }))
    }

    /// Writes a record, whatever was there before.
    pub async fn put(&self, name: &str, record: &T) -> Result<(), StoreError> {
        self.store.put(&self.key(name), encode(record), None).await.map(drop)
    }

    /// Writes a record unless its name is taken, and returns whether it did.
    pub async fn create(&self, name: &str, record: &T) -> Result<bool, StoreError> {
        Ok(self.swap(name, None, Some(record)).await?.is_some())
    }

    /// Deletes a record if it exists.
    pub async fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.store.delete(&self.key(name)).await.map(drop)
    }

    /// Changes a record by compare-and-swap; `None` stands for a missing one. After a concurrent write, `change` runs again.
    /// Returns its last result, and the new revision if it has changed anything. Fails if the record is [`Unreadable`].
    pub async fn update<R>(
        &self,
        name: &str,
        change: impl Fn(&mut Option<T>) -> R,
    ) -> Result<(R, Option<Revision>), StoreError>
    where
        T: Clone + PartialEq,
    {
        loop {
            let entry = self.store.get(&self.key(name)).await?;
            let before: Option<T> = entry.as_ref().map(decode).transpose()?;
            let mut after = before.clone();
            let result = change(&mut after);
            if after == before {
                return Ok((result, None));
            }
            if let Some(revision) = self.swap(name, entry.map(|entry| entry.revision), after.as_ref()).await?
            {
                return Ok((result, Some(revision)));
            }
        }
    }

    /// Returns `None` if the record has another revision than `seen`.
    async fn swap(
        &self,
        name: &str,
        seen: Option<Revision>,
        record: Option<&T>,
    ) -> Result<Option<Revision>, StoreError> {
        match self.store.compare_and_swap(&self.key(name), seen, record.map(encode), None).await {
            Err(StoreError::Conflict { .. }) => Ok(None),
            swapped => swapped.map(Some),
        }
    }
}

impl<T> Listing<T> {
    /// All records by name. Fails if one of them is unreadable.
    pub fn whole(self) -> Result<BTreeMap<String, T>, Unreadable> {
        self.unreadable.into_values().next().map_or(Ok(self.readable), Err)
    }
}

impl<T: Serialize + DeserializeOwned> Changes<'_, T> {
    /// The next change, or `None` if some were missed, so that the caller has to watch the table again. A record that becomes
    /// unreadable is only logged, and the caller keeps what it knows. This is cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Changed<T>>, StoreError> {
        loop {
            let change = match self.watch.recv().await {
                None | Some(Err(StoreError::Compacted(_))) => return Ok(None),
                Some(change) => change?,
            };
            let record = match &change {
                Change::Put(entry) => decode(entry).map(Some),
                Change::Deleted { .. } => Ok(None),
            };
            if let Ok(record) = record {
                return Ok(Some(Changed {
                    name: self.table.name(change.key()),
                    record,
                    revision: change.revision(),
                }));
            }
        }
    }
}

impl From<Unreadable> for StoreError {
    fn from(unreadable: Unreadable) -> Self {
        Self::Unavailable { source: Box::new(unreadable) }
    }
}

impl TryFrom<StoreError> for Unreadable {
    type Error = StoreError;

    fn try_from(error: StoreError) -> Result<Self, StoreError> {
        let StoreError::Unavailable { source } = error else { return Err(error) };
        source.downcast().map(|unreadable| *unreadable).map_err(|source| StoreError::Unavailable { source })
    }
}

/// Separates an unreadable record (the inner error), which concerns one function, from a failure of the whole store.
pub fn catch_unreadable<T>(result: Result<T, StoreError>) -> Result<Result<T, Unreadable>, StoreError> {
    result.map(Ok).or_else(|error| error.try_into().map(Err))
}

fn encode<T: Serialize>(record: &T) -> Bytes {
    serde_json::to_vec(record).expect("a record is plain data").into()
}

pub(crate) fn decode<T: DeserializeOwned>(entry: &Entry) -> Result<T, Unreadable> {
    serde_json::from_slice(&entry.value).map_err(|source| report(entry, source))
}

/// Daemons read their tables many times a second, so each revision is logged once.
fn report(entry: &Entry, source: serde_json::Error) -> Unreadable {
    static LOGGED: Mutex<BTreeSet<(String, Revision)>> = Mutex::new(BTreeSet::new());
    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    if logged.len() >= LOGGED_MAX {
        logged.pop_first();
    }
    if logged.insert((entry.key.clone(), entry.revision)) {
        tracing::error!(key = entry.key, error = %source, "a record in the metadata store can't be read");
    }
    Unreadable { key: entry.key.clone(), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_engines::{Durability, Engine, sqlite};

    fn open() -> (std::sync::Arc<Engine>, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        (sqlite::open(&folder.path().join("db"), Durability::Process).unwrap(), folder)
    }

    #[tokio::test]
    async fn concurrent_updates_all_count() {
        let (engine, _folder) = open();
        let table = Table::<u32>::new(engine.store(), "counts/");
        let add = |_| table.update("a", |count| *count.get_or_insert(0) += 1);
        futures::future::try_join_all((0..20).map(add)).await.unwrap();
        assert_eq!(table.update("a", |count| *count).await.unwrap(), (Some(20), None));
        table.update("a", Option::take).await.unwrap();
        assert_eq!(table.get("a").await.unwrap(), None);
    }

    #[tokio::test]
    async fn an_unreadable_record_is_never_taken_for_a_missing_one() {
        let (engine, _folder) = open();
        let table = Table::<u32>::new(engine.store(), "counts/");
        engine.store().put("counts/a", "?".into(), None).await.unwrap();
        assert!(!table.create("a", &1).await.unwrap() && table.create("b", &2).await.unwrap());
        assert_eq!(catch_unreadable(table.get("a").await).unwrap().unwrap_err().key, "counts/a");
        catch_unreadable(table.update("a", |count| *count = Some(1)).await).unwrap().unwrap_err();
        let listing = table.list().await.unwrap();
        assert_eq!(listing.readable, [("b".into(), 2)].into());
        assert_eq!(listing.whole().unwrap_err().key, "counts/a");
        catch_unreadable::<()>(Err(StoreError::Unavailable { source: "down".into() })).unwrap_err();
    }

    #[tokio::test]
    async fn a_watch_continues_its_listing_and_takes_damage_for_no_deletion() {
        let (engine, _folder) = open();
        let table = || Table::<u32>::new(engine.store(), "counts/");
        table().put("a", &1).await.unwrap();
        let (listing, mut changes) = table().watch().await.unwrap();
        assert_eq!(listing.readable["a"], 1);
        engine.store().put("counts/a", "?".into(), None).await.unwrap();
        table().put("b", &2).await.unwrap();
        table().delete("a").await.unwrap();
        for expected in [("b", Some(2)), ("a", None)] {
            let changed = changes.next().await.unwrap().unwrap();
            assert_eq!((&*changed.name, changed.record), expected);
        }
    }
}
