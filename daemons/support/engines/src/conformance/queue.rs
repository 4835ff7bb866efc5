//! The conformance suite for queues.

use super::{EngineUnderTest, refused, soon};
use crate::queue::{Handle, Message, Queue, QueueError, QueueName};
use bytes::Bytes;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The duration of long polls in these checks if there are no messages.
const WAIT: Duration = Duration::from_secs(10);
const LEASE: Duration = Duration::from_secs(2);
const NO_WAIT: Duration = Duration::ZERO;

/// A test for each check.
#[doc(hidden)]
#[macro_export]
macro_rules! queue_conformance {
    ($subject:expr) => {
        $crate::conformance_tests!(queue, $subject;
            a_leased_message_is_received_only_once,
            messages_are_received_roughly_in_order,
            receive_returns_at_most_the_requested_number,
            without_a_wait_an_empty_queue_returns_immediately,
            an_empty_queue_returns_nothing_after_the_wait,
            a_waiting_receiver_gets_a_new_message,
            waiting_receivers_share_new_messages,
            a_waiting_receiver_gets_a_message_with_an_expired_lease,
            a_deleted_message_is_not_received_again,
            deleting_twice_is_harmless,
            after_its_lease_a_message_is_received_with_its_count,
            a_message_with_an_expired_lease_does_not_block_others,
            an_extended_lease_starts_again,
            extending_by_zero_returns_the_message,
            a_handle_is_valid_until_the_message_is_received_again,
            a_handle_is_invalid_after_the_message_was_received_again,
            an_unknown_handle_has_no_effect,
            a_handle_of_another_queue_has_no_effect,
            a_message_received_too_often_becomes_a_dead_letter,
            dead_letters_are_listed_oldest_first,
            redriven_dead_letters_can_be_received,
            depth_counts_waiting_in_flight_and_dead,
            a_message_of_one_mebibyte_is_accepted,
            a_message_can_contain_arbitrary_bytes,
            a_too_large_message_rejects_its_whole_batch,
            an_empty_batch_is_accepted,
            queues_are_independent,
            a_queue_is_created_only_once,
            queues_are_listed_by_name,
            a_removed_queue_leaves_nothing,
            every_message_reaches_exactly_one_of_many_receivers,
        );
    };
}

fn bodies(got: &[Message]) -> Vec<&[u8]> {
    got.iter().map(|message| &message.body[..]).collect()
}

async fn send(queue: &dyn Queue, bodies: &[&str]) {
    queue
        .send(bodies.iter().map(|body| Bytes::copy_from_slice(body.as_bytes())).collect())
        .await
        .expect("sent");
}

async fn take(queue: &dyn Queue, max: usize) -> Vec<Message> {
    queue.receive(max, LEASE, NO_WAIT).await.expect("received")
}

/// Receives a message that must be available.
async fn one(queue: &dyn Queue) -> Message {
    let mut got = take(queue, 1).await;
    assert_eq!(got.len(), 1, "one message is there");
    got.remove(0)
}

async fn assert_empty(queue: &dyn Queue) {
    let depth = queue.depth().await.expect("depth");
    assert_eq!((depth.waiting, depth.in_flight, depth.dead), (0, 0, 0));
    assert_eq!(depth.oldest.unwrap_or_default(), Duration::ZERO);
}

/// Waits for a message in a new task, and returns after the task has begun to wait.
async fn waiting(queue: &Arc<dyn Queue>) -> tokio::task::JoinHandle<Vec<Message>> {
    let waiter = Arc::clone(queue);
    let task = tokio::spawn(async move { waiter.receive(1, LEASE, WAIT).await.expect("received") });
    tokio::task::yield_now().await;
    // This later receive is only answered after the task's one was processed.
    assert!(take(&**queue, 1).await.is_empty());
    task
}

pub async fn a_leased_message_is_received_only_once(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    let got = one(&*queue).await;
    assert_eq!((&got.body[..], got.receives), (&b"a"[..], 1));
    assert!(take(&*queue, 10).await.is_empty());
}

pub async fn messages_are_received_roughly_in_order(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a", "b"]).await;
    subject.time.pass(Duration::from_millis(5)).await;
    send(&*queue, &["c"]).await;
    assert_eq!(bodies(&take(&*queue, 10).await), [b"a", b"b", b"c"]);
}

