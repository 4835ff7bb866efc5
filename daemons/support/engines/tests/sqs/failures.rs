//! Injected faults between the program and SQS.

use super::{Fixture, config, fake_sqs::Interference};
use bytes::Bytes;
use quorate_engines::{
    conformance::{refused, soon},
    queue::{
        Handle, Message, Queue, QueueError, QueueName, Queues,
        sqs::{SqsOptions, SqsQueues},
    },
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

const LEASE: Duration = Duration::from_secs(30);
const NO_WAIT: Duration = Duration::ZERO;
const SEND: &str = "SendMessageBatch";

async fn take(queue: &dyn Queue) -> Vec<Message> {
    queue.receive(10, LEASE, NO_WAIT).await.expect("received")
}

async fn bodies(queue: &dyn Queue) -> Vec<Bytes> {
    take(queue).await.into_iter().map(|message| message.body).collect()
}

/// The text of an error, which must be a single line.
fn said(error: &QueueError) -> String {
    let said = error.to_string();
    assert!(!said.contains('\n') && !said.contains("secret"), "{said}");
    said
}

#[tokio::test]
async fn throttled_and_temporarily_failed_requests_are_retried() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    for operation in [SEND, "ReceiveMessage", "DeleteMessageBatch", "GetQueueAttributes"] {
        bench.sqs.intercept_first(3, operation, |attempt| match attempt {
            0 => Interference::Refuse(400, "ThrottlingException"),
            1 => Interference::Refuse(403, "RequestThrottled"),
            _ => Interference::Refuse(503, "ServiceUnavailable"),
        });
    }
    queue.send(vec!["a".into()]).await.expect("sent");
    let got = take(&*queue).await;
    assert_eq!(got.len(), 1);
    queue.delete(&[got[0].handle.clone()]).await.expect("deleted");
    assert_eq!(queue.depth().await.expect("depth").in_flight, 0);
    assert_eq!(bench.sqs.asked(SEND).len(), 4);
}

#[tokio::test]
async fn a_service_that_keeps_failing_is_soon_unavailable() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    bench.sqs.intercept(|_, _| Some(Interference::Refuse(500, "InternalFailure")));
    let error = refused(soon(queue.send(vec!["a".into()])).await);
    assert!(matches!(error, QueueError::Unavailable { .. }), "{error:?}");
    let text = said(&error);
    for part in ["queue q ", SEND, &bench.sqs.endpoint, "InternalFailure (HTTP 500)", "Said in a test."] {
        assert!(text.contains(part), "{part} in: {text}");
    }
    let error = refused(soon(queue.receive(1, LEASE, NO_WAIT)).await);
    assert!(said(&error).contains("ReceiveMessage"), "{error}");
    let error = refused(soon(queue.depth()).await);
    assert!(said(&error).contains("GetQueueAttributes"), "{error}");
    let error = refused(soon(bench.queues().await.names()).await);
    assert!(said(&error).contains("ListQueues"), "{error}");
}

/// The SDK asks its provider for new credentials, and tries again (`INVALID_CREDENTIAL_ERRORS` in `aws-runtime`).
#[tokio::test]
async fn expired_credentials_are_retried_and_reported_if_they_stay_expired() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    bench.sqs.intercept_first(1, SEND, |_| Interference::Refuse(403, "ExpiredToken"));
    queue.send(vec!["a".into()]).await.expect("sent");
    assert_eq!(bench.sqs.asked(SEND).len(), 2);
    assert_eq!(bodies(&*queue).await, ["a"]);

    bench.sqs.intercept(|_, _| Some(Interference::Refuse(403, "ExpiredToken")));
    let error = said(&refused(soon(queue.send(vec!["b".into()])).await));
    assert!(error.contains("ExpiredToken") && error.contains("renew them"), "{error}");
}

#[tokio::test]
async fn a_missing_permission_is_reported_without_retries() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    bench.sqs.intercept(|_, _| Some(Interference::Refuse(403, "AccessDenied")));
    let error = said(&refused(queue.send(vec!["a".into()]).await));
    assert!(error.contains("AccessDenied") && error.contains("the role's policy"), "{error}");
    assert_eq!(bench.sqs.asked(SEND).len(), 1);
}

