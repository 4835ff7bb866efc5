//! The configuration and its defaults. [`Sources::load`] combines `quorate.toml`, the environment and flags,
//! and records the source of each value.
//!
//! With the feature `kubernetes`, a configuration can select that backend.

mod choice;
mod error;
pub mod excerpt;
pub mod expression;
mod keys;
mod load;
mod outbound;
mod pods;
#[cfg(test)]
mod tests;
mod texts;
mod triggers;

pub use error::{ConfigError, ConfigErrorKind, ConfigErrors, ValueSource};
pub use keys::parse_time;
pub use load::{EffectiveSetting, FILE, LoadedConfig, Sources};
pub use outbound::Outbound;
pub use pods::{Kubernetes, PodBackend, Sleep, Spread, Upgrades};
pub use quorate_engines::{Durability, registry::Engines};
pub use quorate_formats::group::Replication;
pub use quorate_request::FunctionLimits;
pub use quorate_transport::tls::{InternalTls, Tls};
pub use texts::quantity;
pub use triggers::TriggerConfig;

use quorate_dag::{BuiltIn, normal_name};
use quorate_formats::function::Function;
use quorate_scaler::policy::Name;
use quorate_transport::tls::TlsSetup;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

/// The settings of a platform.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// The data folder: keys, the database and journals.
    pub data: PathBuf,
    /// Address of the gateway; port 0 selects a free port.
    pub listen: SocketAddr,
    /// The address at which other processes reach separate daemons.
    pub advertise: IpAddr,
    /// The address at which a separate daemon serves health checks and metrics; `None`: it does not.
    pub monitor: Option<SocketAddr>,
    /// Where pods run.
    pub backend: PodBackend,
    /// Which failures an acknowledged write survives.
    pub durability: Durability,
    /// Authentication and TLS of the gateway.
    pub gateway: GatewayConfig,
    /// How each function runs.
    pub functions: Functions,
    /// Limits on requests.
    pub limits: RequestLimits,
    /// Time limits and intervals.
    pub timeouts: Timeouts,
    /// The engines for queues, records and metadata.
    pub engines: Engines,
    /// Settings for pods in Kubernetes.
    pub kubernetes: Kubernetes,
    /// Mutual TLS inside the platform.
    pub tls: Tls,
    /// Backups on a schedule.
    #[serde(default)]
    pub backup: BackupSchedule,
    /// The queues of applications that call functions, by the trigger's name.
    #[serde(default)]
    pub triggers: BTreeMap<String, TriggerConfig>,
    /// What functions may reach outside the platform.
    #[serde(default)]
    pub outbound: Outbound,
}

/// Backups that the platform takes by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupSchedule {
    /// The folder in which each gets a folder of its own; `None`: it takes none.
    pub folder: Option<PathBuf>,
    /// The time between two of them.
    pub every: Duration,
    /// How many stay, besides the last one with each state.
    pub keep: u32,
    /// The bucket and the prefix for backups in S3.
    pub url: Option<String>,
    /// The file with the key that encrypts those.
    pub key: Option<PathBuf>,
    /// The one of them with which an empty platform begins: its name, or `latest`.
    pub restore: Option<String>,
}

impl Default for BackupSchedule {
    fn default() -> Self {
        Self {
            folder: None,
            every: Duration::from_secs(24 * 3600),
            keep: 7,
            url: None,
            key: None,
            restore: None,
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            data: default_data(),
            listen: SocketAddr::from(([127, 0, 0, 1], 7400)),
            advertise: Ipv4Addr::LOCALHOST.into(),
            monitor: None,
            backend: PodBackend::default(),
            durability: Durability::Disk,
            gateway: GatewayConfig::default(),
            functions: Functions::default(),
            limits: RequestLimits::default(),
            timeouts: Timeouts::default(),
            engines: Engines::default(),
            kubernetes: Kubernetes::default(),
            tls: Tls::default(),
            backup: BackupSchedule::default(),
            triggers: BTreeMap::new(),
            outbound: Outbound::default(),
        }
    }
}

