//! Injected faults between the program and DynamoDB.

use super::{
    Fixture, RECEIPT_BYTES_MAX, TABLE, config,
    faulty_dynamo::InjectedFault::{AnswerLost, Cut, FirstOnly, Held, Refused, Right},
    outcome,
};
use aws_sdk_dynamodb::types::AttributeValue;
use bytes::Bytes;
use quorate_engines::{
    conformance::{refused, soon},
    records::{Created, Finished, Lookup, Records, RecordsError, dynamo::DynamoRecords},
};
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

const THROTTLED: (u16, &str) = (400, "ProvisionedThroughputExceededException");

fn large(byte: u8) -> Bytes {
    vec![byte; RECEIPT_BYTES_MAX].into()
}

/// The text of an error that says that the records are not available.
fn unavailable<T: std::fmt::Debug>(result: Result<T, RecordsError>) -> String {
    let error = refused(result);
    assert!(matches!(error, RecordsError::Unavailable { .. }), "{error}");
    let text = error.to_string();
    assert!(!text.contains('\n') && text.contains(TABLE), "one line that names the table: {text}");
    text
}

#[tokio::test]
async fn throttled_requests_are_retried() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let throttled = || [Refused(THROTTLED.0, THROTTLED.1), Refused(400, "ThrottlingException"), Right];
    for operation in ["PutItem", "GetItem", "UpdateItem"] {
        fixture.dynamo.next(operation, throttled());
    }
    let id = fixture.created(&records).await;
    assert!(matches!(records.get(id).await.expect("looked up"), Lookup::Found(_)));
    assert_eq!(records.finish(id, outcome("1"), None).await.expect("finished"), Finished::First);
    let seen = ["PutItem", "GetItem", "UpdateItem"].map(|operation| fixture.dynamo.seen(operation));
    assert_eq!(seen, [3, 3, 3]);
}

#[tokio::test]
async fn a_service_that_keeps_failing_is_soon_unavailable() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    fixture.dynamo.refuse("PutItem", 500, "InternalServerError");
    let text = unavailable(soon(records.create(fixture.record())).await);
    assert!(text.contains("PutItem") && text.contains("InternalServerError"), "{text}");
    fixture.dynamo.refuse("Query", 503, "ServiceUnavailable");
    for text in [
        unavailable(soon(records.accepted()).await),
        unavailable(soon(records.overdue(Duration::ZERO, 10)).await),
        unavailable(soon(records.expire(10)).await),
    ] {
        assert!(text.contains("Query") && text.contains("ServiceUnavailable"), "{text}");
    }
    fixture.dynamo.heal();
    assert_eq!(records.accepted().await.expect("counted"), 0);
}

#[tokio::test]
async fn lasting_throttling_of_a_receipt_is_unavailable() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    fixture.dynamo.refuse("BatchWriteItem", THROTTLED.0, THROTTLED.1);
    let text = unavailable(soon(records.finish(id, outcome("1"), Some("receipt".into()))).await);
    assert!(text.contains("BatchWriteItem") && text.contains("throttles"), "{text}");
}

#[tokio::test]
async fn expired_credentials_are_reported() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    fixture.dynamo.refuse("PutItem", 400, "ExpiredTokenException");
    let text = unavailable(soon(records.create(fixture.record())).await);
    assert!(text.contains("ExpiredTokenException") && text.contains("renew"), "{text}");
}

#[tokio::test]
async fn a_refused_connection_is_reported() {
    let fixture = Fixture::new().await;
    let (records, endpoint) = (fixture.records().await, fixture.dynamo.endpoint.clone());
    let record = fixture.record();
    let options = fixture.options();
    drop(fixture);
    let text = unavailable(soon(records.create(record)).await);
    assert!(text.contains("can't be reached") && text.contains(&endpoint), "{text}");
    let error = DynamoRecords::open(&config(&endpoint).await, options).await.err().expect("nobody is there");
    assert!(error.to_string().contains("can't be reached"), "{error}");
}

#[tokio::test]
async fn a_creation_is_new_although_its_answer_was_lost() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    fixture.dynamo.next("PutItem", [AnswerLost, AnswerLost]);
    let record = fixture.record();
    assert_eq!(records.create(record.clone()).await.expect("created"), Created::New);
    assert_eq!(fixture.dynamo.seen("PutItem"), 3);
    assert_eq!(records.accepted().await.expect("counted"), 1);
    assert!(matches!(records.create(record).await.expect("asked"), Created::Existing(_)));
    assert_eq!(fixture.items().await.len(), 1);
}

#[tokio::test]
async fn a_finish_is_the_first_although_its_answer_was_lost() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    fixture.dynamo.next("BatchWriteItem", [AnswerLost]);
    fixture.dynamo.next("UpdateItem", [AnswerLost, AnswerLost]);
    let finished = records.finish(id, outcome("1"), Some("receipt".into())).await.expect("finished");
    assert_eq!(finished, Finished::First);
    assert_eq!(fixture.dynamo.seen("UpdateItem"), 3);
    assert_eq!(records.accepted().await.expect("counted"), 0);
    assert_eq!(records.receipt(id).await.expect("read"), Some("receipt".into()));
    let later = records.finish(id, outcome("2"), None).await.expect("asked");
    assert_eq!(later, Finished::Before(outcome("1")));
}