#[tokio::test]
async fn a_refused_connection_is_reported_with_its_endpoint() {
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let place = free.local_addr().expect("it is bound").to_string();
    drop(free);
    let queues = SqsQueues::new(&config(&format!("http://{place}")).await, SqsOptions::default());
    let error = said(&refused(soon(queues.queue(&QueueName::inbound())).await.map(drop)));
    for part in ["queue inbound ", "GetQueueUrl", &place, "can't be reached", "refused"] {
        assert!(error.contains(part), "{part} in: {error}");
    }
}

#[tokio::test]
async fn missing_credentials_are_reported() {
    let bench = Fixture::new().await;
    let nobody = aws_config::credential_process::CredentialProcessProvider::new("exit 1".to_owned());
    let config = config(&bench.sqs.endpoint).await.into_builder();
    let config =
        config.credentials_provider(aws_sdk_sqs::config::SharedCredentialsProvider::new(nobody)).build();
    let queues = SqsQueues::new(&config, bench.options.clone());
    let error = said(&refused(soon(queues.queue(&QueueName::inbound())).await.map(drop)));
    assert!(error.contains("can't create the request") && error.contains("credential"), "{error}");
}

#[tokio::test]
async fn failed_entries_of_a_batch_are_sent_again_alone() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    bench.sqs.intercept_first(2, SEND, |_| Interference::Fail(vec!["1"], "InternalError", false));
    queue.send(vec!["a".into(), "b".into(), "c".into()]).await.expect("sent");
    let got = bodies(&*queue).await;
    assert_eq!(got.len(), 3, "each once: {got:?}");
    assert_eq!(got.into_iter().collect::<BTreeSet<_>>(), ["a".into(), "b".into(), "c".into()].into());
    let sizes: Vec<_> =
        bench.sqs.asked(SEND).iter().map(|said| said["Entries"].as_array().map(Vec::len)).collect();
    assert_eq!(sizes, [Some(3), Some(1), Some(1)]);
}

#[tokio::test]
async fn entries_that_keep_failing_cause_an_error() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    bench.sqs.intercept(|operation, _| {
        (operation == SEND).then(|| Interference::Fail(vec!["0"], "InternalError", false))
    });
    let error = said(&refused(soon(queue.send(vec!["a".into(), "b".into()])).await));
    assert!(error.contains("queue q ") && error.contains("InternalError: Said in a test."), "{error}");
    assert_eq!(bench.sqs.asked(SEND).len(), 5);
    assert_eq!(bodies(&*queue).await, ["b"]);
}

#[tokio::test]
async fn an_entry_that_sqs_rejects_is_not_retried() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    bench.sqs.intercept_first(1, SEND, |_| Interference::Fail(vec!["0"], "InvalidMessageContents", true));
    let error = said(&refused(queue.send(vec!["a".into()]).await));
    assert!(error.contains("InvalidMessageContents"), "{error}");
    assert_eq!(bench.sqs.asked(SEND).len(), 1);
}

#[tokio::test]
async fn a_message_is_sent_although_its_acknowledgement_was_lost() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    bench.sqs.intercept_first(1, SEND, |_| Interference::LoseAnswer);
    queue.send(vec!["a".into()]).await.expect("sent");
    let got = bodies(&*queue).await;
    assert!(!got.is_empty() && got.iter().all(|body| body == "a"), "{got:?}");
}

#[tokio::test]
async fn a_deletion_succeeds_although_its_answer_was_lost() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    queue.send(vec!["a".into()]).await.expect("sent");
    let got = take(&*queue).await;
    bench.sqs.intercept_first(1, "DeleteMessageBatch", |_| Interference::LoseAnswer);
    queue.delete(&[got[0].handle.clone()]).await.expect("deleted, and once more");
    let depth = queue.depth().await.expect("depth");
    assert_eq!((depth.waiting, depth.in_flight), (0, 0));
    assert_eq!(bench.sqs.asked("DeleteMessageBatch").len(), 2);
}

