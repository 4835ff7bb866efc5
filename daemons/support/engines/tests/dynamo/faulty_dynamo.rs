//! A proxy in front of moto. It forwards one request at a time, because moto does not check a condition and
//! write atomically, and it injects the faults that a test specifies.

use crate::http::Http;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{net::TcpListener, sync::oneshot, task::JoinHandle};

/// The fault of a request.
pub(crate) enum InjectedFault {
    /// The request is answered with this status and code instead of being forwarded.
    Refused(u16, &'static str),
    /// The request is forwarded, and the connection breaks before the answer.
    AnswerLost,
    /// The connection breaks before the request is forwarded.
    Cut,
    /// Only the first entry of the batch is forwarded. The others are reported as unprocessed.
    FirstOnly,
    /// Reports the arrival of the request to the first channel, and forwards it after a message on the second
    /// one.
    Held(oneshot::Sender<()>, oneshot::Receiver<()>),
    /// No fault.
    Right,
}

/// A server on a free loopback port.
pub(crate) struct FaultyDynamo {
    /// `http://127.0.0.1:PORT`.
    pub(crate) endpoint: String,
    state: Arc<State>,
    serving: JoinHandle<()>,
}

struct State {
    moto: String,
    client: Http,
    one_at_a_time: tokio::sync::Mutex<()>,
    script: Mutex<VecDeque<(&'static str, InjectedFault)>>,
    lasting: Mutex<Option<(&'static str, u16, &'static str)>>,
    seen: Mutex<Vec<String>>,
}

impl FaultyDynamo {
    pub(crate) async fn start(moto: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
        let state = Arc::new(State {
            moto: moto.to_owned(),
            client: Http::new(Duration::from_secs(60)),
            one_at_a_time: tokio::sync::Mutex::default(),
            script: Mutex::default(),
            lasting: Mutex::default(),
            seen: Mutex::default(),
        });
        let serving = tokio::spawn(serve(listener, Arc::clone(&state)));
        Self { endpoint, state, serving }
    }

    /// Sets the faults of the next requests of an operation, in this order. Later requests succeed.
    pub(crate) fn next(&self, operation: &'static str, wrong: impl IntoIterator<Item = InjectedFault>) {
        let mut script = self.state.script.lock().expect("nobody panicked");
        script.extend(wrong.into_iter().map(|wrong| (operation, wrong)));
    }

    /// From now on, refuses all requests of an operation that have no other fault.
    pub(crate) fn refuse(&self, operation: &'static str, status: u16, code: &'static str) {
        *self.state.lasting.lock().expect("nobody panicked") = Some((operation, status, code));
    }

    /// Stops refusing requests.
    pub(crate) fn heal(&self) {
        *self.state.lasting.lock().expect("nobody panicked") = None;
    }

    /// The number of received requests of an operation.
    pub(crate) fn seen(&self, operation: &str) -> usize {
        self.state.seen.lock().expect("nobody panicked").iter().filter(|seen| *seen == operation).count()
    }
}

impl Drop for FaultyDynamo {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

async fn serve(listener: TcpListener, state: Arc<State>) {
    // Connections end with the server.
    let mut connections = tokio::task::JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let state = Arc::clone(&state);
        connections.spawn(async move {
            let service = service_fn(|request| answer(Arc::clone(&state), request));
            // An error is expected here, because it closes the connection without an answer.
            let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

async fn answer(state: Arc<State>, request: Request<Incoming>) -> io::Result<Response<Full<Bytes>>> {
    let target = request.headers()["x-amz-target"].to_str().expect("ASCII").to_owned();
    let operation = target.rsplit('.').next().expect("one piece at least").to_owned();
    let body = request.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
    state.seen.lock().expect("nobody panicked").push(operation.clone());
    match state.wrong(&operation) {
        InjectedFault::Right => state.pass(&target, body).await,
        InjectedFault::Refused(status, code) => Ok(refused(status, code)),
        InjectedFault::Cut => Err(io::ErrorKind::ConnectionReset.into()),
        InjectedFault::AnswerLost => {
            state.pass(&target, body).await?;
            Err(io::ErrorKind::ConnectionReset.into())
        }
        InjectedFault::Held(came, go_on) => {
            came.send(()).expect("the test waits");
            go_on.await.expect("the test lets it go on");
            state.pass(&target, body).await
        }
        InjectedFault::FirstOnly => {
            let mut batch: Value = serde_json::from_slice(&body).expect("JSON");
            let tables = batch["RequestItems"].as_object_mut().expect("tables");
            let (table, items) = tables.iter_mut().next().expect("one table");
            let left = items.as_array_mut().expect("requests").split_off(1);
            let left = json!({ "UnprocessedItems": { table.clone(): left } });
            state.pass(&target, batch.to_string().into()).await?;
            Ok(Response::new(left.to_string().into()))
        }
    }
}

impl State {
    fn wrong(&self, operation: &str) -> InjectedFault {
        let mut script = self.script.lock().expect("nobody panicked");
        if let Some(at) = script.iter().position(|(of, _)| *of == operation) {
            return script.remove(at).expect("it is there").1;
        }
        match *self.lasting.lock().expect("nobody panicked") {
            Some((of, status, code)) if of == operation => InjectedFault::Refused(status, code),
            _ => InjectedFault::Right,
        }
    }

    async fn pass(&self, target: &str, body: Bytes) -> io::Result<Response<Full<Bytes>>> {
        let _alone = self.one_at_a_time.lock().await;
        let request = self
            .client
            .post(&self.moto)
            .header("x-amz-target", target)
            .header("content-type", "application/x-amz-json-1.0")
            // moto has separate tables for each region, which it reads from this header.
            .header(
                "authorization",
                "AWS4-HMAC-SHA256 Credential=test/20260101/eu-west-1/dynamodb/aws4_request, \
                 SignedHeaders=host, Signature=0",
            )
            .body(body);
        let answer = request.send().await.map_err(io::Error::other)?;
        let mut response = Response::new(Full::new(answer.body));
        *response.status_mut() = answer.status;
        Ok(response)
    }
}

fn refused(status: u16, code: &str) -> Response<Full<Bytes>> {
    let body = json!({ "__type": format!("com.amazonaws.dynamodb.v20120810#{code}"), "message": "Because." });
    let mut response = Response::new(body.to_string().into());
    *response.status_mut() = status.try_into().expect("a status");
    response
}
