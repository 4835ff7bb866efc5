//! Watches the worker sets in the store and informs the event loop.

use super::event::Event;
use quorate_engines::{Engine, store::StoreError};
use quorate_records::set::SetRecord;
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// The pause after the store could not be reached.
const REST: Duration = Duration::from_millis(200);

/// Lists the sets and then watches their changes. Lists them again if changes were missed. Ends with the event loop.
pub(super) async fn watch(engine: Arc<Engine>, events: mpsc::Sender<Event>) {
    while !events.is_closed() {
        if let Err(error) = follow(&engine, &events).await {
            tracing::warn!(%error, "can't watch the worker sets; retrying");
            tokio::time::sleep(REST).await;
        }
    }
}

async fn follow(engine: &Engine, events: &mpsc::Sender<Event>) -> Result<(), StoreError> {
    let (listing, mut changes) = SetRecord::table(engine.store()).watch().await?;
    let mut event = Event::Sets(listing.readable.into_values().collect());
    while events.send(event).await.is_ok()
        && let Some(change) = changes.next().await?
    {
        event = change.record.map_or(Event::NoSet(change.name), |record| Event::Set(Box::new(record)));
    }
    Ok(())
}