#[tokio::test]
async fn a_receipt_stays_when_the_outcome_of_its_finish_is_unknown() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    fixture.dynamo.next("UpdateItem", [AnswerLost, Cut, Cut, Cut, Cut]);
    unavailable(records.finish(id, outcome("1"), Some("receipt".into())).await);
    let again = records.finish(id, outcome("1"), Some("again".into())).await.expect("asked");
    assert_eq!(again, Finished::Before(outcome("1")));
    assert_eq!(records.receipt(id).await.expect("read"), Some("receipt".into()));
    assert_eq!(fixture.parts().await, 1, "a receipt for what has ended is not written");
}

#[tokio::test]
async fn a_partially_written_receipt_is_invisible() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    fixture.dynamo.next("BatchWriteItem", [Right, Refused(400, "ValidationException"), Cut]);
    fixture.dynamo.refuse("BatchWriteItem", 500, "InternalServerError");
    unavailable(soon(records.finish(id, outcome("1"), Some(large(1)))).await);
    assert!(fixture.parts().await > 0, "half of it is there");
    assert_eq!(records.receipt(id).await.expect("read"), None);
    let Lookup::Found(record) = records.get(id).await.expect("looked up") else { panic!("it is there") };
    assert_eq!(record.outcome, None);

    fixture.dynamo.heal();
    let finished = records.finish(id, outcome("1"), Some(large(2))).await.expect("finished");
    assert_eq!(finished, Finished::First);
    assert!(records.receipt(id).await.expect("read") == Some(large(2)));
}

#[tokio::test]
async fn a_receipt_that_could_not_be_written_is_removed() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    fixture.dynamo.next("BatchWriteItem", [Right, Refused(400, "ValidationException")]);
    let text = unavailable(records.finish(id, outcome("1"), Some(large(1))).await);
    assert!(text.contains("ValidationException"), "{text}");
    assert_eq!(fixture.parts().await, 0);
}

#[tokio::test]
async fn unprocessed_entries_of_a_batch_are_sent_again() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    fixture.dynamo.next("BatchWriteItem", [FirstOnly, FirstOnly]);
    let finished = records.finish(id, outcome("1"), Some(large(3))).await.expect("finished");
    assert_eq!(finished, Finished::First);
    assert!(records.receipt(id).await.expect("read") == Some(large(3)));
    fixture.clock.advance(super::KEPT + Duration::from_millis(1));
    fixture.dynamo.next("BatchWriteItem", [FirstOnly]);
    assert_eq!(records.expire(10).await.expect("expired"), 1);
    assert_eq!(fixture.parts().await, 0);
}

#[tokio::test]
async fn the_receipt_of_a_second_finish_is_removed() {
    let fixture = Fixture::new().await;
    let records = Arc::new(fixture.records().await);
    let id = fixture.created(&records).await;
    let ((came, comes), (go_on, goes_on)) = (oneshot::channel(), oneshot::channel());
    fixture.dynamo.next("UpdateItem", [Held(came, goes_on)]);
    let second = tokio::spawn({
        let records = Arc::clone(&records);
        async move { records.finish(id, outcome("2"), Some(large(2))).await }
    });
    soon(comes).await.expect("its receipt is written");
    let first = records.finish(id, outcome("1"), Some("first".into())).await.expect("finished");
    assert_eq!(first, Finished::First);
    go_on.send(()).expect("it waits");
    let second = soon(second).await.expect("it did not panic").expect("asked");
    assert_eq!(second, Finished::Before(outcome("1")));
    assert_eq!(fixture.parts().await, 1);
    assert_eq!(records.receipt(id).await.expect("read"), Some("first".into()));
}

#[tokio::test]
async fn an_incomplete_receipt_is_not_returned() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    records.finish(id, outcome("1"), Some(large(1))).await.expect("finished");
    let parts = fixture.items().await.into_iter().filter(|item| item.contains_key("part"));
    let key: AttributeValue = parts.last().expect("eight of them")["id"].clone();
    let removal = fixture.client().await.delete_item().table_name(TABLE).key("id", key);
    removal.send().await.expect("removed");
    let text = unavailable(records.receipt(id).await);
    assert!(text.contains("part of the receipt"), "{text}");
    fixture.clock.advance(super::KEPT + Duration::from_millis(1));
    assert_eq!(records.receipt(id).await.expect("asked"), None);
}

#[tokio::test]
async fn an_interrupted_removal_is_continued() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    records.finish(id, outcome("1"), Some("receipt".into())).await.expect("finished");
    fixture.clock.advance(super::KEPT + Duration::from_millis(1));
    fixture.dynamo.refuse("UpdateItem", 500, "InternalServerError");
    unavailable(soon(records.expire(10)).await);
    fixture.dynamo.heal();
    fixture.dynamo.next("UpdateItem", [Cut, Right]);
    assert_eq!(records.expire(10).await.expect("expired"), 1);
    assert_eq!(records.get(id).await.expect("looked up"), Lookup::Expired);
    assert_eq!(fixture.items().await.len(), 1);
}