pub async fn receive_returns_at_most_the_requested_number(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a", "b", "c"]).await;
    assert_eq!(take(&*queue, 0).await.len(), 0);
    assert_eq!(take(&*queue, 2).await.len(), 2);
    assert_eq!(take(&*queue, 2).await.len(), 1);
}

pub async fn without_a_wait_an_empty_queue_returns_immediately(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    assert!(soon(queue.receive(10, LEASE, NO_WAIT)).await.expect("received").is_empty());
}

pub async fn an_empty_queue_returns_nothing_after_the_wait(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    let wait = Duration::from_millis(20);
    assert!(soon(queue.receive(10, LEASE, wait)).await.expect("received").is_empty());
}

pub async fn a_waiting_receiver_gets_a_new_message(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    let waiter = waiting(&queue).await;
    send(&*queue, &["a"]).await;
    assert_eq!(bodies(&soon(waiter).await.expect("no panic")), [b"a"]);
}

pub async fn waiting_receivers_share_new_messages(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    let (first, second) = (waiting(&queue).await, waiting(&queue).await);
    send(&*queue, &["a", "b"]).await;
    let mut got = soon(first).await.expect("no panic");
    got.extend(soon(second).await.expect("no panic"));
    got.sort_by(|a, b| a.body.cmp(&b.body));
    assert_eq!(bodies(&got), [b"a", b"b"]);
}

pub async fn a_waiting_receiver_gets_a_message_with_an_expired_lease(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    one(&*queue).await;
    let waiter = waiting(&queue).await;
    subject.time.pass(LEASE).await;
    let got = soon(waiter).await.expect("no panic");
    assert_eq!((&got[0].body[..], got[0].receives), (&b"a"[..], 2));
}

pub async fn a_deleted_message_is_not_received_again(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a", "b"]).await;
    let got = take(&*queue, 2).await;
    queue.delete(&[got[0].handle.clone(), got[1].handle.clone()]).await.expect("deleted");
    subject.time.pass(LEASE).await;
    assert!(take(&*queue, 10).await.is_empty());
    assert_empty(&*queue).await;
}

pub async fn deleting_twice_is_harmless(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    let got = one(&*queue).await;
    queue.delete(std::slice::from_ref(&got.handle)).await.expect("deleted");
    send(&*queue, &["b"]).await;
    queue.delete(&[got.handle.clone(), got.handle]).await.expect("deleted again");
    assert_eq!(one(&*queue).await.body, "b");
}

pub async fn after_its_lease_a_message_is_received_with_its_count(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    for receives in 1..=3 {
        let got = one(&*queue).await;
        assert_eq!(got.receives, receives);
        assert!(take(&*queue, 1).await.is_empty());
        subject.time.pass(LEASE).await;
    }
}

pub async fn a_message_with_an_expired_lease_does_not_block_others(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    one(&*queue).await;
    send(&*queue, &["b"]).await;
    subject.time.pass(LEASE).await;
    let mut got = take(&*queue, 1).await;
    got.extend(take(&*queue, 1).await);
    assert_eq!(bodies(&got).into_iter().collect::<BTreeSet<_>>(), BTreeSet::from([&b"a"[..], b"b"]));
}

pub async fn an_extended_lease_starts_again(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    let got = one(&*queue).await;
    subject.time.pass(LEASE / 2).await;
    queue.extend(std::slice::from_ref(&got.handle), LEASE).await.expect("extended");
    subject.time.pass(LEASE / 2).await;
    assert!(take(&*queue, 1).await.is_empty(), "the first lease is over, the second is not");
    subject.time.pass(LEASE / 2).await;
    assert_eq!(one(&*queue).await.receives, 2);
}

pub async fn extending_by_zero_returns_the_message(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    let got = one(&*queue).await;
    let waiter = waiting(&queue).await;
    queue.extend(&[got.handle], NO_WAIT).await.expect("extended");
    assert_eq!(bodies(&soon(waiter).await.expect("no panic")), [b"a"]);
}

