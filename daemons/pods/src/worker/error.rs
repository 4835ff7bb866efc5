//! The errors that end a worker.

use quorate_pbft::runtime::ClientFailed;
use quorate_transport::pod::SpecError;

/// Why a worker can't run.
#[derive(Debug, thiserror::Error)]
pub enum WorkerError {
    /// The specification is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The PBFT client can't be created.
    #[error("can't create the client for the set's replicas: {0}")]
    Client(#[from] ClientFailed),
    /// The worker can't listen.
    #[error("can't listen on {address}: {source}")]
    Bind {
        /// The address.
        address: String,
        /// The cause.
        source: std::io::Error,
    },
    /// The listening socket is unusable.
    #[error("the worker's listening socket is unusable: {0}")]
    Socket(#[from] std::io::Error),
    /// The gRPC server failed.
    #[error("the worker's gRPC server failed: {0}")]
    Server(#[source] tonic::transport::Error),
}
