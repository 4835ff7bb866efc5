//! The gRPC service `States`: what the control plane asks of a state besides calls.

use super::{Keepers, UPKEEP, idle::Purpose, versions::Successor, wanted::Wanted};
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use quorate_formats::{
    encoding::Encoded,
    state::{Order, Reply, outbox::Post},
};
use quorate_transport::proto::{
    self, CheckpointRequest, CheckpointResponse, CloseRequest, CloseResponse, DeployRequest, DeployResponse,
    DrainRequest, DrainResponse, RestoreNews, RestorePart, StateChanges, StateOrder, StateReply,
    states_server::States,
};
use std::{sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// How long a backup may hold the calls.
const HOLD: Duration = Duration::from_secs(40);

pub(in crate::worker) struct StatesService(pub(in crate::worker) Arc<Keepers>);

fn told((reply, reason): (Reply, String)) -> Response<StateReply> {
    Response::new(StateReply { bytes: reply.to_bytes(), reason, ..StateReply::default() })
}

async fn restore(
    keepers: &Keepers,
    mut file: Streaming<RestorePart>,
    fenced: Option<oneshot::Sender<()>>,
) -> Result<StateReply, Status> {
    let first = file.message().await?.ok_or_else(|| Status::cancelled("the file was cut off"))?;
    let _visit = keepers.activity.enter(if first.keeps_time { Purpose::Duty } else { Purpose::Use })?;
    let ((reply, reason), report) = keepers.restore(first, file, fenced).await?;
    Ok(StateReply { bytes: reply.to_bytes(), reason, report: report.to_bytes() })
}

#[tonic::async_trait]
impl States for StatesService {
    type RestoreBehindFenceStream = BoxStream<'static, Result<RestoreNews, Status>>;
    type CheckpointStream = BoxStream<'static, Result<CheckpointResponse, Status>>;

    async fn settle(&self, request: Request<proto::Operation>) -> Result<Response<proto::Outcome>, Status> {
        let _visit = self.0.activity.enter(Purpose::Use)?;
        let outcome = self.0.answer(request.get_ref()).await;
        outcome.map(Response::new).map_err(|(_, detail)| Status::unavailable(detail))
    }

    async fn ask(&self, request: Request<StateOrder>) -> Result<Response<StateReply>, Status> {
        let order = Order::from_bytes(request.into_inner().bytes);
        let _visit = match order {
            // The cluster service and the followers of events ask for these all the time.
            Some(Order::Lineage | Order::Events(_)) => None,
            Some(Order::Status | Order::Lanes | Order::Load) => Some(self.0.activity.enter(Purpose::Look)?),
            _ => Some(self.0.activity.enter(Purpose::Use)?),
        };
        let mut reply = match order {
            // A migration may see the time, which is only fresh in an ordered operation.
            Some(Order::Try(install)) => {
                // A deployment goes first, and the gateway then repeats the dry run.
                self.0.with_module(install, Order::Try, &Successor(self.0.wanted.subscribe())).await
            }
            Some(
                order @ (Order::Status
                | Order::Lineage
                | Order::List(_)
                | Order::Alarms(_)
                | Order::FailedAlarms
                | Order::Lanes
                | Order::Load
                | Order::Letters(_)
                | Order::Events(_)),
            ) => self.0.explained(&order, true).await,
            _ => return Err(Status::invalid_argument("this order would change the state")),
        };
        if let Ok((reply, _)) = &mut reply {
            self.0.running.explain(reply);
        }
        reply.map(told).map_err(|(_, detail)| Status::unavailable(detail))
    }

    async fn post(&self, request: Request<StateOrder>) -> Result<Response<StateReply>, Status> {
        let (keepers, order) = (Arc::clone(&self.0), Order::from_bytes(request.into_inner().bytes));
        // If its client leaves, the replicas still execute the order, and a backup has to wait for it.
        let posted = tokio::spawn(async move {
            let _visit = keepers.activity.enter(Purpose::Use)?;
            let reply = match order {
                Some(Order::Post(deliver @ (Post::Deliver(_) | Post::Press(_)))) => {
                    keepers.post(deliver).await
                }
                Some(Order::Post(Post::Intervene(intervention))) => keepers.intervene(intervention).await,
                _ => return Err(Status::invalid_argument("this order is the worker's own")),
            };
            reply.map(|reply| told((reply, String::new()))).map_err(|(_, detail)| Status::unavailable(detail))
        });
        posted.await.map_err(|error| Status::internal(error.to_string()))?
    }

    async fn await_change(&self, request: Request<StateChanges>) -> Result<Response<StateChanges>, Status> {
        let (seen, mut changes) = (request.get_ref().count, self.0.changes.subscribe());
        // A call that a former worker has submitted can change the state, too.
        let _ = tokio::time::timeout(UPKEEP, changes.wait_for(|count| *count != seen)).await;
        let count = *changes.borrow();
        Ok(Response::new(StateChanges { count }))
    }

    async fn checkpoint(
        &self,
        request: Request<CheckpointRequest>,
    ) -> Result<Response<Self::CheckpointStream>, Status> {
        let (keepers, (to, responses)) = (Arc::clone(&self.0), mpsc::channel(1));
        tokio::spawn(async move {
            let _visit = match keepers.activity.enter(Purpose::Look) {
                Ok(visit) => visit,
                Err(closed) => return drop(to.send(Err(closed)).await),
            };
            let hold = async {
                let _calls = if request.get_ref().hold { Some(keepers.calls.write().await) } else { None };
                let taken = if request.get_ref().only_hold {
                    Ok(0)
                } else {
                    keepers.checkpoint().await.map(|sequence| sequence.0)
                };
                let taken = taken.map_err(|error| Status::unavailable(error.to_string()));
                let _ = to.send(taken.map(|sequence| CheckpointResponse { sequence })).await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                _ = tokio::time::timeout(HOLD, hold) => {}
                () = to.closed() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(responses).boxed()))
    }

    async fn restore(
        &self,
        request: Request<Streaming<RestorePart>>,
    ) -> Result<Response<StateReply>, Status> {
        restore(&self.0, request.into_inner(), None).await.map(Response::new)
    }

    async fn restore_behind_fence(
        &self,
        request: Request<Streaming<RestorePart>>,
    ) -> Result<Response<Self::RestoreBehindFenceStream>, Status> {
        let (keepers, (fenced, is_fenced)) = (Arc::clone(&self.0), oneshot::channel());
        let notice = stream::once(is_fenced).filter_map(async |sent| sent.ok().map(|()| Ok(None)));
        let end = async move { restore(&keepers, request.into_inner(), Some(fenced)).await.map(Some) };
        let news = stream::select(notice, stream::once(end));
        Ok(Response::new(news.map_ok(|reply| RestoreNews { reply }).boxed()))
    }

    async fn drain(&self, _: Request<DrainRequest>) -> Result<Response<DrainResponse>, Status> {
        let keepers = Arc::clone(&self.0);
        // A worker that has begun to drain has to end, also if its client leaves.
        let drained = tokio::spawn(async move {
            let _visit = keepers.activity.enter(Purpose::Use)?;
            keepers.drain().await;
            keepers.activity.expect_end();
            Ok(Response::new(DrainResponse {}))
        });
        drained.await.map_err(|error| Status::internal(error.to_string()))?
    }

    async fn deploy(&self, request: Request<DeployRequest>) -> Result<Response<DeployResponse>, Status> {
        let _visit = self.0.activity.enter(Purpose::Use)?;
        let read = tokio::task::spawn_blocking(|| Wanted::handed_over(request.into_inner())).await;
        let wanted = read.map_err(|error| Status::internal(error.to_string()))?;
        self.0.hand_over(wanted.map_err(Status::invalid_argument)?);
        Ok(Response::new(DeployResponse {}))
    }

    async fn close(&self, request: Request<CloseRequest>) -> Result<Response<CloseResponse>, Status> {
        self.0.close(request.get_ref()).await.map(Response::new)
    }
}
