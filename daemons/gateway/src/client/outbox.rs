//! Shows and changes the outbox of a function.

use super::{Client, ClientError, GRACE, WAIT, escaped};
use crate::api::{MessagePart, OutboxChange, OutboxChanged, OutboxStatus};
use bytes::Bytes;
use hyper::Method;

impl Client {
    /// Returns what waits in a function's outbox.
    ///
    /// # Errors
    /// When the function does not exist or keeps no state, or the platform does not answer.
    pub async fn outbox(&mut self, name: &str) -> Result<OutboxStatus, ClientError> {
        self.call(Method::GET, &format!("/v1/functions/{}/outbox", escaped(name)), Bytes::new(), WAIT + GRACE)
            .await
    }

    /// Returns its first messages, or those after the `next` of an earlier answer.
    ///
    /// # Errors
    /// As [`outbox`](Self::outbox).
    pub async fn outbox_messages(&mut self, name: &str, from: &str) -> Result<MessagePart, ClientError> {
        let path = format!("/v1/functions/{}/outbox/messages?from={from}", escaped(name));
        self.call(Method::GET, &path, Bytes::new(), WAIT + GRACE).await
    }

    /// Pauses, resumes, retries, drops or discards messages.
    ///
    /// # Errors
    /// As [`outbox`](Self::outbox), and when it has no such message or receiver.
    pub async fn change_outbox(
        &mut self,
        name: &str,
        change: &OutboxChange,
    ) -> Result<OutboxChanged, ClientError> {
        let body = serde_json::to_vec(change).expect("plain texts serialise").into();
        self.call(Method::POST, &format!("/v1/functions/{}/outbox", escaped(name)), body, WAIT * 20).await
    }
}
