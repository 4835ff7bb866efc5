//! Parses expressions with the platform's limits, and long ones on other threads.

use crate::RequestLimits;
use quorate_dag::{Expression, ExpressionError, Functions, Limits};
use std::{sync::LazyLock, thread::available_parallelism};
use tokio::{
    sync::Semaphore,
    task::{JoinError, spawn_blocking},
};

/// Longer expressions are parsed and planned by [`aside`], because they would delay other requests.
pub const LONG_BYTES: usize = 16 << 10;

/// Parses an expression with all built-in functions.
///
/// # Errors
/// The first error in the text.
pub fn parse(text: &str, limits: &Limits) -> Result<Expression, ExpressionError> {
    Expression::parse_with(text, limits, &Functions::built_in())
}

/// Converts the configured limits to those of the expression language.
#[must_use]
pub fn limits(limits: &RequestLimits) -> Limits {
    Limits {
        bytes: limits.expression_bytes,
        nodes: limits.nodes,
        nesting: limits.nesting,
        digits: usize::try_from(limits.digits).unwrap_or(usize::MAX),
    }
}

/// Parses or plans a long expression on a thread for blocking work. This needs a hundred times as much memory
/// as the text, so it uses at most half of the processors, and the others answer requests meanwhile.
///
/// # Errors
/// When the work panics.
pub async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    static AT_ONCE: LazyLock<Semaphore> = LazyLock::new(|| {
        Semaphore::new(available_parallelism().map_or(1, |processors| processors.get().div_ceil(2)))
    });
    let _turn = AT_ONCE.acquire().await.expect("this semaphore is never closed");
    spawn_blocking(work).await
}
