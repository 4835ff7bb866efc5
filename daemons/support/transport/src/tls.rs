//! Mutual TLS 1.3 inside the platform, with a private certificate authority (CA).
//!
//! A certificate has two DNS names, which are never resolved: one for the role (`worker.quorate.internal`)
//! and one for the pod (`add-0-worker.pod.quorate.internal`). A client checks the name of the process that it
//! wants to reach, so a connection fails if another pod has got the address. A server checks the client's
//! role. Replicas also authenticate their messages with PBFT's own keys, because TLS convinces only the two
//! ends of a connection.
//!
//! The platform creates its own CA if none is configured ([`Authority`]). [`crate::network`] uses this module
//! for every connection.
//!
//! The platform does not revoke certificates. The certificate of a convicted replica opens only the PBFT
//! transport, where no peer accepts that replica's keys any more.

mod authority;
mod credentials;
pub mod public;
mod settings;

pub use authority::{Authority, IssuedCertificate};
pub(crate) use credentials::check_role;
pub use credentials::{Credentials, HandshakeError};
pub use settings::{InternalTls, Tls, TlsSetup};

use quorate_formats::text::utf8;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};
use zeroize::Zeroizing;

/// The domain of the names in certificates. `internal` is reserved for private use (ICANN, 2024).
const DOMAIN: &str = "quorate.internal";

/// The file names of the CA certificate, the process's certificate and its key.
pub const NAMES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

/// The role of a process inside the platform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A daemon of the control plane.
    Control,
    /// The worker of a set.
    Worker,
    /// A replica of a set.
    Replica,
}

impl Role {
    /// The role's name in certificates.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Worker => "worker",
            Self::Replica => "replica",
        }
    }

    /// The DNS name of the role.
    #[must_use]
    pub fn name(self) -> Name {
        Name(format!("{}.{DOMAIN}", self.label()))
    }
}

/// A name in a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Name(String);

impl Name {
    /// The DNS name of a pod.
    #[must_use]
    pub fn of_pod(pod: &str) -> Self {
        Self(format!("{pod}.pod.{DOMAIN}"))
    }

    fn to_server_name(&self) -> ServerName<'static> {
        // Pod names consist of function names and numbers. With an invalid DNS name, the connection fails.
        ServerName::try_from(self.0.clone()).unwrap_or_else(|_| {
            ServerName::try_from(format!("nobody.{DOMAIN}")).expect("letters, digits and points")
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(&self.0)
    }
}

/// The PEM files of certificates and a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateFiles {
    /// The CA certificates.
    pub ca: PathBuf,
    /// The process's certificate chain.
    pub cert: PathBuf,
    /// The process's key.
    pub key: PathBuf,
}

/// Why TLS can't be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file can't be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file is malformed.
    #[error("{} has no valid {what}: {why}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The expected content.
        what: &'static str,
        /// The error.
        why: String,
    },
    /// Certificate and key are malformed or do not match.
    #[error("{} and {} can't be used: {source}", cert.display(), key.display())]
    Pair {
        /// The certificate's file.
        cert: PathBuf,
        /// The key's file.
        key: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
    /// A certificate can't be created.
    #[error("can't create a certificate: {0}")]
    Made(#[from] rcgen::Error),
    /// There are no CA certificates.
    #[error("this system has no CA certificates; name a file of them with --ca FILE")]
    NoRoots,
    /// TLS can't be configured.
    #[error("TLS can't be used: {0}")]
    Unusable(#[source] rustls::Error),
    /// A CA is configured, but neither its key nor a certificate.
    #[error(
        "`tls.ca` is given, and neither this daemon's certificate (`tls.cert` and `tls.key`) nor the authority's \
         key (`tls.ca_key`), to make one with; `quorate tls make` makes all of them"
    )]
    NoCertificate,
    /// The cluster service can't issue certificates for pods.
    #[error(
        "the cluster service needs the key of the CA {} to issue the pods' certificates: set `tls.ca_key`",
        ca.display()
    )]
    NoAuthority {
        /// The CA certificate.
        ca: PathBuf,
    },
}

impl TlsError {
    /// The error for a file that can't be read or written.
    pub fn file(path: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        |source| Self::File { path: path.into(), source }
    }

    /// The error for a certificate and a key.
    fn pair<'a>(cert: &'a Path, key: &'a Path) -> impl Fn(rustls::Error) -> Self + Copy + 'a {
        move |source| Self::Pair { cert: cert.into(), key: key.into(), source }
    }
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    let bytes = fs::read(path).map(Zeroizing::new).map_err(TlsError::file(path))?;
    Ok(Zeroizing::new(utf8(&bytes).into_owned()))
}

/// The certificates of a control-plane daemon, and the CA for issuing those of pods.
#[derive(Clone, Debug)]
pub struct ControlTls {
    /// The credentials for its own connections.
    pub credentials: Credentials,
    /// The file of CA certificates.
    pub ca: PathBuf,
    authority: Option<Arc<Authority>>,
}

impl ControlTls {
    /// Loads the configured certificates; returns `None` if mutual TLS is off. Creates the platform's own CA
    /// if necessary.
    ///
    /// # Errors
    /// When files can't be read or written, are malformed, or do not match.
    pub fn of(setup: impl Into<TlsSetup>) -> Result<Option<Self>, TlsError> {
        let TlsSetup { tls, folder } = &setup.into();
        if tls.inside == InternalTls::Off {
            return Ok(None);
        }
        let authority = match (&tls.ca, &tls.ca_key) {
            (Some(ca), Some(key)) => Some(Authority::open(ca, key)?),
            (Some(_), None) => None,
            (None, _) => Some(Authority::at(folder)?),
        };
        let ca = tls.ca.clone().unwrap_or_else(|| folder.join(NAMES[0]));
        let credentials = match (&tls.cert, &tls.key, &authority) {
            (Some(cert), Some(key), _) => {
                let files = CertificateFiles { ca: ca.clone(), cert: cert.clone(), key: key.clone() };
                Credentials::load(&files)?
            }
            (_, _, Some(authority)) => authority.issue(Role::Control, None)?.credentials()?,
            _ => return Err(TlsError::NoCertificate),
        };
        Ok(Some(Self { credentials, ca, authority: authority.map(Arc::new) }))
    }

    /// The CA, for issuing certificates to pods.
    ///
    /// # Errors
    /// When the CA key is missing.
    pub fn authority(&self) -> Result<Arc<Authority>, TlsError> {
        self.authority.clone().ok_or_else(|| TlsError::NoAuthority { ca: self.ca.clone() })
    }
}

#[cfg(test)]
mod tests;
