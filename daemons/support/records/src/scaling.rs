//! The autoscaler's published decisions.

use crate::{set::SCALING, table::Table};
use quorate_engines::store::Store;
use serde::{Deserialize, Serialize};

/// The autoscaler's latest observation of a function's load, and its decision.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ScalingStatus {
    /// The function.
    pub function: String,
    /// The scaling policy.
    #[cfg_attr(feature = "openapi", schema(example = "balanced"))]
    pub policy: String,
    /// Time of the latest change, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Whether the load could be observed; if not, no worker sets are removed.
    pub valid: bool,
    /// Operations that wait for a worker.
    pub waiting: u64,
    /// Operations that workers are running.
    pub in_service: u64,
    /// Operations that arrived since the previous observation.
    pub arrivals: u64,
    /// Mean number of busy slots since the previous observation.
    pub observed: f64,
    /// Expected number of busy slots at the time when a set ordered now would be ready; absent if the policy
    /// makes no forecast.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<f64>,
    /// Mean time that operations waited for a worker, over those that were answered since the previous observation;
    /// absent if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<f64>,
    /// Worker sets that accept operations.
    pub ready: u32,
    /// Worker sets that were ordered and are not ready.
    pub starting: u32,
    /// Worker sets that finish their work and accept no more.
    pub draining: u32,
    /// Mean time from ordering a set to its first operation, over the latest starts; absent before the first
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_ms: Option<u64>,
    /// Number of worker sets that the policy asks for.
    pub wanted: u32,
    /// Number of worker sets that are ordered: `wanted`, within the function's limits.
    pub desired: u32,
    /// The rule of the policy or of the limits that decided.
    #[cfg_attr(feature = "openapi", schema(example = "forecast"))]
    pub reason: String,
}

impl ScalingStatus {
    /// The latest decisions, by the function's name.
    #[must_use]
    pub fn table(store: &dyn Store) -> Table<'_, Self> {
        Table::new(store, SCALING)
    }
}

impl ScalingStatus {
    /// Whether two decisions differ only in their time and by a small part of the load. A forecast that approaches zero
    /// for hours is no news.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        let is_near =
            |one: f64, other: f64| (one - other).abs() <= f64::max(0.01, 0.1 * one.abs().min(other.abs()));
        let are_near = |one: Option<f64>, other: Option<f64>| match (one, other) {
            (Some(one), Some(other)) => is_near(one, other),
            (one, other) => one == other,
        };
        let are_near = is_near(self.observed, other.observed)
            && are_near(self.forecast, other.forecast)
            && are_near(self.wait_ms, other.wait_ms);
        are_near
            && *self
                == Self {
                    at_ms: self.at_ms,
                    observed: self.observed,
                    forecast: self.forecast,
                    wait_ms: self.wait_ms,
                    ..other.clone()
                }
    }
}
