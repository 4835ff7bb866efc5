//! What monitoring knows about the alarms of a state.

/// The alarms of a state that have failed. The record of its set keeps this, also during sleep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FailedAlarms {
    /// How many have failed since the state began.
    pub count: u64,
    /// When the latest one failed, in milliseconds since 1970.
    pub latest_ms: u64,
}
