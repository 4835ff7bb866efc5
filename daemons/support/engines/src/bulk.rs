//! Keeps modules and large payloads out of etcd and DynamoDB, in the bucket that `aws.bucket` names.
//!
//! Version 0.1.4 would not find them there, nor the records in further shards of the table's indexes. So both wait until the store
//! has a *layout*, which says that no such daemon is left. Whatever refers to an object also names its bucket, so a daemon reads
//! it whatever its own settings are.

use crate::{
    bucket::{Bucket, Unreadable},
    failure::Failure,
    store::{Store, StoreError},
};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    fmt,
    str::FromStr,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::{Mutex, watch};
use uuid::Uuid;

/// The key of the [`Layout`] in the store.
const LAYOUT: &str = "layout";

/// The shards of each index before there is a layout.
pub const FIRST_SHARDS: u8 = 8;

/// The pause between two reads of the [`Layout`].
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// What all daemons of a platform have in common. Backups do not have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Layout {
    /// Names the folder of this platform's modules. A platform that has started on a backup may use the same bucket.
    id: Uuid,
    /// The shards that new records go to. This never falls, because records keep their shard.
    shards: u8,
}

/// The address of an object, as `BUCKET/KEY`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    bucket: String,
    key: String,
}

impl fmt::Display for Place {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{}/{}", self.bucket, self.key)
    }
}

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (bucket, key) = text.split_once('/').ok_or("expected BUCKET/KEY")?;
        Ok(Self { bucket: bucket.into(), key: key.into() })
    }
}

/// What the settings say about bulk data.
#[derive(Default)]
pub(crate) struct BulkOptions {
    /// The bucket for new objects.
    pub(crate) bucket: Option<String>,
    pub(crate) shards: u8,
    /// Whether the records are outside the data folder.
    pub(crate) has_shared_records: bool,
    /// Whether the store is.
    pub(crate) has_shared_store: bool,
}

/// A client for a bucket, which is being opened.
type Opening = BoxFuture<'static, Result<Box<dyn Bucket>, Failure>>;

/// The places for bulk data. The default has none.
pub struct Bulk {
    options: BulkOptions,
    /// Opens the bucket of a name.
    open: Box<dyn Fn(String) -> Opening + Send + Sync>,
    layout: watch::Sender<Option<Layout>>,
    buckets: Mutex<HashMap<String, Arc<dyn Bucket>>>,
}

impl Default for Bulk {
    fn default() -> Self {
        let options = BulkOptions { shards: FIRST_SHARDS, ..BulkOptions::default() };
        Self::new(options, |name| {
            Box::pin(async move { Err(format!("there is no client for the bucket {name}").into()) })
        })
    }
}

impl fmt::Debug for Bulk {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("Bulk").field("bucket", &self.bucket_name()).finish_non_exhaustive()
    }
}

impl Bulk {
    /// It has no places until it has [read](Self::read_layout) or [written](Self::write_layout) a layout.
    pub(crate) fn new(
        options: BulkOptions,
        open: impl Fn(String) -> Opening + Send + Sync + 'static,
    ) -> Self {
        Self { options, open: Box::new(open), layout: watch::Sender::default(), buckets: Mutex::default() }
    }

    /// Uses a client that is already open for the bucket of this name.
    #[must_use]
    pub fn with_bucket(mut self, name: &str, bucket: Arc<dyn Bucket>) -> Self {
        self.buckets.get_mut().insert(name.into(), bucket);
        self
    }

    /// The bucket for new objects.
    #[must_use]
    pub fn bucket_name(&self) -> Option<String> {
        self.options.bucket.clone()
    }

    /// Whether a layout makes a difference with these engines.
    #[must_use]
    pub fn needs_layout(&self) -> bool {
        self.options.has_shared_records || self.options.has_shared_store
    }

    /// Whether the new formats may be written.
    #[must_use]
    pub fn is_final(&self) -> bool {
        self.layout.borrow().is_some()
    }

