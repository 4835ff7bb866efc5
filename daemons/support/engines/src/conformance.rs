//! The conformance suites, which every engine must pass. A test crate runs them with `queue_conformance!`,
//! `records_conformance!` and `store_conformance!`, which create one test for each check.

pub mod queue;
pub mod records;
pub mod store;

use crate::{
    clock::{Clock, ManualClock, SystemClock},
    engine::Engine,
    queue::{Queue, QueueName},
};
use async_trait::async_trait;
use std::{any::Any, fmt::Debug, sync::Arc, time::Duration};

/// The time limit for anything that a check expects to happen.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// An engine under test. It shares no data with other checks.
pub struct EngineUnderTest {
    /// The engine.
    pub engine: Arc<Engine>,
    /// The clock that its leases follow.
    pub time: Box<dyn Time>,
    /// A size in bytes that exceeds its limits for records, outcomes and receipts.
    pub too_large: usize,
    /// The number of changes that its store keeps or that a watch may fall behind, whichever is larger.
    pub changes_kept: u32,
    /// Compacts the store's history, if the store does not do that by itself.
    pub compact: Option<Compact>,
    /// Resources that must live as long as the engine, such as a folder or a server.
    pub keep: Box<dyn Any + Send + Sync>,
}

/// Compacts a store's history.
pub type Compact = Box<dyn Fn() -> futures::future::BoxFuture<'static, ()> + Send + Sync>;

/// The clock that an engine's leases follow.
#[async_trait]
pub trait Time: Send + Sync {
    /// Milliseconds since 1970.
    fn now_ms(&self) -> u64;

    /// Advances the clock, or sleeps if the engine uses the real time.
    async fn pass(&self, time: Duration);
}

/// Real time: `pass` sleeps.
#[async_trait]
impl Time for SystemClock {
    fn now_ms(&self) -> u64 {
        Clock::now_ms(self)
    }

    async fn pass(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

#[async_trait]
impl Time for Arc<ManualClock> {
    fn now_ms(&self) -> u64 {
        Clock::now_ms(&**self)
    }

    async fn pass(&self, time: Duration) {
        self.advance(time);
    }
}

impl EngineUnderTest {
    /// A queue.
    pub async fn queue(&self, name: &str) -> Arc<dyn Queue> {
        self.engine.queue(&QueueName::named(name)).await.expect("the queue is there")
    }
}

/// The output of a future that must complete in time.
pub async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, what).await.expect("it happens within PATIENCE")
}

/// The error of a call that must fail.
pub fn refused<T: Debug, E>(result: Result<T, E>) -> E {
    match result {
        Ok(value) => panic!("not refused: {value:?}"),
        Err(error) => error,
    }
}

/// Creates one test for each check of a suite. `$subject` returns a future of a new [`EngineUnderTest`].
#[doc(hidden)]
#[macro_export]
macro_rules! conformance_tests {
    ($area:ident, $subject:expr; $($check:ident,)*) => {
        $(
            #[tokio::test]
            async fn $check() {
                let subject: $crate::conformance::EngineUnderTest = $subject.await;
                $crate::conformance::$area::$check(&subject).await;
            }
        )*
    };
}