impl Config {
    /// The address at which a separate daemon listens: reachable at `advertise`, with any free port.
    #[must_use]
    pub fn any_port(&self) -> SocketAddr {
        let host = match self.advertise {
            own if own.is_loopback() => own,
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        SocketAddr::new(host, 0)
    }

    /// The folder of the platform's own CA.
    #[must_use]
    pub fn tls_folder(&self) -> PathBuf {
        self.data.join("tls")
    }

    /// The limits of each call of a deployed function, unless its deployment has other ones.
    #[must_use]
    pub fn call_limits(&self, function: &str) -> FunctionLimits {
        self.functions.by_name.get(&*normal_name(function)).map_or(self.limits.call, |own| own.limits)
    }

    /// The section of a deployed function. A new one begins with the values for all deployed functions.
    fn own_section(&mut self, function: &str) -> &mut DeployedFunctionConfig {
        let Self { functions: Functions { by_name, deployed, .. }, limits, .. } = self;
        let new = || DeployedFunctionConfig {
            function: deployed.clone(),
            limits: limits.call,
            has_own_minimum: false,
        };
        by_name.entry(function.to_owned()).or_insert_with(new)
    }

    /// The address at which other processes reach a socket that listens at `address`.
    #[must_use]
    pub fn reached_at(&self, address: SocketAddr) -> SocketAddr {
        if address.ip().is_unspecified() { SocketAddr::new(self.advertise, address.port()) } else { address }
    }
}

impl From<&Config> for TlsSetup {
    fn from(config: &Config) -> Self {
        Self { tls: config.tls.clone(), folder: config.tls_folder() }
    }
}

/// The user's state directory (XDG Base Directory Specification). Services often have no `HOME`; then it is in
/// the home folder that the system lists for the user, unless the working directory already has the data.
fn default_data() -> PathBuf {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let here = PathBuf::from(".quorate");
    let listed = || std::env::home_dir().filter(|home| home.is_dir() && !here.exists());
    absolute("XDG_STATE_HOME")
        .or_else(|| absolute("HOME").or_else(listed).map(|home| home.join(".local/state")))
        .map_or_else(|| here.clone(), |state| state.join("quorate"))
}

/// The most similar name, for a suggestion. The same key in another section beats another key of the same
/// section.
#[must_use]
pub fn nearest<'a>(written: &str, names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let is_elsewhere = |name: &str| name.rsplit('.').next() == written.rsplit('.').next();
    names
        .into_iter()
        .map(|name| (strsim::jaro_winkler(written, name) + f64::from(u8::from(is_elsewhere(name))), name))
        .filter(|(likeness, _)| *likeness > 0.8)
        .max_by(|left, right| left.0.total_cmp(&right.0))
        .map(|(_, name)| name.to_owned())
}

/// Authentication and TLS of the gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayConfig {
    /// When requests need a token.
    pub access: Access,
    /// The file of tokens; `None`: `tokens.json` in the data folder.
    pub tokens: Option<PathBuf>,
    /// PEM file of the gateway's certificate chain; `None`: HTTP without TLS.
    pub tls_cert: Option<PathBuf>,
    /// The certificate's key.
    pub tls_key: Option<PathBuf>,
    /// Origins of web pages that may use the gateway.
    #[serde(default)]
    pub origins: Vec<String>,
    /// The domain below which each program has a host of its own, besides `localhost`.
    #[serde(default)]
    pub domain: Option<String>,
    /// How long a separate gateway continues to serve after SIGTERM.
    #[serde(default)]
    pub linger: Duration,
    /// The addresses and ranges of proxies that name the client of a request.
    #[serde(default = "private_ranges")]
    pub proxies: Vec<String>,
}

fn private_ranges() -> Vec<String> {
    ["127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1", "fc00::/7"]
        .map(String::from)
        .into()
}

impl Default for GatewayConfig {
    fn default() -> Self {
        Self {
            access: Access::default(),
            tokens: None,
            tls_cert: None,
            tls_key: None,
            origins: Vec::new(),
            domain: None,
            linger: Duration::ZERO,
            proxies: private_ranges(),
        }
    }
}

impl GatewayConfig {
    /// Whether a connection from this address may come from a proxy.
    #[must_use]
    pub fn is_proxy(&self, address: IpAddr) -> bool {
        outbound::is_in(&self.proxies, address)
    }

    /// The file of tokens.
    #[must_use]
    pub fn tokens(&self, data: &Path) -> PathBuf {
        self.tokens.clone().unwrap_or_else(|| data.join("tokens.json"))
    }
}

