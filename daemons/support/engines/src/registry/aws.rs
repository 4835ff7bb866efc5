//! Queues in Amazon SQS, and records in Amazon DynamoDB. Both use the section `aws`.

use super::registration::{Part, Registration, Setting, TextRule, is_url};
use crate::{bucket::split_url, bulk::FIRST_SHARDS};
use std::time::Duration;
#[cfg(any(feature = "sqs", feature = "dynamo"))]
use {
    super::registration::{Parts, Settings},
    crate::failure::Failure,
};

pub(super) const SQS: Registration = Registration {
    name: "sqs",
    parts: &[Part::Queues],
    settings: &[
        Setting::text(
            "aws.region",
            "",
            TextRule::WORD,
            "region of SQS, DynamoDB and S3; by default from the AWS environment",
        ),
        Setting::text(
            "aws.endpoint",
            "",
            URL,
            "another endpoint for SQS, DynamoDB and S3, such as that of a test server",
        ),
        Setting::text(
            "aws.bucket",
            "",
            BUCKET,
            "S3 bucket for [modules and large payloads](../daemons/deploy/README.md#modules-and-large-payloads), which otherwise stay in etcd and DynamoDB",
        ),
        Setting::text("sqs.prefix", "quorate-", PREFIX, "prefix of queue names"),
    ],
    // Every renewal is a request over the network.
    lease: Some(Duration::from_secs(10)),
    open: cfg_select! { feature = "sqs" => Some(|setup| Box::pin(sqs(setup.settings))), _ => None },
};

pub(super) const DYNAMO: Registration = Registration {
    name: "dynamo",
    parts: &[Part::Records],
    settings: &[
        Setting::text("dynamo.table", "quorate-records", TABLE, "name of the DynamoDB table"),
        Setting::text(
            "dynamo.shards",
            "8",
            SHARDS,
            "partitions of the table's indexes, each for 500 requests per second; the platform keeps the highest number that it has had",
        ),
    ],
    lease: None,
    open: cfg_select! { feature = "dynamo" => Some(|setup| Box::pin(dynamo(setup))), _ => None },
};

const URL: TextRule = TextRule {
    expected: "a URL such as \"http://127.0.0.1:4566\", or empty",
    takes: |text| text.is_empty() || is_url(text),
};

const BUCKET: TextRule = TextRule {
    expected: "the name of a bucket without `s3://`, such as \"quorate-bulk\", or empty",
    takes: |text| text.is_empty() || split_url(&format!("s3://{text}")).is_some_and(|(name, _)| name == text),
};

const SHARDS: TextRule = TextRule {
    expected: "a number from 8 to 255",
    takes: |text| text.parse::<u8>().is_ok_and(|shards| shards >= FIRST_SHARDS),
};

/// SQS allows 80 characters in a name.
const PREFIX: TextRule = TextRule {
    expected: "up to 40 letters, digits, `-` and `_`, such as \"quorate-\"",
    takes: |text| text.len() <= 40 && is_name(text, b"-_"),
};

const TABLE: TextRule = TextRule {
    expected: "3 to 255 letters, digits, `-`, `_` and `.`, such as \"quorate-records\"",
    takes: |text| (3..=255).contains(&text.len()) && is_name(text, b"-_."),
};

fn is_name(text: &str, signs: &[u8]) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
}

#[cfg(any(feature = "sqs", feature = "dynamo"))]
pub(crate) async fn aws_config(settings: &Settings) -> aws_config::SdkConfig {
    let (region, endpoint) = (settings.text("aws.region"), settings.text("aws.endpoint"));
    crate::aws::load(&crate::aws::AwsOptions { region, endpoint }).await
}

#[cfg(feature = "sqs")]
async fn sqs(settings: &Settings) -> Result<Parts, Failure> {
    use crate::queue::sqs::{SqsOptions, SqsQueues};
    let options = SqsOptions { prefix: settings.texts["sqs.prefix"].clone(), ..SqsOptions::default() };
    let queues = SqsQueues::new(&aws_config(settings).await, options);
    Ok(Parts { queues: Some(std::sync::Arc::new(queues)), ..Parts::default() })
}

#[cfg(feature = "dynamo")]
async fn dynamo(super::Setup { settings, bulk, .. }: super::Setup<'_>) -> Result<Parts, Failure> {
    use crate::records::dynamo::{DynamoOptions, DynamoRecords};
    let options = DynamoOptions {
        table: settings.texts["dynamo.table"].clone(),
        bulk: bulk.clone(),
        ..DynamoOptions::default()
    };
    let records = DynamoRecords::open(&aws_config(settings).await, options).await?;
    Ok(Parts { records: Some(std::sync::Arc::new(records)), ..Parts::default() })
}
