//! Requests the first worker of functions without workers from the cluster service.

use super::event::Event;
use quorate_engines::Engine;
use quorate_formats::function::Function;
use quorate_records::set::DaemonRecord;
use quorate_transport::{
    network::Network,
    proto::{ScaleRequest, cluster_client::ClusterClient},
    tls::Role,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// The time limit for a request, including the connection.
const CALL: Duration = Duration::from_secs(1);
/// The pause after a failed request, because the cluster service may just be starting.
const PAUSE: Duration = Duration::from_millis(20);
const TRIES: u32 = 25;

/// Requests a worker for each function that arrives through `wanted`, until that channel closes. The event
/// loop repeats a function if it still has no worker after a while.
pub(super) async fn run(
    engine: Arc<Engine>,
    network: Network,
    mut wanted: mpsc::UnboundedReceiver<Function>,
    events: mpsc::Sender<Event>,
) {
    while let Some(function) = wanted.recv().await {
        let mut functions = BTreeSet::from([function]);
        while let Ok(function) = wanted.try_recv() {
            functions.insert(function);
        }
        for _ in 0..TRIES {
            match tokio::time::timeout(CALL, ask(&engine, &network, &mut functions, &events)).await {
                Ok(Ok(())) => break,
                Ok(Err(error)) => tracing::debug!(%error, "can't ask the cluster service for workers yet"),
                Err(_) => tracing::debug!("the cluster service did not answer within {CALL:?}"),
            }
            tokio::time::sleep(PAUSE).await;
        }
        if !functions.is_empty() {
            tracing::warn!(?functions, "functions have no workers, and the cluster service is not reachable");
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum AskError {
    #[error(transparent)]
    Store(#[from] quorate_engines::store::StoreError),
    #[error("no cluster service is running")]
    NoService,
    #[error(transparent)]
    Refused(#[from] tonic::Status),
}

/// Requests a worker for each of these functions, and removes those whose request succeeded.
async fn ask(
    engine: &Engine,
    network: &Network,
    functions: &mut BTreeSet<Function>,
    events: &mpsc::Sender<Event>,
) -> Result<(), AskError> {
    let address = DaemonRecord::running(engine.store(), "cluster")
        .await?
        .find_map(|record| record.address)
        .ok_or(AskError::NoService)?;
    let mut client = ClusterClient::new(network.channel(&address, Role::Control.name(), CALL)?);
    while let Some(&function) = functions.first() {
        let request = ScaleRequest {
            function: function.name().into(),
            desired: 1,
            at_least: true,
            reason: "a request needs the function, which has no worker".into(),
        };
        match client.scale(request).await {
            Ok(_) => {}
            // If the event loop has ended, its requests start again elsewhere.
            Err(refused) if refused.code() == tonic::Code::NotFound => {
                let _ = events.send(Event::Removed(function)).await;
            }
            Err(refused) => return Err(refused.into()),
        }
        functions.remove(&function);
    }
    Ok(())
}
