//! The table and its items.

use super::{Fixture, KEPT, TABLE, config, outcome};
use aws_sdk_dynamodb::types::{
    AttributeDefinition, AttributeValue, BillingMode, KeySchemaElement, KeyType, ScalarAttributeType,
    TimeToLiveSpecification,
};
use quorate_engines::{
    clock::Clock,
    conformance::refused,
    records::{
        Created, Finished, Lookup, NewRecord, Records, RecordsError,
        dynamo::{DynamoOptions, DynamoRecords, OpenError},
    },
};
use quorate_request::Request;
use std::{collections::BTreeSet, time::Duration};

async fn open(fixture: &Fixture, options: DynamoOptions) -> Result<DynamoRecords, OpenError> {
    DynamoRecords::open(&config(&fixture.dynamo.endpoint).await, options).await
}

/// The error of opening a table with other settings.
async fn differs(fixture: &Fixture) -> String {
    let error = open(fixture, fixture.options()).await.err().expect("it is another table");
    assert!(matches!(error, OpenError::Differs { .. }), "{error}");
    error.to_string()
}

#[tokio::test]
async fn a_missing_table_is_only_created_if_this_is_allowed() {
    let fixture = Fixture::new().await;
    let forbidden = || DynamoOptions { create: false, ..fixture.options() };
    let error = open(&fixture, forbidden()).await.err().expect("it is missing");
    assert!(matches!(error, OpenError::Missing { .. }), "{error}");
    fixture
        .dynamo
        .next("CreateTable", [super::faulty_dynamo::InjectedFault::Refused(400, "AccessDeniedException")]);
    let error = open(&fixture, fixture.options()).await.err().expect("AWS forbids it").to_string();
    assert!(error.contains(TABLE) && error.contains("CreateTable") && error.contains("policy"), "{error}");
    assert_eq!(fixture.dynamo.seen("CreateTable"), 1);

    open(&fixture, fixture.options()).await.expect("it makes it");
    open(&fixture, forbidden()).await.expect("it is there");
    let described =
        fixture.client().await.describe_table().table_name(TABLE).send().await.expect("described");
    let billing = described.table.expect("it is there").billing_mode_summary.expect("it has one");
    assert_eq!(billing.billing_mode, Some(BillingMode::PayPerRequest));
}

#[tokio::test]
async fn concurrent_creators_of_a_table_can_all_use_it() {
    let fixture = Fixture::new().await;
    let all = (0..4).map(|_| open(&fixture, fixture.options()));
    let all = futures::future::join_all(all).await;
    for opened in &all {
        assert!(opened.is_ok(), "{:?}", opened.as_ref().err());
    }
}

#[tokio::test]
async fn another_table_is_refused_with_the_difference() {
    let fixture = Fixture::new().await;
    let client = fixture.client().await;
    let definition =
        AttributeDefinition::builder().attribute_name("key").attribute_type(ScalarAttributeType::N);
    client
        .create_table()
        .table_name(TABLE)
        .billing_mode(BillingMode::PayPerRequest)
        .attribute_definitions(definition.build().expect("given"))
        .key_schema(
            KeySchemaElement::builder().attribute_name("key").key_type(KeyType::Hash).build().expect("given"),
        )
        .send()
        .await
        .expect("made");
    assert_eq!(
        differs(&fixture).await,
        "table quorate-records has the wrong schema: the key is `key N`, expected `id S`; \
         index `accepted` is missing; index `expiry` is missing"
    );
}

#[tokio::test]
async fn a_table_with_another_time_to_live_is_refused() {
    let fixture = Fixture::new().await;
    open(&fixture, fixture.options()).await.expect("made");
    let client = fixture.client().await;
    for (on, attribute, says) in [
        (true, "expires_ms", "the time-to-live attribute is `expires_ms`, expected `ttl`"),
        (false, "ttl", "the time-to-live attribute is missing, expected `ttl`"),
    ] {
        let wanted = TimeToLiveSpecification::builder().enabled(on).attribute_name(attribute).build();
        let update = client.update_time_to_live().table_name(TABLE);
        update.time_to_live_specification(wanted.expect("given")).send().await.expect("set");
        let options = DynamoOptions { create: false, ..fixture.options() };
        let error = open(&fixture, options).await.err().expect("it differs").to_string();
        assert!(error.ends_with(says), "{error}");
    }
    open(&fixture, fixture.options()).await.expect("it is set");
}

