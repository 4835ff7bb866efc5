//! What each process of a Quorate platform needs: its shutdown, its retries and its metrics.

pub mod retry;
pub mod shutdown;
pub mod telemetry;
