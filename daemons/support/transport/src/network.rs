//! Connections between the platform's processes.
//!
//! This module creates all of them, so that none lacks protection by mistake. A [`Network`] uses either
//! mutual TLS ([`crate::tls`]), or no TLS if the network protects the connections itself. A server lists the
//! roles that may connect, and limits the time and the number of unfinished handshakes ([`Incoming`]). A
//! client names the process that it wants to reach. Each connection ends within seconds if the machine at its other end falls silent.

mod handshakes;
mod incoming;
mod refusals;
mod session;
mod stream;

pub use incoming::Incoming;
pub use session::TlsSessions;
pub use stream::Stream;

use crate::tls::{CertificateFiles, ControlTls, Credentials, HandshakeError, Name, Role, TlsError};
use hyper_util::rt::TokioIo;
use quorate_pbft::runtime::Protection;
use refusals::Refusals;
use session::Sessions;
use std::{io, sync::Arc, time::Duration};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};
use tonic::{
    Status,
    transport::{Channel, Endpoint},
};

/// The connections of one process inside the platform.
#[derive(Clone, Debug)]
pub struct Network {
    /// `None` without TLS.
    credentials: Option<Credentials>,
    /// Limits the log lines about failed connections.
    refusals: Arc<Refusals>,
}

impl Network {
    /// Connections without TLS.
    #[must_use]
    pub fn plain() -> Self {
        Self { credentials: None, refusals: Arc::default() }
    }

    /// Connections with mutual TLS.
    #[must_use]
    pub fn with(credentials: Credentials) -> Self {
        Self { credentials: Some(credentials), ..Self::plain() }
    }

    /// The connections of a pod, with these certificates or without TLS.
    ///
    /// # Errors
    /// When the certificates can't be used.
    pub fn of_pod(files: Option<&CertificateFiles>) -> Result<Self, TlsError> {
        Ok(files.map(Credentials::load).transpose()?.map_or_else(Self::plain, Self::with))
    }

    /// The connections of a control-plane daemon.
    #[must_use]
    pub fn of_daemon(control_tls: Option<&ControlTls>) -> Self {
        control_tls.map_or_else(Self::plain, |control_tls| Self::with(control_tls.credentials.clone()))
    }

    /// Connects to a process at an address.
    ///
    /// # Errors
    /// When no process listens there, or it is not the expected one.
    pub async fn dial(&self, address: impl ToSocketAddrs, whom: &Name) -> io::Result<Stream> {
        let stream = TcpStream::connect(address).await?;
        stream::prepare(&stream)?;
        let Some(credentials) = &self.credentials else { return Ok(Stream::Plain(stream)) };
        match credentials.connect(stream, whom).await {
            Ok(stream) => Ok(Stream::Protected(Box::new(stream.into()))),
            Err(refused) => {
                // A broken connection usually means that the process has just ended, which is reported
                // elsewhere.
                if !matches!(refused, HandshakeError::Broken(_)) {
                    self.refusals.note(|unsaid| {
                        tracing::warn!(%whom, error = %refused, unsaid, "can't connect");
                    });
                }
                Err(io::Error::other(refused))
            }
        }
    }

    /// A channel to a gRPC server. It connects when it is first used, and reconnects when the connection
    /// breaks.
    ///
    /// # Errors
    /// When the address is malformed.
    pub fn channel(&self, address: &str, whom: Name, patience: Duration) -> Result<Channel, Status> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| Status::invalid_argument(format!("malformed address `{address}`: {error}")))?
            .connect_timeout(patience)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20);
        let (network, address) = (self.clone(), address.to_owned());
        Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
            let (network, address, whom) = (network.clone(), address.clone(), whom.clone());
            async move { network.dial(address, &whom).await.map(TokioIo::new) }
        })))
    }

    /// Accepts connections of these roles. `port` is the name of the port in the log.
    ///
    /// # Errors
    /// When the listening socket is unusable.
    pub fn listen(
        &self,
        listener: TcpListener,
        port: &'static str,
        roles: &'static [Role],
    ) -> io::Result<Incoming> {
        Incoming::new(listener, port, self.credentials.clone().map(|credentials| (credentials, roles)))
    }

    /// The protection of the PBFT transport between a set's replicas and their worker.
    #[must_use]
    pub fn protection(&self, set: &str) -> Protection {
        let sessions = self.credentials.clone().map(|credentials| Sessions {
            credentials,
            set: set.to_owned(),
            tls: TlsSessions(Arc::clone(&self.refusals)),
        });
        Protection(sessions.map(|sessions| Arc::new(sessions) as _))
    }
}

#[cfg(test)]
mod tests;