    /// Whether the store's layout has all that the settings ask for.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.is_final() && self.shards_to_write() == self.shards_to_read()
    }

    /// The number of shards for new records.
    #[must_use]
    pub fn shards_to_write(&self) -> u8 {
        self.layout.borrow().map_or(FIRST_SHARDS, |layout| layout.shards.max(FIRST_SHARDS))
    }

    /// The number of shards that may have records. The table may have outlived the store.
    #[must_use]
    pub fn shards_to_read(&self) -> u8 {
        self.options.shards.max(self.shards_to_write())
    }

    /// Takes over the layout that the store has.
    ///
    /// # Errors
    /// When the store can't be reached.
    pub async fn read_layout(&self, store: &dyn Store) -> Result<(), StoreError> {
        let stored = store.get(LAYOUT).await?.and_then(|entry| serde_json::from_slice(&entry.value).ok());
        self.layout.send_modify(|known| *known = stored.or(*known));
        Ok(())
    }

    /// Lets all daemons begin with the new formats and with the shards of these settings. There is no way back.
    ///
    /// # Errors
    /// When the store can't be reached, or another daemon does the same just now.
    pub async fn write_layout(&self, store: &dyn Store) -> Result<(), StoreError> {
        let entry = store.get(LAYOUT).await?;
        let former = entry.as_ref().and_then(|entry| serde_json::from_slice::<Layout>(&entry.value).ok());
        let layout = Layout {
            id: former.map_or_else(Uuid::now_v7, |former| former.id),
            shards: former.map_or(0, |former| former.shards).max(self.shards_to_read()),
        };
        let value = serde_json::to_vec(&layout).expect("it is plain data").into();
        store.compare_and_swap(LAYOUT, entry.map(|entry| entry.revision), Some(value), None).await?;
        self.layout.send_replace(Some(layout));
        Ok(())
    }

    /// Reads the layout again and again, for as long as the engine exists.
    pub(crate) async fn follow(this: Weak<Self>, store: Weak<dyn Store>) {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let Some((this, store)) = this.upgrade().zip(store.upgrade()) else { return };
            // An older layout is still right.
            let _ = this.read_layout(&*store).await;
        }
    }

    /// Where a module goes, unless it stays in the store. The backup of a single machine copies only its database.
    #[must_use]
    pub fn place_of_module(&self, digest: &str) -> Option<Place> {
        let id = self.layout.borrow().filter(|_| self.options.has_shared_store)?.id;
        Some(Place { bucket: self.bucket_name()?, key: format!("modules/{id}/{digest}") })
    }

    /// Where a part of a record goes, unless it stays in the table. S3 divides its load by the beginnings of the names.
    #[must_use]
    pub fn place_of_payload(&self, name: impl fmt::Display) -> Option<Place> {
        let bucket = self.bucket_name().filter(|_| self.is_final())?;
        Some(Place { bucket, key: format!("payloads/{name}") })
    }

    async fn bucket(&self, Place { bucket: name, .. }: &Place) -> Result<Arc<dyn Bucket>, Failure> {
        let mut buckets = self.buckets.lock().await;
        if !buckets.contains_key(name) {
            let bucket = (self.open)(name.clone()).await?;
            buckets.insert(name.clone(), bucket.into());
        }
        Ok(Arc::clone(&buckets[name]))
    }

    /// Writes an object.
    ///
    /// # Errors
    /// When S3 is unreachable or refuses.
    pub async fn put(&self, place: &Place, content: &[u8]) -> Result<(), Failure> {
        self.bucket(place).await?.put(&place.key, content.to_vec()).await
    }

    /// Reads an object; `None` if it is gone, or this daemon may not read it.
    ///
    /// # Errors
    /// When another attempt may help.
    pub async fn get(&self, place: &Place) -> Result<Option<Vec<u8>>, Failure> {
        match self.bucket(place).await?.get(&place.key).await {
            Err(error) if error.is::<Unreadable>() => {
                tracing::warn!(%place, %error, "can't read an object");
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// Deletes an object if it exists.
    ///
    /// # Errors
    /// When S3 is unreachable or refuses.
    pub async fn delete(&self, place: &Place) -> Result<(), Failure> {
        self.bucket(place).await?.delete(&place.key).await
    }

    /// Writes, reads and deletes an object in a folder of the bucket, if there is a bucket.
    ///
    /// # Errors
    /// When S3 is unreachable or refuses.
    pub async fn try_out(&self, folder: &str) -> Result<(), Failure> {
        let Some(bucket) = self.bucket_name() else { return Ok(()) };
        let place = Place { bucket, key: format!("{folder}/check-{}", Uuid::now_v7()) };
        self.put(&place, &[]).await?;
        self.bucket(&place).await?.get(&place.key).await?;
        self.delete(&place).await
    }
}
