//! The daemons of the control plane, and what each of them needs to listen and to announce itself.

use quorate_formats::hex;
use quorate_transport::identity;
use std::{net::SocketAddr, sync::OnceLock, time::Duration};
use tokio::net::TcpListener;

/// The time to live of a daemon's announcement and leadership after its last renewal.
pub(super) const LEASE: Duration = Duration::from_secs(3);

/// Why a daemon can't run, in one line.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A daemon of the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemon {
    /// Serves the HTTP API.
    Gateway,
    /// Runs expressions.
    Scheduler,
    /// Creates and repairs worker sets.
    Cluster,
    /// Detects faults.
    Admin,
    /// Decides how many worker sets each function has.
    Autoscaler,
}

impl Daemon {
    /// All of them, in the order in which they start.
    pub const ALL: [Self; 5] = [Self::Cluster, Self::Scheduler, Self::Gateway, Self::Admin, Self::Autoscaler];

    /// The subcommand's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Gateway => "gateway",
            Self::Scheduler => "scheduler",
            Self::Cluster => "cluster",
            Self::Admin => "admin",
            Self::Autoscaler => "autoscaler",
        }
    }
}

pub(super) async fn listen(key: &str, address: SocketAddr) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        format!("can't listen on {address}: {error}; choose another address with `{key}`").into()
    })
}

/// A name for this instance that is unique among all machines. The host's name and the process ID don't
/// suffice: in containers all daemons may have the same process ID, and a restarted container keeps its host
/// name.
pub(super) fn instance() -> String {
    static INSTANCE: OnceLock<String> = OnceLock::new();
    let make = || {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        // Without random numbers, no other part of the platform could start either.
        let life = identity::seed().map(|seed| hex::encode(&seed[..3])).unwrap_or_default();
        format!("{host}-{}-{life}", std::process::id())
    };
    INSTANCE.get_or_init(make).clone()
}
