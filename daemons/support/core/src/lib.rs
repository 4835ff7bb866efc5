//! The shared parts of the platform under one name, for programs outside it. The daemons use the parts themselves.
//!
//! The features `kubernetes` and `openapi` turn on those of the parts.

pub use quorate_config::{self as config, excerpt, expression};
pub use quorate_formats::{backup, environment, function, hex, text};
pub use quorate_process::{retry, shutdown, telemetry};
pub use quorate_records::{deployed, fault, function_log, progress, receipt, scaling, set};
pub use quorate_transport::{identity, network, pod, proto, tls, token, witness};
