//! The engines that a configuration can choose.
//!
//! Each has a module here with its [`Registration`]. The keys of the configuration, their errors and their table in the
//! documentation follow from it. It is compiled even without the engine's cargo feature, so that every build reads every
//! configuration.

mod aws;
mod etcd;
mod registration;
mod sqlite;

pub use crate::failure::Failure;
#[cfg(feature = "sqs")]
pub(crate) use aws::aws_config;
pub use registration::{Part, Parts, Registration, Setting, Settings, Setup, TextRule};

use crate::{
    bucket::{Bucket, split_url},
    bulk::{Bulk, BulkOptions},
    engine::{Durability, Engine},
};

use serde::{Deserialize, Serialize};
use std::{path::Path, sync::Arc};

/// All engines.
pub const ENGINES: &[Registration] = &[sqlite::SQLITE, aws::SQS, aws::DYNAMO, etcd::ETCD];

/// The name of the engine that keeps its data in the data folder.
pub const EMBEDDED: &str = sqlite::SQLITE.name;

/// The engines that can provide a part.
pub fn providers(part: Part) -> impl Iterator<Item = &'static Registration> {
    ENGINES.iter().filter(move |engine| engine.parts.contains(&part))
}

/// The settings of all engines.
pub fn settings() -> impl Iterator<Item = &'static Setting> {
    ENGINES.iter().flat_map(|engine| engine.settings)
}

/// The name of the engine for each part, and how to connect to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engines {
    /// The engine for queues.
    pub queues: String,
    /// The engine for records.
    pub records: String,
    /// The engine for metadata.
    pub store: String,
    /// The values of their settings.
    pub settings: Settings,
}

impl Default for Engines {
    fn default() -> Self {
        let [queues, records, store] = [EMBEDDED; 3].map(String::from);
        Self { queues, records, store, settings: Settings::defaults(settings()) }
    }
}

impl Engines {
    /// Whether an engine provides one of the parts.
    #[must_use]
    pub fn uses(&self, name: &str) -> bool {
        self.queues == name || self.records == name || self.store == name
    }

    /// Their places for bulk data.
    #[must_use]
    pub fn bulk(&self) -> Bulk {
        let settings = self.settings.clone();
        let options = BulkOptions {
            bucket: settings.text("aws.bucket"),
            shards: settings.number("dynamo.shards"),
            has_shared_records: self.records != EMBEDDED,
            has_shared_store: self.store != EMBEDDED,
        };
        Bulk::new(options, move |name| {
            let settings = settings.clone();
            Box::pin(async move { open_bucket(&settings, &format!("s3://{name}")).await })
        })
    }

    /// Opens each engine once. The embedded one has its file in `folder`.
    ///
    /// # Errors
    /// When the file can't be opened, or an engine can't be reached or rejects the connection.
    pub async fn open(&self, folder: &Path, durability: Durability) -> Result<Arc<Engine>, Failure> {
        let (mut all, bulk) = (Parts::default(), Arc::new(self.bulk()));
        for engine in ENGINES.iter().filter(|engine| self.uses(engine.name)) {
            let Some(open) = engine.open else { continue };
            let parts = open(Setup { settings: &self.settings, folder, durability, bulk: &bulk }).await?;
            let [queues, records, store] =
                [&self.queues, &self.records, &self.store].map(|name| name == engine.name);
            all = Parts {
                queues: all.queues.or(parts.queues.filter(|_| queues)),
                records: all.records.or(parts.records.filter(|_| records)),
                store: all.store.or(parts.store.filter(|_| store)),
                transactions: all.transactions.or(parts.transactions.filter(|_| queues && records)),
            };
        }
        let lacks = |name: &str, part: &str| format!("this program has no engine `{name}` for {part}");
        let store = all.store.ok_or_else(|| lacks(&self.store, "metadata"))?;
        if bulk.needs_layout() {
            bulk.read_layout(&*store).await?;
            tokio::spawn(Bulk::follow(Arc::downgrade(&bulk), Arc::downgrade(&store)));
        }
        Ok(Arc::new(Engine {
            queues: all.queues.ok_or_else(|| lacks(&self.queues, "queues"))?,
            records: all.records.ok_or_else(|| lacks(&self.records, "records"))?,
            store,
            bulk,
            transactions: all.transactions,
        }))
    }
}

/// The objects below `s3://BUCKET/PREFIX`. This sends no request.
///
/// # Errors
/// When the URL is malformed, or the program lacks the feature `s3`.
#[cfg_attr(not(feature = "s3"), expect(unused_variables))]
pub async fn open_bucket(settings: &Settings, url: &str) -> Result<Box<dyn Bucket>, Failure> {
    let (bucket, prefix) = split_url(url).ok_or("expected s3://BUCKET/PREFIX")?;
    cfg_select! {
        feature = "s3" => Ok(Box::new(crate::bucket::S3::new(&aws_config(settings).await, bucket, prefix))),
        _ => Err("this program was built without the cargo feature `s3`".into()),
    }
}

/// Finds a queue of an application by its name, URL or ARN.
///
/// # Errors
/// When it does not exist, SQS is unreachable, or the program lacks the feature `sqs`.
#[cfg_attr(not(feature = "sqs"), expect(unused_variables))]
pub async fn open_external_queue(
    settings: &Settings,
    address: &str,
) -> Result<Box<dyn crate::queue::external::ExternalQueue>, Failure> {
    cfg_select! {
        feature = "sqs" => Ok(Box::new(crate::queue::sqs::External::open(aws_config(settings).await, address).await?)),
        _ => Err("this program was built without the cargo feature `sqs`".into()),
    }
}
