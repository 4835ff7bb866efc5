//! The direct path: a gateway hands over a request whose record it has stored, and receives the outcome in the response.
//!
//! The request runs like any other. It has no message and so no lease: the gateway sends one if the response fails or is late.

use super::Inbound;
use crate::event::{Capacity, Event, Ticket};
use quorate_request::Record;
use quorate_transport::proto::{RunRequest, RunResponse};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;
use tonic::Status;
use uuid::Uuid;

impl Inbound {
    /// `Scheduler.Run`.
    pub(crate) async fn run_directly(self: &Arc<Self>, offer: &RunRequest) -> Result<RunResponse, Status> {
        // The inbound queue may find a scheduler that knows the fields of a later release.
        let (Ok(id), Ok(request)) = (Uuid::from_slice(&offer.id), serde_json::from_slice(&offer.request))
        else {
            return Ok(RunResponse::default());
        };
        let Ok(seat) = self.room.enter(&request) else { return Ok(RunResponse::default()) };
        let RunRequest { accepted_ms, deadline_ms, expires_ms, alone_ms, is_forgotten, .. } = *offer;
        let record = Record { id, request, accepted_ms, deadline_ms, expires_ms, outcome: None };
        let (gateway, mut response) = mpsc::channel(1);
        let alone = Duration::from_millis(alone_ms);
        let ticket = Ticket { id, reply_to: None, handle: None, alone, gateway: Some(gateway), is_forgotten };
        let this = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(run) =
                this.start(&ticket, false, record, Capacity { _message: None, _seat: seat }).await
            {
                // If the event loop has ended, the response fails.
                let _ = this.events.send(Event::Offer(run.into())).await;
            }
        });
        let outcome =
            response.recv().await.ok_or_else(|| Status::aborted("the request has no outcome yet"))?;
        let json = |outcome| serde_json::to_vec(&outcome).expect("an outcome is plain data").into();
        Ok(RunResponse { outcome: outcome.map(json).unwrap_or_default() })
    }
}
