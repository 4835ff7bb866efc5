//! Why a request has no result, with advice that fits the cause.

use crate::api::Problem;
use hyper::StatusCode;
use quorate_request::{Consequence, ProblemKind};
use quorate_transport::tls::TlsError;
use rustls::CertificateError as Certificate;
use std::{error::Error, io};
use uuid::Uuid;

/// Why a request has no result.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The URL is malformed.
    #[error("`{url}` is not the address of a platform: expected http://HOST:PORT or https://HOST:PORT")]
    Url {
        /// The URL.
        url: String,
    },
    /// No connection is possible.
    #[error("can't connect to {url}: {source}")]
    Unreachable {
        /// The gateway's URL.
        url: String,
        /// The cause.
        source: io::Error,
    },
    /// No TLS connection is possible, usually because the server's certificate is not trusted.
    #[error("no HTTPS connection to {url}: {source}{}", advice(source))]
    Untrusted {
        /// The gateway's URL.
        url: String,
        /// The cause.
        source: io::Error,
    },
    /// The CA certificates can't be loaded.
    #[error(transparent)]
    Ca(#[from] TlsError),
    /// The connection broke.
    #[error("the connection to {url} broke: {source}")]
    Broken {
        /// The gateway's URL.
        url: String,
        /// The cause.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The response is not one of a gateway.
    #[error("unexpected response from {url}: is this a Quorate gateway? ({why})")]
    Foreign {
        /// The gateway's URL.
        url: String,
        /// The cause.
        why: String,
    },
    /// The server expects requests at another address.
    #[error("{url} redirects to {to}; use that address")]
    Moved {
        /// The gateway's URL.
        url: String,
        /// The other address.
        to: String,
    },
    /// An error status without a problem document.
    #[error(
        "{url} answers `{status}`, and not as a Quorate gateway does: a proxy in front of it may have answered"
    )]
    Proxy {
        /// The gateway's URL.
        url: String,
        /// The status.
        status: StatusCode,
    },
    /// The platform answered with a problem document.
    #[error("{}", .0.detail)]
    Problem(Box<Problem>),
    /// The replicas of a state can't say yet whether a request took effect.
    #[error(
        "the outcome of request {id} is unknown until its replicas answer; /v1/expressions/{id} will have it"
    )]
    Unknown {
        /// The request.
        id: Uuid,
    },
    /// A file can't be read or written.
    #[error(transparent)]
    File(io::Error),
    /// The client stopped waiting; an accepted request continues.
    #[error("timed out{}", .id.map(|id| format!("; request {id} continues on the platform")).unwrap_or_default())]
    TimedOut {
        /// The request, when it was accepted.
        id: Option<Uuid>,
    },
}

impl ClientError {
    /// Whether a retry may succeed soon: a platform restarts, or a proxy does not reach it.
    pub(super) fn is_passing(&self) -> bool {
        match self {
            Self::Broken { .. } | Self::Unreachable { .. } => true,
            Self::Problem(problem) => Consequence::of(&problem.kind, problem.status) == Consequence::Passing,
            Self::Proxy { status, .. } => matches!(status.as_u16(), 502..=504),
            _ => false,
        }
    }

    /// Whether it says how a request has ended that the platform had accepted.
    pub(super) fn is_outcome(&self) -> bool {
        matches!(self, Self::Problem(problem) if problem.id.is_some()) && !self.is_passing()
    }

    /// Whether it is certain that the platform has not accepted this attempt. That says nothing about earlier ones.
    pub(super) fn is_refusal(&self) -> bool {
        match self {
            Self::Broken { .. } | Self::TimedOut { .. } | Self::Unknown { .. } => false,
            Self::Proxy { status, .. } => !status.is_server_error(),
            // The store may have failed after it has written the request.
            Self::Problem(problem) if problem.kind == ProblemKind::Unavailable => false,
            Self::Problem(problem) => problem.status < 500 || problem.status == 503,
            _ => true,
        }
    }

    /// Whether the request exceeded a limit of requests per second.
    pub(super) fn is_over_rate(&self) -> bool {
        match self {
            Self::Problem(problem) => Consequence::of(&problem.kind, problem.status) == Consequence::OverRate,
            Self::Proxy { status, .. } => *status == StatusCode::TOO_MANY_REQUESTS,
            _ => false,
        }
    }
}

/// What a user can do about a failed TLS handshake.
fn advice(error: &io::Error) -> &'static str {
    let error = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match error {
        Some(rustls::Error::InvalidMessage(_)) => "; the server does not use TLS: use http://",
        Some(rustls::Error::InvalidCertificate(certificate)) => match certificate {
            Certificate::UnknownIssuer | Certificate::BadSignature => "; use --ca FILE to trust its CA",
            Certificate::NotValidForName | Certificate::NotValidForNameContext { .. } => {
                "; use a name for which the certificate is valid"
            }
            Certificate::Expired | Certificate::ExpiredContext { .. } => {
                "; renew the certificate, or correct this machine's clock"
            }
            Certificate::NotValidYet | Certificate::NotValidYetContext { .. } => {
                "; correct the clock of this machine, or of the one that issued the certificate"
            }
            _ => "",
        },
        _ => "",
    }
}
