//! Receives the bodies of requests, with limits on their size, their time and the memory of all of them.

use super::problem::WithDetail;
use crate::api::Problem;
use axum::{
    body::{Body, Bytes},
    http::{HeaderMap, header},
};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use quorate_http::server::Requests;
use quorate_request::ProblemKind;
use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

/// The size limit for bodies other than submissions.
const SMALL_BODY_BYTES: usize = 4096;

/// Time limit for receiving a body. A large one has as long as it takes at the least rate.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: usize = 256 << 10;

/// How long the rest of a body that nobody reads is received and discarded, and how long the client may send
/// nothing meanwhile.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);
const SILENCE: Duration = Duration::from_secs(2);

/// Total size of the bodies that are being received.
const BODIES_BYTES: usize = 64 << 20;

/// The beginning of each body, which does not count towards the total size, so that large bodies never keep
/// small ones out. The number of connections limits its memory.
const BEGINNING_BYTES: usize = 8 << 10;

/// Limits the memory for bodies that are being received.
pub(super) struct Bodies(Semaphore);

impl Bodies {
    /// There is always room for one body of the largest allowed size.
    pub(super) fn new(body_bytes: usize) -> Self {
        Self(Semaphore::new(kibibytes(BODIES_BYTES.max(body_bytes)) as usize))
    }

    /// Reads a body of a limited size that is not compressed.
    pub(super) async fn read(
        &self,
        headers: &HeaderMap,
        body: Body,
        limit: (usize, &str),
    ) -> Result<Bytes, Problem> {
        let encodings = headers.get_all(header::CONTENT_ENCODING).iter();
        if let Some(encoding) =
            encodings.into_iter().find(|encoding| !encoding.as_bytes().eq_ignore_ascii_case(b"identity"))
        {
            let encoding = String::from_utf8_lossy(encoding.as_bytes());
            return Err(ProblemKind::EncodedBody
                .with(format!("send it uncompressed, without `Content-Encoding: {encoding:.40}`")));
        }
        self.read_as_sent(headers, body, limit).await
    }

    /// Reads a body of a limited size.
    pub(super) async fn read_as_sent(
        &self,
        headers: &HeaderMap,
        body: Body,
        (bytes_max, limit): (usize, &str),
    ) -> Result<Bytes, Problem> {
        let fits = |bytes| match bytes > bytes_max {
            true => Err(ProblemKind::BodyTooLarge.with(format!("the body is over {limit} ({bytes_max})"))),
            false => Ok(()),
        };
        let declared = declared_bytes(headers).unwrap_or(0);
        fits(declared)?;
        let limit = BODY_TIMEOUT.max(Duration::from_secs((declared / BYTES_PER_SECOND_MIN) as u64));
        timeout(limit, self.receive(body, fits))
            .await
            .map_err(|_| ProblemKind::BodyTimeout.with(format!("the body did not arrive within {limit:?}")))?
    }

    /// Reads a body that has only a few short fields.
    pub(super) async fn read_small(&self, headers: &HeaderMap, body: Body) -> Result<Bytes, Problem> {
        self.read(headers, body, (SMALL_BODY_BYTES, "what this takes")).await
    }

    /// The room of a body of which nothing has arrived.
    fn room(&self) -> SemaphorePermit<'_> {
        self.0.try_acquire_many(0).expect("this semaphore is never closed")
    }

    /// Enlarges the room of a body of which so many bytes have arrived.
    fn grow<'a>(&'a self, room: &mut SemaphorePermit<'a>, arrived: usize) -> Result<(), Problem> {
        let needed = kibibytes(arrived.saturating_sub(BEGINNING_BYTES));
        let taken = u32::try_from(room.num_permits()).unwrap_or(u32::MAX);
        let more = self.0.try_acquire_many(needed.saturating_sub(taken));
        room.merge(
            more.map_err(|_| {
                ProblemKind::Overloaded.with("too many large bodies are being received at once")
            })?,
        );
        Ok(())
    }

    async fn receive(
        &self,
        mut body: Body,
        fits: impl Fn(usize) -> Result<(), Problem>,
    ) -> Result<Bytes, Problem> {
        let (mut room, mut arrived) = (self.room(), Vec::new());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                ProblemKind::MalformedBody.with(format!("the body is incomplete: {error}"))
            })?;
            let Ok(data) = frame.into_data() else { continue };
            let bytes = arrived.len() + data.len();
            fits(bytes)?;
            self.grow(&mut room, bytes)?;
            arrived.extend_from_slice(&data);
        }
        Ok(arrived.into())
    }
}

/// The length that a request states for its body.
pub(super) fn declared_bytes(headers: &HeaderMap) -> Option<usize> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

fn kibibytes(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}

/// A body on its way from the client.
///
/// A client that is still sending when its connection closes may get an error in place of the answer. If the
/// gateway answers before it has read the whole body, the rest is therefore received and discarded.
pub(super) struct ArrivingBody {
    /// `None` after its end.
    body: Option<Incoming>,
    /// Whether the client waits until it is asked for the body (`Expect: 100-continue`).
    is_held_back: bool,
    requests: Requests,
}

impl ArrivingBody {
    pub(super) fn new(headers: &HeaderMap, body: Incoming, requests: Requests) -> Self {
        let is_held_back = headers.contains_key(header::EXPECT);
        Self { body: Some(body).filter(|body| !body.is_end_stream()), is_held_back, requests }
    }
}

impl hyper::body::Body for ArrivingBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let polled = Pin::new(body).poll_frame(context);
        self.is_held_back = false;
        match &polled {
            Poll::Pending => self.requests.wait_for_client(),
            Poll::Ready(frame) => {
                self.requests.go_on();
                if !matches!(frame, Some(Ok(_))) {
                    self.body = None;
                }
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for ArrivingBody {
    fn drop(&mut self) {
        let Some(mut rest) = self.body.take().filter(|_| !self.is_held_back) else { return };
        let discard = async move { while let Ok(Some(Ok(_))) = timeout(SILENCE, rest.frame()).await {} };
        // There is no runtime any more when the process ends.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(timeout(DISCARD_TIMEOUT, discard));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_that_have_arrived_take_room_and_small_bodies_need_none() {
        let bodies = Bodies::new(1 << 20);
        let (mut first, mut second) = (bodies.room(), bodies.room());
        for arrived in [1, 4096, BODIES_BYTES] {
            bodies.grow(&mut first, arrived).expect("there is room");
        }
        bodies.grow(&mut second, 2 * BEGINNING_BYTES).expect("there is room");
        assert_eq!(bodies.grow(&mut second, 4 * BEGINNING_BYTES).expect_err("full").kind, "overloaded");
        bodies.grow(&mut bodies.room(), BEGINNING_BYTES).expect("it is small");
        drop(first);
        bodies.grow(&mut second, 4 * BEGINNING_BYTES).expect("there is room again");
    }

    #[test]
    fn the_largest_allowed_body_fits_an_empty_budget() {
        let bodies = Bodies::new(BODIES_BYTES * 2);
        assert!(bodies.grow(&mut bodies.room(), BODIES_BYTES * 2).is_ok());
    }
}