#[tokio::test]
async fn a_message_over_the_limit_is_refused_before_sending() {
    const LIMIT: usize = 1 << 20;
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    let bytes = |count| Bytes::from(vec![0; count]);
    for (body, expected) in [
        (Bytes::from(vec![b'7'; LIMIT + 1]), LIMIT),
        (bytes(LIMIT - 12), LIMIT - 13),
        (bytes(LIMIT), LIMIT - 13),
    ] {
        let error = refused(queue.send(vec!["a".into(), body.clone()]).await);
        let QueueError::TooLarge { bytes, limit, .. } = error else { panic!("{error}") };
        assert_eq!((bytes, limit), (body.len(), expected));
    }
    assert!(bench.sqs.asked(SEND).is_empty());
    queue.send(vec![bytes(LIMIT - 13), "a".into()]).await.expect("sent");
    assert_eq!(bodies(&*queue).await, [bytes(LIMIT - 13), "a".into()]);
    assert_eq!(bench.sqs.asked(SEND).len(), 2, "they are too large for one batch");
}

#[tokio::test]
async fn a_message_that_keeps_failing_becomes_a_dead_letter_and_can_be_redriven() {
    let mut bench = Fixture::new().await;
    bench.options.max_receives = 2;
    let queue = bench.queue("q").await;
    queue.send(vec!["poison".into(), Bytes::from_static(b"\xff")]).await.expect("sent");
    for receives in [1, 2] {
        let got = queue.receive(10, NO_WAIT, NO_WAIT).await.expect("received");
        assert_eq!(got.iter().map(|message| message.receives).collect::<Vec<_>>(), [receives; 2]);
    }
    assert!(take(&*queue).await.is_empty());
    for _ in 0..2 {
        // Listing dead letters does not count as receiving them.
        let letters = queue.dead_letters(10).await.expect("listed");
        assert_eq!(
            letters.iter().map(|letter| &letter.body[..]).collect::<Vec<_>>(),
            [b"poison", &b"\xff"[..]]
        );
        assert!(letters.iter().all(|letter| letter.receives == 2), "{letters:?}");
        assert_eq!(queue.depth().await.expect("depth").dead, 2);
    }
    assert_eq!(queue.redrive().await.expect("redriven"), 2);
    assert_eq!(queue.depth().await.expect("depth").dead, 0);
    let got = take(&*queue).await;
    assert!(got.iter().all(|message| message.receives == 1), "{got:?}");
    assert_eq!(got.len(), 2);
}

#[tokio::test]
async fn a_dead_letter_that_another_process_inspects_is_listed_and_redriven() {
    let mut bench = Fixture::new().await;
    bench.options.max_receives = 1;
    let queue = bench.queue("q").await;
    queue.send(vec!["poison".into()]).await.expect("sent");
    assert_eq!(queue.receive(10, NO_WAIT, NO_WAIT).await.expect("received").len(), 1);
    assert!(take(&*queue).await.is_empty());
    let inspection =
        bench.client().await.receive_message().queue_url(dead_url(&bench).await).visibility_timeout(2);

    assert_eq!(inspection.clone().send().await.expect("received").messages().len(), 1);
    assert_eq!(queue.dead_letters(10).await.expect("listed").len(), 1);
    assert_eq!(inspection.send().await.expect("received").messages().len(), 1);
    assert_eq!(queue.redrive().await.expect("redriven"), 1);
}

async fn dead_url(bench: &Fixture) -> String {
    let dead = format!("{}q-dead", bench.options.prefix);
    let found = bench.client().await.get_queue_url().queue_name(dead).send().await.expect("it is there");
    found.queue_url.expect("it has a URL")
}

#[tokio::test]
async fn redriving_ends_although_new_dead_letters_arrive() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    let (client, url) = (bench.client().await, dead_url(&bench).await);
    for letter in 0..15 {
        let sent = client.send_message().queue_url(&url).message_body(letter.to_string()).send();
        sent.await.expect("sent");
    }
    let more = tokio::spawn(async move {
        loop {
            client.send_message().queue_url(&url).message_body("more").send().await.expect("sent");
        }
    });
    let moved = soon(queue.redrive()).await.expect("redriven");
    more.abort();
    assert!(moved >= 15, "{moved}");
    let mut back = BTreeSet::new();
    while let got = bodies(&*queue).await
        && !got.is_empty()
    {
        back.extend(got);
    }
    let all: BTreeSet<Bytes> = (0..15).map(|letter| letter.to_string().into()).collect();
    assert!(back.is_superset(&all), "{back:?}");
}

