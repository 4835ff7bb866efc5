//! Watches the worker sets in the store and informs the event loop.

use super::event::Event;
use quorate_engines::{
    Engine,
    store::{Change, Entry, StoreError},
};
use quorate_records::set::{SETS, SetRecord};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// The pause after the store could not be reached.
const REST: Duration = Duration::from_millis(200);

/// The event loop has ended.
struct Ended;

/// Lists the sets and then watches their changes. Lists them again if changes were missed. Never returns.
pub(super) async fn watch(engine: Arc<Engine>, events: mpsc::Sender<Event>) {
    loop {
        match follow(&engine, &events).await {
            Err(Ended) => return,
            Ok(StoreError::Compacted(_)) => {}
            Ok(error) => {
                tracing::warn!(%error, "can't watch the worker sets; retrying");
                tokio::time::sleep(REST).await;
            }
        }
    }
}

async fn follow(engine: &Engine, events: &mpsc::Sender<Event>) -> Result<StoreError, Ended> {
    let (entries, revision) = match engine.store().list(SETS).await {
        Ok(listed) => listed,
        Err(error) => return Ok(error),
    };
    let records = entries.iter().filter_map(read).collect();
    events.send(Event::Sets(records)).await.map_err(|_| Ended)?;
    let mut changes = match engine.store().watch(SETS, revision.next()).await {
        Ok(changes) => changes,
        Err(error) => return Ok(error),
    };
    while let Some(change) = changes.recv().await {
        let event = match change {
            Ok(Change::Put(entry)) => read(&entry).map(|record| Event::Set(Box::new(record))),
            Ok(Change::Deleted { key, .. }) => {
                key.strip_prefix(SETS).map(|name| Event::NoSet(name.to_owned()))
            }
            Err(error) => return Ok(error),
        };
        if let Some(event) = event {
            events.send(event).await.map_err(|_| Ended)?;
        }
    }
    Ok(StoreError::Compacted(revision))
}

fn read(entry: &Entry) -> Option<SetRecord> {
    serde_json::from_slice(&entry.value)
        .inspect_err(
            |error| tracing::error!(key = %entry.key, %error, "ignored the malformed record of a worker set"),
        )
        .ok()
}
