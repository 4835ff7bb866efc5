//! The records in DynamoDB: the conformance tests, and injected faults. moto imitates DynamoDB.

#![cfg(feature = "dynamo")]

mod bulk;
mod failures;
mod faulty_dynamo;
mod table;

use crate::servers::moto::Moto;
use aws_config::{SdkConfig, retry::RetryConfig};
use aws_sdk_dynamodb::{
    Client,
    config::{Credentials, SharedCredentialsProvider},
    types::AttributeValue,
};
use faulty_dynamo::FaultyDynamo;
use quorate_engines::Durability;
use quorate_engines::{
    Engine,
    aws::{self, AwsOptions},
    bulk::Bulk,
    clock::{Clock, ManualClock},
    conformance::EngineUnderTest,
    records::{
        Created, NewRecord, Records,
        dynamo::{DynamoOptions, DynamoRecords},
    },
    sqlite::{self, Options},
};
use quorate_request::{Outcome, Request};
use std::{collections::HashMap, sync::Arc, time::Duration};
use uuid::Uuid;

const TABLE: &str = "quorate-records";
const RECEIPT_BYTES_MAX: usize = 2 << 20;
const KEPT: Duration = Duration::from_secs(60);

/// A new DynamoDB behind a proxy that injects faults.
struct Fixture {
    dynamo: FaultyDynamo,
    clock: Arc<ManualClock>,
    bulk: Arc<Bulk>,
    moto: Moto,
}

impl Fixture {
    async fn new() -> Self {
        let moto = Moto::start();
        let dynamo = FaultyDynamo::start(&moto.endpoint).await;
        Self { dynamo, clock: Arc::new(ManualClock::at(1_700_000_000_000)), bulk: Arc::default(), moto }
    }

    fn options(&self) -> DynamoOptions {
        DynamoOptions {
            clock: self.clock.clone(),
            bulk: self.bulk.clone(),
            receipt_bytes_max: RECEIPT_BYTES_MAX,
            create_timeout: Duration::from_secs(5),
            ..DynamoOptions::default()
        }
    }

    async fn records(&self) -> DynamoRecords {
        let config = config(&self.dynamo.endpoint).await;
        DynamoRecords::open(&config, self.options()).await.expect("it opens")
    }

    async fn client(&self) -> Client {
        Client::new(&config(&self.dynamo.endpoint).await)
    }

    /// All items of the table.
    async fn items(&self) -> Vec<HashMap<String, AttributeValue>> {
        let mut found = Vec::new();
        let client = self.client().await;
        let mut pages = client.scan().table_name(TABLE).into_paginator().items().send();
        while let Some(item) = pages.next().await {
            found.push(item.expect("scanned"));
        }
        found
    }

    /// The number of parts of receipts in the table.
    async fn parts(&self) -> usize {
        self.items().await.iter().filter(|item| item.contains_key("part")).count()
    }

    fn record(&self) -> NewRecord {
        let request = Request {
            expression: "a + b".into(),
            parameters: [("a".into(), "2".into())].into(),
            receipt: true,
            ..Request::default()
        };
        let now_ms = self.clock.now_ms();
        let expires_ms = now_ms + u64::try_from(KEPT.as_millis()).expect("a minute");
        NewRecord { id: Uuid::now_v7(), request, deadline_ms: now_ms + 1000, expires_ms }
    }

    async fn created(&self, records: &DynamoRecords) -> Uuid {
        let record = self.record();
        let id = record.id;
        assert_eq!(records.create(record).await.expect("created"), Created::New);
        id
    }
}

/// The configuration that daemons load, but with public credentials and short pauses. Each call uses its own
/// region, because the SDK reduces its retries for all clients of a region after errors.
async fn config(endpoint: &str) -> SdkConfig {
    let region = format!("at-{}", Uuid::now_v7());
    let options = AwsOptions { region: Some(region), endpoint: Some(endpoint.into()) };
    let loaded = aws::load(&options).await;
    let retries = loaded.retry_config().cloned().unwrap_or_else(RetryConfig::standard);
    let credentials = Credentials::new("test", "test", None, None, "test");
    loaded
        .into_builder()
        .credentials_provider(SharedCredentialsProvider::new(credentials))
        .retry_config(retries.with_initial_backoff(Duration::from_millis(1)))
        .build()
}

fn outcome(result: &str) -> Outcome {
    Outcome {
        result: Ok(result.into()),
        nodes: 3,
        elapsed_ms: 1.5,
        timeline: Vec::new(),
        changes: Vec::new(),
    }
}

async fn subject(fixture: impl Future<Output = Fixture>) -> EngineUnderTest {
    let fixture = fixture.await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let options = Options { clock: fixture.clock.clone(), ..Options::new(Durability::Process) };
    let rest = sqlite::open_with(&folder.path().join("rest.db"), options).expect("it opens");
    EngineUnderTest {
        engine: Arc::new(Engine {
            records: Arc::new(fixture.records().await),
            transactions: None,
            ..Engine::clone(&rest)
        }),
        time: Box::new(fixture.clock.clone()),
        too_large: RECEIPT_BYTES_MAX + 1,
        changes_kept: 10_000,
        compact: None,
        keep: Box::new((fixture, folder)),
    }
}

mod records {
    quorate_engines::records_conformance!(super::subject(super::Fixture::new()));
}
