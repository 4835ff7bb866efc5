//! Tests services that panic outside their operations.

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use quorate_pbft::{Context, Service, State, runtime::ServeFailed};
use tokio::time::timeout;

use super::{Loopback, PATIENCE};

/// Panics in `is_quick` on an empty operation, and once in `versions` after any other one.
#[derive(Default)]
struct Careless(AtomicBool);

impl Service for Careless {
    fn execute(&self, _: &Context, _: &[u8], _: &mut State) -> Bytes {
        "done".into()
    }

    fn is_quick(&self, operation: &[u8]) -> bool {
        self.0.store(operation[0] > 0, Relaxed);
        true
    }

    fn versions(&self) -> RangeInclusive<u32> {
        assert!(!self.0.swap(false, Relaxed));
        0..=0
    }
}

#[tokio::test]
async fn a_panic_in_is_quick_does_not_affect_the_result() {
    let mut group = Loopback::new();
    group.begin(Arc::new(Careless::default()), None).await;
    assert_eq!(group.client(0).await.call("").await.unwrap().result, "done");
}

/// Without journals, batches are committed in the tasks of connections.
#[tokio::test]
async fn a_panic_in_the_task_of_a_connection_stops_the_replica_and_is_reported() {
    let mut group = Loopback::new();
    group.journals = None;
    for index in 0..3 {
        group.restart(index, super::Pages).await.unwrap();
    }
    group.restart(3, Careless::default()).await.unwrap();
    group.client(0).await.call("q").await.unwrap();
    let stopped = timeout(PATIENCE, group.replicas[3].as_mut().unwrap().stopped()).await.unwrap();
    assert!(matches!(stopped, Err(ServeFailed::Panicked)), "{stopped:?}");
}
