#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

mod decision;
mod expected;
mod limits;
mod observation;
pub mod policy;
mod queueing;
mod sample;
mod seconds;
#[cfg(feature = "sim")]
pub mod sim;
mod window;

pub use decision::{Decision, Reason};
pub use expected::Expected;
pub use limits::{CHANGES_PER_MINUTE_LIMIT, Fallback, InvalidLimits, Limited, LimitedState, Limits, Ruling};
pub use observation::Observation;
pub use policy::Policy;
pub use sample::{Estimator, Sample};
pub use seconds::{InvalidSeconds, Seconds};
