//! The settings for mutual TLS inside the platform.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Whether the platform's processes use mutual TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InternalTls {
    /// Every connection uses mutual TLS.
    #[default]
    On,
    /// Connections use no TLS; the network has to protect them.
    Off,
}

/// The certificates for mutual TLS inside the platform.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tls {
    /// Whether mutual TLS is on.
    pub inside: InternalTls,
    /// The CA certificate; `None`: the platform creates its own CA in the data folder.
    pub ca: Option<PathBuf>,
    /// The CA key, with which the cluster service issues the pods' certificates.
    pub ca_key: Option<PathBuf>,
    /// The daemon's certificate; `None`: the daemon creates one at each start.
    pub cert: Option<PathBuf>,
    /// The key of that certificate.
    pub key: Option<PathBuf>,
}

/// What a daemon needs to find its certificates.
#[derive(Clone, Debug)]
pub struct TlsSetup {
    /// The settings.
    pub tls: Tls,
    /// The folder of the platform's own CA.
    pub folder: PathBuf,
}
