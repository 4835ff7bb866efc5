//! Sends and receives saved states, which may be larger than the memory.

use super::{Client, ClientError, WAIT, escaped, query};
use crate::api::{Restoration, Restored};
use bytes::{Bytes, BytesMut};
use futures::stream;
use http_body_util::{BodyExt, Empty, Limited, StreamBody};
use hyper::{Method, body::Frame, header::CONTENT_TYPE};
use std::time::Duration;
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

/// How long the platform may be silent while it prepares or sends a state.
const SILENCE: Duration = WAIT.saturating_mul(4);
/// How long a restore may take.
const RESTORE: Duration = Duration::from_secs(6 * 3600);
/// The size of the parts in which a file is sent, and the most of a problem document that is read.
const PART_BYTES: usize = 256 << 10;

impl Client {
    /// Appends a function's state to a file, and tells `progress` the length of each part. With `proven`, it is the newest
    /// one that a replica can prove without the others. The first `skip` replicas are not asked.
    ///
    /// # Errors
    /// A problem that the platform reports, a connection error, or [`ClientError::File`].
    pub async fn save(
        &mut self,
        name: &str,
        (proven, skip): (bool, usize),
        to: &mut File,
        progress: impl Fn(usize),
    ) -> Result<(), ClientError> {
        let path = format!("/v1/functions/{}/backup?proven={proven}&skip={skip}", escaped(name));
        let request = self
            .request(Method::GET, &path)
            .body(Empty::new().map_err(|never| match never {}).boxed_unsync());
        let request = request.map_err(|error| self.foreign(error.to_string()))?;
        let late = |_| ClientError::TimedOut { id: None };
        let response = timeout(SILENCE, self.begin(request)).await.map_err(late)??;
        let (status, mut body) = (response.status(), response.into_body());
        if !status.is_success() {
            let body = Limited::new(body, PART_BYTES).collect().await.map_err(|error| self.broken(error))?;
            return self.understand(status, &body.to_bytes());
        }
        while let Some(frame) = timeout(SILENCE, body.frame()).await.map_err(late)? {
            let part = frame.map_err(|error| self.broken(error))?.into_data().unwrap_or_default();
            to.write_all(&part).await.map_err(ClientError::File)?;
            progress(part.len());
        }
        to.flush().await.map_err(ClientError::File)
    }

    /// Replaces a function's state by that in a file, and tells `progress` the length of each part.
    ///
    /// # Errors
    /// A problem that the platform reports, or a connection error.
    pub async fn restore(
        &mut self,
        name: &str,
        how: Restoration,
        from: File,
        progress: impl Fn(usize) + Send + 'static,
    ) -> Result<Restored, ClientError> {
        let parts = stream::try_unfold((from, progress), |(mut from, progress)| async move {
            let mut part = BytesMut::with_capacity(PART_BYTES);
            from.read_buf(&mut part).await?;
            progress(part.len());
            Ok((!part.is_empty()).then(|| (Frame::data(Bytes::from(part)), (from, progress))))
        });
        let request =
            self.request(Method::PUT, &format!("/v1/functions/{}/backup?{}", escaped(name), query(&how)));
        let request = request
            .header(CONTENT_TYPE, "application/octet-stream")
            .body(StreamBody::new(parts).boxed_unsync());
        let (status, body) =
            self.exchange(request.map_err(|error| self.foreign(error.to_string()))?, RESTORE).await?;
        self.understand(status, &body)
    }
}