/// When requests to the gateway need a token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// As soon as a token exists. Without tokens, the gateway serves only this machine.
    #[default]
    Auto,
    /// Never: every client may do everything.
    Open,
    /// Always.
    Tokens,
}

/// The settings of all functions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Functions {
    /// The built-in functions, by name.
    built_in: BTreeMap<String, FunctionConfig>,
    /// All deployed functions without a section of their own.
    deployed: FunctionConfig,
    /// The deployed functions with a section of their own, by name.
    #[serde(default)]
    by_name: BTreeMap<String, DeployedFunctionConfig>,
}

/// The section of a deployed function.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct DeployedFunctionConfig {
    function: FunctionConfig,
    limits: FunctionLimits,
    /// Whether it has set `sets_min` itself.
    #[serde(default)]
    has_own_minimum: bool,
}

impl Functions {
    /// The same settings for all functions.
    #[must_use]
    pub fn alike(function: &FunctionConfig) -> Self {
        let built_in = BuiltIn::ALL.iter().map(|of| (of.name().to_owned(), function.clone()));
        Self { built_in: built_in.collect(), deployed: function.clone(), by_name: BTreeMap::new() }
    }

    /// The configuration of one function.
    #[must_use]
    pub fn of(&self, function: impl Into<Function>) -> &FunctionConfig {
        let function = function.into();
        if let Some(built_in) = self.built_in.get(function.name()) {
            return built_in;
        }
        // Most platforms configure no deployed function by name.
        let version = if self.by_name.is_empty() { None } else { function.version() };
        let own = version.and_then(|(name, _)| self.by_name.get(&name));
        own.map_or(&self.deployed, |own| &own.function)
    }

    /// The deployed functions with a section of their own.
    pub fn deployed(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }

    /// The configuration of one function, for changes.
    pub fn of_mut(&mut self, function: BuiltIn) -> &mut FunctionConfig {
        self.built_in.get_mut(function.name()).expect("every function has a configuration")
    }

    /// The fewest and the most worker sets of a function. Those of a stateless version start with its first call and end
    /// some time after its last one, unless it is [kept warm](Self::minimums). A state has one set, which may sleep.
    #[must_use]
    pub fn sets(&self, function: Function) -> (u32, u32) {
        let FunctionConfig { sets_min, sets_max, .. } = *self.of(function);
        match (function.is_built_in(), function.keeps_state()) {
            (true, _) => (sets_min, sets_max.max(sets_min)),
            (_, true) => (1, 1),
            _ => (0, sets_max),
        }
    }

    /// The deployed functions whose own sections ask for sets at all times, with the number. If they keep no state, that applies to
    /// their current versions.
    pub fn minimums(&self) -> impl Iterator<Item = (&str, u32)> {
        let own = self.by_name.iter().filter(|(_, own)| own.has_own_minimum && own.function.sets_min > 0);
        own.map(|(name, own)| (name.as_str(), own.function.sets_min.min(own.function.sets_max)))
    }

    /// Removes the fallback of deployed functions, because old versions would get sets, too.
    fn remove_fallbacks(&mut self) {
        let own = self.by_name.values_mut().map(|own| &mut own.function);
        for function in own.chain([&mut self.deployed]) {
            function.fallback = 0;
        }
    }
}

impl Default for Functions {
    fn default() -> Self {
        Self::alike(&FunctionConfig::default())
    }
}

/// How one function runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FunctionConfig {
    /// Whether, and with how many replicas, the function is replicated.
    pub replication: Replication,
    /// Within this time, each replica of a function with state is renewed; zero: never.
    #[serde(default)]
    pub renew: Duration,
    /// Minimum number of worker sets.
    pub sets_min: u32,
    /// Maximum number of worker sets.
    pub sets_max: u32,
    /// How many operations one worker runs at the same time.
    pub slots: u32,
    /// The scaling policy.
    pub policy: Name,
    /// How long an operation may wait for a worker. This is the objective of the model-based policies.
    pub wait: Duration,
    /// Most worker sets that one scaling decision adds; 0: no limit.
    pub step_up: u32,
    /// Most worker sets that one scaling decision removes; 0: no limit.
    pub step_down: u32,
    /// Most scaling changes per minute; 0: no limit.
    pub changes_per_minute: u32,
    /// The policy `threshold>4` adds a worker set at each tick at which more operations than this wait.
    pub threshold: u32,
    /// How long an idle worker set is kept.
    pub keep_alive: Duration,
    /// Minimum number of worker sets while the load is unknown; 0: no change.
    pub fallback: u32,
    /// Whether the autoscaler scales the function.
    pub scaling: Scaling,
}