pub async fn a_handle_is_valid_until_the_message_is_received_again(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    let got = one(&*queue).await;
    subject.time.pass(LEASE).await;
    queue.extend(std::slice::from_ref(&got.handle), LEASE).await.expect("extended");
    assert!(take(&*queue, 1).await.is_empty());
    subject.time.pass(LEASE).await;
    queue.delete(&[got.handle]).await.expect("deleted");
    assert!(take(&*queue, 1).await.is_empty());
}

pub async fn a_handle_is_invalid_after_the_message_was_received_again(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    let late = one(&*queue).await;
    subject.time.pass(LEASE).await;
    let newer = one(&*queue).await;
    assert_ne!(late.handle, newer.handle);
    queue.extend(std::slice::from_ref(&late.handle), LEASE * 10).await.expect("passed over");
    queue.delete(&[late.handle]).await.expect("passed over");
    subject.time.pass(LEASE).await;
    assert_eq!(one(&*queue).await.receives, 3, "neither deleted nor extended");
}

pub async fn an_unknown_handle_has_no_effect(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    for strange in ["", "-", "1", "1-", "-1", "x-y", "99999999999999999999-1", "1-0", "é-1"] {
        let strange = [Handle(strange.into())];
        queue.extend(&strange, LEASE).await.expect("passed over");
        queue.delete(&strange).await.expect("passed over");
    }
    assert_eq!(one(&*queue).await.body, "a");
}

pub async fn a_handle_of_another_queue_has_no_effect(subject: &EngineUnderTest) {
    let (queue, other) = (subject.queue("q").await, subject.queue("r").await);
    send(&*queue, &["a"]).await;
    let got = one(&*queue).await;
    other.delete(&[got.handle]).await.expect("passed over");
    subject.time.pass(LEASE).await;
    assert_eq!(one(&*queue).await.body, "a");
}

/// Receives messages and lets their leases expire until they become dead letters.
async fn exhaust(subject: &EngineUnderTest, queue: &dyn Queue) {
    for _ in 0..5 {
        assert!(!take(queue, 10).await.is_empty());
        subject.time.pass(LEASE).await;
    }
    assert!(take(queue, 10).await.is_empty());
}

pub async fn a_message_received_too_often_becomes_a_dead_letter(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["poison"]).await;
    exhaust(subject, &*queue).await;
    subject.time.pass(LEASE * 2).await;
    assert!(take(&*queue, 10).await.is_empty(), "it does not come back");
    let letters = queue.dead_letters(10).await.expect("listed");
    assert_eq!(letters.len(), 1);
    assert_eq!((&letters[0].body[..], letters[0].receives), (&b"poison"[..], 5));
    assert!(letters[0].age >= LEASE * 5, "its age counts from when it was sent: {:?}", letters[0].age);
}

pub async fn dead_letters_are_listed_oldest_first(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a", "b", "c"]).await;
    exhaust(subject, &*queue).await;
    let letters = queue.dead_letters(2).await.expect("listed");
    assert_eq!(letters.iter().map(|letter| &letter.body[..]).collect::<Vec<_>>(), [b"a", b"b"]);
}

pub async fn redriven_dead_letters_can_be_received(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a", "b"]).await;
    exhaust(subject, &*queue).await;
    let waiter = waiting(&queue).await;
    assert_eq!(queue.redrive().await.expect("redriven"), 2);
    let mut got = soon(waiter).await.expect("no panic");
    got.extend(take(&*queue, 10).await);
    assert_eq!(bodies(&got), [b"a", b"b"]);
    assert_eq!(got[0].receives, 1);
    assert!(queue.dead_letters(10).await.expect("listed").is_empty());
    assert_eq!(queue.redrive().await.expect("nothing to redrive"), 0);
}

pub async fn depth_counts_waiting_in_flight_and_dead(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    send(&*queue, &["a"]).await;
    exhaust(subject, &*queue).await;
    send(&*queue, &["b", "c", "d"]).await;
    one(&*queue).await;
    subject.time.pass(LEASE / 2).await;
    let depth = queue.depth().await.expect("depth");
    assert_eq!((depth.waiting, depth.in_flight, depth.dead), (2, 1, 1));
    // Not every engine provides it.
    assert!(depth.oldest.is_none_or(|oldest| oldest >= LEASE / 2), "{:?}", depth.oldest);
}

