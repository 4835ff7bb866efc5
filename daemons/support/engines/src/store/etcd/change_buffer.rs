//! The buffer between a watch and its receiver.

use crate::store::{Change, StoreError, Watch};
use std::collections::VecDeque;
use tokio::sync::mpsc;

/// A channel and the changes that don't fit into it yet.
///
/// Changes from before the beginning of the watch may wait here without a limit, because they arrive all at
/// once. If later changes exceed the capacity, the receiver is too slow.
pub(super) struct ChangeBuffer {
    to: mpsc::Sender<Result<Change, StoreError>>,
    /// The waiting changes, each with whether it happened after the beginning of the watch.
    waiting: VecDeque<(Change, bool)>,
    /// The number of waiting changes from after the beginning.
    late: usize,
    capacity: usize,
}

/// The receiver has fallen behind too far.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooSlow;

impl ChangeBuffer {
    /// A buffer whose receiver may fall behind by `capacity` changes.
    pub(super) fn new(capacity: usize) -> (Self, Watch) {
        let capacity = capacity.max(1);
        // One additional place for the error that ends the watch.
        let (to, watch) = mpsc::channel(capacity + 1);
        (Self { to, waiting: VecDeque::new(), late: 0, capacity }, watch)
    }

    /// Puts a change at the end.
    pub(super) fn push(&mut self, change: Change, since: bool) {
        self.waiting.push_back((change, since));
        self.late += usize::from(since);
    }

    /// Sends as many changes as fit into the channel.
    pub(super) fn settle(&mut self) -> Result<(), TooSlow> {
        while !self.waiting.is_empty()
            && let Ok(mut places) = self.to.try_reserve_many(2)
        {
            let place = places.next().expect("two were reserved");
            place.send(Ok(pop(&mut self.waiting, &mut self.late)));
        }
        // New changes behind past ones may wait up to the channel's capacity.
        let may_wait = if self.late < self.waiting.len() { self.capacity } else { 0 };
        if self.late > may_wait { Err(TooSlow) } else { Ok(()) }
    }

    /// Sends the waiting changes as soon as there is room. Returns when the receiver has gone. Dropping the
    /// future loses no changes.
    pub(super) async fn feed(&mut self) {
        self.drain().await;
        self.to.closed().await;
    }

    /// Sends all waiting changes, unless the receiver goes first.
    async fn drain(&mut self) {
        while !self.waiting.is_empty() {
            let Ok(mut places) = self.to.reserve_many(2).await else { return };
            let place = places.next().expect("two were reserved");
            place.send(Ok(pop(&mut self.waiting, &mut self.late)));
        }
    }

    /// Sends all waiting changes and then the error, unless the receiver goes first.
    pub(super) async fn end(mut self, error: StoreError) {
        self.drain().await;
        let _ = self.to.send(Err(error)).await; // into the place that was kept for it
    }
}

fn pop(waiting: &mut VecDeque<(Change, bool)>, late: &mut usize) -> Change {
    let (change, since) = waiting.pop_front().expect("something waits");
    *late -= usize::from(since);
    change
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Revision;

    fn change(revision: u64) -> Change {
        Change::Deleted { key: "a".into(), revision: Revision(revision) }
    }

    async fn all(watch: &mut Watch) -> (Vec<u64>, Option<StoreError>) {
        let mut got = Vec::new();
        while let Some(change) = watch.recv().await {
            match change {
                Ok(change) => got.push(change.revision().0),
                Err(end) => return (got, Some(end)),
            }
        }
        (got, None)
    }

    #[tokio::test]
    async fn former_changes_wait_for_capacity() {
        let (mut change_buffer, mut watch) = ChangeBuffer::new(2);
        for revision in 1..=10 {
            change_buffer.push(change(revision), false);
        }
        assert_eq!(change_buffer.settle(), Ok(()));
        for revision in 11..=12 {
            change_buffer.push(change(revision), true);
            assert_eq!(change_buffer.settle(), Ok(()), "behind the past it may wait");
        }
        let (got, end) =
            tokio::join!(all(&mut watch), change_buffer.end(StoreError::Compacted(Revision(13)))).0;
        assert_eq!(got, (1..=12).collect::<Vec<_>>());
        assert!(matches!(end, Some(StoreError::Compacted(Revision(13)))));
    }

    #[tokio::test]
    async fn new_changes_above_the_capacity_are_too_many() {
        let (mut change_buffer, mut watch) = ChangeBuffer::new(2);
        for revision in 1..=2 {
            change_buffer.push(change(revision), true);
            assert_eq!(change_buffer.settle(), Ok(()));
        }
        change_buffer.push(change(3), true);
        assert_eq!(change_buffer.settle(), Err(TooSlow));
        let (got, end) =
            tokio::join!(all(&mut watch), change_buffer.end(StoreError::Compacted(Revision(4)))).0;
        assert_eq!(got, [1, 2, 3]);
        assert!(matches!(end, Some(StoreError::Compacted(Revision(4)))));
    }

    #[tokio::test]
    async fn new_changes_behind_former_ones_are_limited_by_the_capacity() {
        let (mut change_buffer, _watch) = ChangeBuffer::new(2);
        for revision in 1..=10 {
            change_buffer.push(change(revision), false);
        }
        for revision in 11..=12 {
            change_buffer.push(change(revision), true);
            assert_eq!(change_buffer.settle(), Ok(()));
        }
        change_buffer.push(change(13), true);
        assert_eq!(change_buffer.settle(), Err(TooSlow));
    }

    #[tokio::test]
    async fn a_dropped_receiver_ends_the_buffer() {
        let (mut change_buffer, watch) = ChangeBuffer::new(2);
        for revision in 1..=10 {
            change_buffer.push(change(revision), false);
        }
        drop(watch);
        change_buffer.feed().await;
        change_buffer.end(StoreError::Compacted(Revision(1))).await;
    }
}