#[tokio::test]
async fn a_dead_letter_that_can_t_be_redriven_stays() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    let (client, url) = (bench.client().await, dead_url(&bench).await);
    client.send_message().queue_url(&url).message_body("letter").send().await.expect("sent");
    bench.sqs.intercept_first(1, SEND, |_| Interference::Refuse(403, "AccessDenied"));
    let error = said(&refused(queue.redrive().await));
    assert!(error.contains("AccessDenied"), "{error}");
    assert_eq!(queue.dead_letters(10).await.expect("listed").len(), 1, "it is shown at once");
    assert_eq!(queue.redrive().await.expect("redriven"), 1);
}

#[tokio::test]
async fn messages_for_a_cancelled_receiver_are_released() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    let receiver = Arc::clone(&queue);
    let gone = tokio::spawn(async move { receiver.receive(1, LEASE, Duration::from_secs(10)).await });
    bench.sqs.reached("ReceiveMessage", |said| said["WaitTimeSeconds"] == 10).await;
    gone.abort();
    assert!(gone.await.expect_err("it was aborted").is_cancelled());
    queue.send(vec!["a".into()]).await.expect("sent");
    bench
        .sqs
        .reached("ChangeMessageVisibilityBatch", |said| said["Entries"][0]["VisibilityTimeout"] == 0)
        .await;
    let got = queue.receive(1, LEASE, Duration::from_secs(10)).await.expect("received");
    assert_eq!((&got[0].body[..], got[0].receives), (&b"a"[..], 2));
}

#[tokio::test]
async fn a_receive_uses_as_many_requests_as_necessary() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    let sent: Vec<Bytes> = (0..25).map(|number| number.to_string().into()).collect();
    queue.send(sent.clone()).await.expect("sent");
    let got = queue.receive(100, LEASE, Duration::from_secs(20)).await.expect("received");
    assert_eq!(got.iter().map(|message| message.body.clone()).collect::<Vec<_>>(), sent);
    let waits: Vec<_> =
        bench.sqs.asked("ReceiveMessage").iter().map(|said| said["WaitTimeSeconds"].as_u64()).collect();
    assert_eq!(waits, [Some(20), Some(0), Some(0)], "only the first waits");
    let handles: Vec<Handle> = got.into_iter().map(|message| message.handle).collect();
    queue.extend(&handles, LEASE).await.expect("extended");
    queue.delete(&handles).await.expect("deleted");
    assert_eq!(queue.depth().await.expect("depth").in_flight, 0);
}

#[tokio::test]
async fn a_wait_of_less_than_a_second_is_a_pause_and_another_receive() {
    let bench = Fixture::new().await;
    let queue = bench.queue("q").await;
    let receiver = Arc::clone(&queue);
    let waiter = tokio::spawn(async move { receiver.receive(1, LEASE, Duration::from_millis(700)).await });
    bench.sqs.reached("ReceiveMessage", |_| true).await;
    queue.send(vec!["a".into()]).await.expect("sent");
    let got = soon(waiter).await.expect("no panic").expect("received");
    assert_eq!(got.len(), 1);
    let asked = bench.sqs.asked("ReceiveMessage");
    assert!(asked.iter().all(|said| said["WaitTimeSeconds"] == 0), "{asked:?}");
    assert!(asked.len() <= 2, "{asked:?}");
}

#[tokio::test]
async fn a_former_handle_may_still_be_valid() {
    // moto accepts former handles, and SQS may do so.
    let bench = Fixture::new().await;
    let queues = SqsQueues::new(&config(&bench.moto.endpoint).await, bench.options.clone());
    let queue = queues.queue(&QueueName::named("q")).await.expect("it is there");
    queue.send(vec!["a".into()]).await.expect("sent");
    let late = queue.receive(1, NO_WAIT, NO_WAIT).await.expect("received").remove(0);
    let newer = queue.receive(1, LEASE, NO_WAIT).await.expect("received").remove(0);
    queue.extend(std::slice::from_ref(&late.handle), LEASE).await.expect("extended or passed over");
    queue.delete(&[late.handle]).await.expect("deleted or passed over");
    queue.delete(&[newer.handle]).await.expect("deleted, now at the latest");
    assert_eq!(queue.depth().await.expect("depth").in_flight, 0);
}