pub async fn a_message_of_one_mebibyte_is_accepted(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    // Text, like the messages of the daemons, because SQS has a lower limit for other content.
    let body = Bytes::from(vec![b'7'; 1 << 20]);
    queue.send(vec![body.clone()]).await.expect("sent");
    assert_eq!(one(&*queue).await.body, body);
}

pub async fn a_message_can_contain_arbitrary_bytes(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    let sent = [Bytes::new(), Bytes::from_iter(0..=255), "\u{0}\u{ffff}<&>\r\n".into()];
    queue.send(sent.to_vec()).await.expect("sent");
    let got: Vec<_> = take(&*queue, 10).await.into_iter().map(|message| message.body).collect();
    assert_eq!(got, sent);
}

pub async fn a_too_large_message_rejects_its_whole_batch(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    let large = Bytes::from(vec![b'7'; (1 << 20) + 1]);
    let error = refused(queue.send(vec!["small".into(), large]).await);
    assert!(matches!(error, QueueError::TooLarge { bytes: 0x0010_0001, limit: 0x0010_0000, .. }), "{error}");
    assert!(take(&*queue, 10).await.is_empty());
}

pub async fn an_empty_batch_is_accepted(subject: &EngineUnderTest) {
    let queue = subject.queue("q").await;
    queue.send(Vec::new()).await.expect("sent");
    assert!(take(&*queue, 10).await.is_empty());
}

pub async fn queues_are_independent(subject: &EngineUnderTest) {
    let (queue, other) = (subject.queue("q").await, subject.queue("r").await);
    send(&*queue, &["a"]).await;
    assert!(take(&*other, 10).await.is_empty());
    assert_empty(&*other).await;
}

pub async fn a_queue_is_created_only_once(subject: &EngineUnderTest) {
    let (queue, same) = (subject.queue("q").await, subject.queue("q").await);
    send(&*queue, &["a"]).await;
    assert_eq!(one(&*same).await.body, "a");
    assert_eq!(same.name().as_str(), "q");
}

pub async fn queues_are_listed_by_name(subject: &EngineUnderTest) {
    let _ = (subject.queue("r").await, subject.queue("q").await, subject.queue("r").await);
    let names = subject.engine.queues.names().await.expect("listed");
    assert_eq!(names.iter().map(QueueName::as_str).collect::<Vec<_>>(), ["q", "r"]);
}

pub async fn a_removed_queue_leaves_nothing(subject: &EngineUnderTest) {
    let (old, kept) = (subject.queue("old").await, subject.queue("kept").await);
    send(&*old, &["lost"]).await;
    let name = QueueName::named("old");
    subject.engine.queues.remove(&name).await.expect("removed");
    assert_empty(&*old).await;
    subject.engine.queues.remove(&name).await.expect("there is nothing to remove");
    assert_eq!(subject.engine.queues.names().await.expect("listed"), [QueueName::named("kept")]);
    // Whoever still has the old queue does not disturb a new one.
    let new = subject.queue("new").await;
    let _ = old.send(vec!["lost".into()]).await;
    assert_empty(&*new).await;
    assert_empty(&*kept).await;
}

pub async fn every_message_reaches_exactly_one_of_many_receivers(subject: &EngineUnderTest) {
    const MESSAGES: usize = 200;
    let queue = subject.queue("q").await;
    let (tell, mut told) = tokio::sync::mpsc::unbounded_channel();
    let mut receivers = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let (queue, tell) = (Arc::clone(&queue), tell.clone());
        receivers.spawn(async move {
            loop {
                for message in queue.receive(3, WAIT * 10, WAIT).await.expect("received") {
                    queue.delete(&[message.handle]).await.expect("deleted");
                    tell.send(message.body).expect("the check listens");
                }
            }
        });
    }
    for number in 0..MESSAGES {
        queue.send(vec![number.to_string().into()]).await.expect("sent");
    }
    let mut got = BTreeSet::new();
    while got.len() < MESSAGES {
        let body = soon(told.recv()).await.expect("receivers run");
        assert!(got.insert(body), "received twice");
    }
    receivers.shutdown().await;
    assert_empty(&*queue).await;
}