#[tokio::test]
async fn a_tombstone_contains_no_request_and_expires() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    records.finish(id, outcome("1"), Some("receipt".into())).await.expect("finished");
    let expires = (fixture.clock.now_ms() + 60_000) / 1000;
    let month = 30 * 24 * 3600;
    for item in fixture.items().await {
        let after = if item.contains_key("part") { 3600 } else { month };
        assert_eq!(item["ttl"], AttributeValue::N((expires + after + 1).to_string()));
    }
    fixture.clock.advance(KEPT + Duration::from_millis(1));
    assert_eq!(records.expire(10).await.expect("expired"), 1);
    let items = fixture.items().await;
    assert_eq!(items.len(), 1, "{items:?}");
    let names: BTreeSet<_> = items[0].keys().map(String::as_str).collect();
    assert_eq!(names, BTreeSet::from(["expires_ms", "id", "ttl"]));
    assert_eq!(items[0]["ttl"], AttributeValue::N((expires + month + 1).to_string()));
}

#[tokio::test]
async fn a_request_of_the_largest_size_leaves_space_for_a_failure() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let sized = |bytes: usize| {
        let record = fixture.record();
        NewRecord { request: Request { expression: "1".repeat(bytes), ..record.request }, ..record }
    };
    let Err(RecordsError::TooLarge { bytes, limit }) = records.create(sized(400 << 10)).await else {
        panic!("it is too large");
    };
    assert_eq!(limit, (400 - 16) << 10);
    let beside = bytes - (400 << 10);
    assert!(beside < 1024, "{beside} bytes beside the expression");
    refused(records.create(sized(limit - beside + 1)).await);
    let largest = sized(limit - beside);
    let id = largest.id;
    assert_eq!(records.create(largest).await.expect("created"), Created::New);
    let finished = records.finish(id, outcome(&"1".repeat(8 << 10)), None).await.expect("finished");
    assert_eq!(finished, Finished::First);
}

#[tokio::test]
async fn an_outcome_that_does_not_fit_into_the_item_is_refused_before_any_write() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let record = fixture.record();
    let id = record.id;
    let request = Request { expression: "1".repeat(200 << 10), ..record.request };
    records.create(NewRecord { request, ..record }).await.expect("created");
    for receipt in [None, Some("receipt".into())] {
        let large = outcome(&"1".repeat(250 << 10));
        let error = refused(records.finish(id, large, receipt).await);
        assert!(
            matches!(error, RecordsError::TooLarge { bytes, limit: 409_600 } if bytes > 450 << 10),
            "{error}"
        );
    }
    assert_eq!(fixture.dynamo.seen("BatchWriteItem"), 0);
    let Lookup::Found(record) = records.get(id).await.expect("looked up") else { panic!("it is there") };
    assert_eq!(record.outcome, None);
    let finished = records.finish(id, outcome(&"1".repeat(190 << 10)), None).await.expect("finished");
    assert_eq!(finished, Finished::First);
}

#[tokio::test]
async fn an_empty_receipt_is_a_receipt() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.created(&records).await;
    records.finish(id, outcome("1"), Some("".into())).await.expect("finished");
    assert_eq!(records.receipt(id).await.expect("read"), Some("".into()));
}

#[tokio::test]
async fn accepted_is_counted_again_only_after_a_while() {
    let fixture = Fixture::new().await;
    let (gateway, scheduler) = (fixture.records().await, fixture.records().await);
    let id = fixture.created(&gateway).await;
    assert_eq!(gateway.accepted().await.expect("counted"), 1);
    let queries = fixture.dynamo.seen("Query");
    scheduler.finish(id, outcome("1"), None).await.expect("finished");
    fixture.created(&gateway).await;
    assert_eq!(gateway.accepted().await.expect("known"), 2, "what others did is not known yet");
    assert_eq!(fixture.dynamo.seen("Query"), queries);
    fixture.clock.advance(Duration::from_millis(250));
    assert_eq!(gateway.accepted().await.expect("counted"), 1);
    assert_eq!(fixture.dynamo.seen("Query"), 2 * queries);
}

#[tokio::test]
async fn expired_records_do_not_hide_overdue_ones() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    for _ in 0..10 {
        let record = fixture.record();
        let soon = NewRecord { expires_ms: fixture.clock.now_ms() + 1, ..record };
        records.create(soon).await.expect("created");
    }
    fixture.clock.advance(Duration::from_millis(10));
    let id = fixture.created(&records).await;
    fixture.clock.advance(Duration::from_millis(10));
    assert_eq!(records.overdue(Duration::from_millis(5), 1).await.expect("listed"), [id]);
}

#[tokio::test]
async fn an_error_names_the_unreadable_item() {
    let fixture = Fixture::new().await;
    let records = fixture.records().await;
    let id = fixture.record().id;
    let put = fixture.client().await.put_item().table_name(TABLE);
    put.item("id", AttributeValue::S(id.to_string())).send().await.expect("put");
    let error = refused(records.get(id).await).to_string();
    assert!(error.contains(&id.to_string()) && error.contains("`expires_ms`"), "{error}");
}