/// Whether the autoscaler scales a function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scaling {
    /// It follows the function's policy.
    #[default]
    On,
    /// The number of worker sets changes only by `quorate scale`.
    Paused,
}

/// Limits on requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestLimits {
    /// Size of a request's body in bytes.
    pub body_bytes: usize,
    /// Size of an expression in bytes.
    pub expression_bytes: usize,
    /// Number of operations in an expression.
    pub nodes: usize,
    /// Depth of nested parentheses.
    pub nesting: usize,
    /// Number of digits of any value.
    pub digits: u32,
    /// Unfinished requests; further ones are refused with 503.
    pub accepted: usize,
    /// Requests per second for each token without its own limit, and for each stranger at a public program; further ones
    /// are refused with 429.
    pub requests_per_second: u32,
    /// Size of the content of the embedded database in bytes, from which on requests are refused with 503.
    pub database_bytes: usize,
    /// What one call of a deployed function may use, unless its deployment has other limits.
    #[serde(default)]
    pub call: FunctionLimits,
}

/// Time limits and intervals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeouts {
    /// Time from accepting a request to its result; then the request fails.
    pub request: Duration,
    /// The longest `?wait=`.
    pub wait: Duration,
    /// How long a finished request can be read.
    pub keep: Duration,
    /// A scheduler's lease on an inbound message.
    pub lease: Duration,
    /// Time for an operation of a built-in function at one worker, before another worker retries it.
    pub operation: Duration,
    /// Interval between probes of a pod.
    pub probe_every: Duration,
    /// Number of successive missed probes after which a pod counts as faulty.
    pub probes_missed: u32,
    /// How long a faulty worker may take to recover before its worker set is replaced. Meanwhile it receives
    /// no operations.
    pub fault_pause: Duration,
    /// Time for a pod to start.
    pub pod_start: Duration,
}

impl Default for FunctionConfig {
    fn default() -> Self {
        Self {
            replication: Replication::Byzantine { f: 1 },
            renew: Duration::ZERO,
            sets_min: 0,
            sets_max: 4,
            slots: 256,
            policy: Name::Balanced,
            wait: Duration::from_secs(1),
            step_up: 0,
            step_down: 0,
            changes_per_minute: 0,
            threshold: 4,
            keep_alive: Duration::from_secs(300),
            fallback: 0,
            scaling: Scaling::On,
        }
    }
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            body_bytes: 2 << 20,
            expression_bytes: 1 << 20,
            nodes: 1_000_000,
            nesting: 100_000,
            digits: 10_000,
            accepted: 10_000,
            requests_per_second: 1000,
            database_bytes: 64_usize.saturating_mul(1 << 30),
            // Redacting a line with a regular expression, or a thumbnail of a small picture, takes 130 million.
            call: FunctionLimits { fuel: 500_000_000, ..FunctionLimits::default() },
        }
    }
}

/// The default of `timeouts.pod_start` for Kubernetes, where a pod needs a node, which may have to pull the
/// image.
pub(crate) const POD_START_ON_KUBERNETES: Duration = Duration::from_secs(120);

/// The default of `timeouts.probe_every` for Kubernetes. Probes cross a network there, and a false alarm
/// about a replica costs its whole worker set.
pub(crate) const PROBE_EVERY_ON_KUBERNETES: Duration = Duration::from_secs(1);

impl Timeouts {
    /// The age from which an unfinished request may be put on the inbound queue a second time.
    #[must_use]
    pub fn stuck(&self) -> Duration {
        2 * self.lease
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            request: Duration::from_secs(60),
            // Many proxies give up after 50 or 60 seconds.
            wait: Duration::from_secs(45),
            keep: Duration::from_secs(24 * 3600),
            lease: Duration::from_secs(2),
            operation: Duration::from_secs(5),
            probe_every: Duration::from_millis(250),
            probes_missed: 3,
            fault_pause: Duration::from_secs(10),
            pod_start: Duration::from_secs(10),
        }
    }
}
