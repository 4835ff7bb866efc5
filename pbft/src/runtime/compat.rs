//! Released functions that [`ReplicaSetup::start`] and [`Client::call`] replace.

use std::{sync::mpsc, time::Duration};

use bytes::Bytes;

use super::{
    Call, Client, ClientFailed, Exclusive, ReplicaHandle, ReplicaSetup, Reply, ServeFailed,
    client::Invocation, serve::launch,
};
use crate::{
    client::{Options, Outcome},
    receipt::Receipt,
    service::Service,
};

#[deprecated(note = "use `ReplicaSetup::start`, with `Exclusive` if the service is not `Sync`")]
#[doc(hidden)]
pub async fn start(
    setup: ReplicaSetup,
    service: impl Service + Send + 'static,
) -> Result<ReplicaHandle, ServeFailed> {
    setup.start(Exclusive::new(service)).await
}

#[deprecated(note = "use `ReplicaSetup::start`")]
#[doc(hidden)]
pub async fn start_parallel(
    setup: ReplicaSetup,
    service: impl Service + Send + Sync + 'static,
) -> Result<ReplicaHandle, ServeFailed> {
    setup.start(service).await
}

#[deprecated(note = "use `ReplicaSetup::start`, with `Exclusive` if the service is not `Sync`")]
#[doc(hidden)]
pub fn serve(
    setup: ReplicaSetup,
    service: impl Service + Send + 'static,
) -> Result<ReplicaHandle, ServeFailed> {
    let (out, began) = mpsc::channel();
    let handle = launch(setup, Exclusive::new(service), None, None, move |outcome| drop(out.send(outcome)))?;
    began.recv().map_err(|_| ServeFailed::Panicked)??;
    Ok(handle)
}

impl Client {
    #[deprecated(note = "use `call`")]
    #[doc(hidden)]
    pub async fn invoke(&self, operation: Bytes) -> Result<Reply, ClientFailed> {
        Ok(self.call(operation).await?.reply())
    }

    #[deprecated(note = "use `call` with `Call::receipt`")]
    #[doc(hidden)]
    pub async fn invoke_with_receipt(&self, operation: Bytes) -> Result<(Reply, Receipt), ClientFailed> {
        let response = self.call(Call::new(operation).receipt()).await?;
        Ok((response.reply(), response.require_receipt()?.clone()))
    }

    #[deprecated(note = "use `call` with `Call::deadline`")]
    #[doc(hidden)]
    pub async fn invoke_within(
        &self,
        operation: Bytes,
        options: Options,
        deadline: Duration,
    ) -> Result<(Reply, Option<Receipt>), ClientFailed> {
        let response = self.call(Call::new(operation).options(options).deadline(deadline)).await?;
        Ok((response.reply(), response.receipt))
    }

    #[deprecated(note = "use `call`, and `Response::remark`")]
    #[doc(hidden)]
    pub async fn invoke_with_remark(
        &self,
        operation: Bytes,
        options: Options,
        deadline: Duration,
    ) -> Result<(Reply, Option<Receipt>, Bytes), ClientFailed> {
        let response = self.call(Call::new(operation).options(options).deadline(deadline)).await?;
        Ok((response.reply(), response.receipt, response.remark))
    }

    #[deprecated(note = "use `call` with `Call::allow_failure`")]
    #[doc(hidden)]
    pub async fn outcome(
        &self,
        operation: Bytes,
        options: Options,
        deadline: Duration,
    ) -> Result<Outcome, ClientFailed> {
        self.ask(Invocation::Operation(operation, options), deadline).await.map(|answered| answered.outcome)
    }
}
