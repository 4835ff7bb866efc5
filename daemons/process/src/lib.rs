//! What each process of a Quorate platform needs: its shutdown, its retries, its metrics, and fair shares of what it has.

pub mod retry;
pub mod shares;
pub mod shutdown;
pub mod telemetry;
