//! An application's side of SQS and S3, through boto3.

use crate::{command::repository, servers::installed};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Stdio},
    sync::Mutex,
};

/// A client of moto. Its methods panic when a request fails.
pub struct Boto(Mutex<Child>);

impl Boto {
    /// Uses a profile in a file of credentials.
    #[must_use]
    pub fn new(endpoint: &str, credentials: &Path, profile: &str) -> Self {
        let mut command = Command::new(installed("moto/bin/python"));
        command
            .arg(repository().join("tests/kubernetes/boto.py"))
            .env_clear()
            .env("AWS_SHARED_CREDENTIALS_FILE", credentials);
        command.envs([
            ("AWS_ENDPOINT_URL", endpoint),
            ("AWS_PROFILE", profile),
            ("AWS_DEFAULT_REGION", "eu-central-1"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]);
        Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts").into())
    }

    /// Calls a method such as `sqs.send_message`.
    pub fn call(&self, method: &str, arguments: Value) -> Value {
        let ((service, name), mut line) =
            (method.split_once('.').expect("a service and a method"), String::new());
        let mut child = self.0.lock().expect("no request has failed");
        writeln!(child.stdin.as_mut().expect("piped"), "{}", json!([service, name, arguments]))
            .expect("it reads");
        BufReader::new(child.stdout.as_mut().expect("piped")).read_line(&mut line).expect("it writes");
        serde_json::from_str(&line).expect(method)
    }

    /// The ARN of a queue.
    #[must_use]
    pub fn arn(queue: &str) -> String {
        format!("arn:aws:sqs:eu-central-1:123456789012:{queue}")
    }

    /// Creates a queue with the dead-letter queue `dead-NAME`. If `max_receives` is 0, it has no redrive policy.
    pub fn create_queue(&self, name: &str, max_receives: u32) {
        let (dead, mut attributes) = (format!("dead-{name}"), json!({ "VisibilityTimeout": "1" }));
        if name.ends_with(".fifo") {
            (attributes["FifoQueue"], attributes["ContentBasedDeduplication"]) =
                (json!("true"), json!("true"));
        }
        self.call("sqs.create_queue", json!({ "QueueName": dead, "Attributes": attributes }));
        if max_receives > 0 {
            let policy = json!({ "deadLetterTargetArn": Self::arn(&dead), "maxReceiveCount": max_receives });
            attributes["RedrivePolicy"] = policy.to_string().into();
        }
        self.call("sqs.create_queue", json!({ "QueueName": name, "Attributes": attributes }));
    }

    /// Creates a bucket.
    pub fn create_bucket(&self, name: &str) {
        self.call(
            "s3.create_bucket",
            json!({ "Bucket": name, "CreateBucketConfiguration": { "LocationConstraint": "eu-central-1" } }),
        );
    }

    /// Sends a message, and returns its id. A `key` is both its idempotency key and its correlation id.
    pub fn send(&self, queue: &str, body: &str, key: Option<&str>) -> Value {
        let mut message = json!({ "QueueUrl": queue, "MessageBody": body });
        if let Some(key) = key.map(|key| json!({ "DataType": "String", "StringValue": key })) {
            message["MessageAttributes"] = json!({ "IdempotencyKey": key, "CorrelationId": key });
        }
        self.call("sqs.send_message", message)["MessageId"].take()
    }

    /// Receives and deletes up to ten messages, and returns their bodies.
    pub fn take(&self, queue: &str) -> Vec<String> {
        let received = self.call(
            "sqs.receive_message",
            json!({
                "QueueUrl": queue,
                "MaxNumberOfMessages": 10,
                "WaitTimeSeconds": 1,
                "VisibilityTimeout": 60,
            }),
        );
        let take = |message: &Value| {
            self.call(
                "sqs.delete_message",
                json!({ "QueueUrl": queue, "ReceiptHandle": message["ReceiptHandle"] }),
            );
            message["Body"].as_str().expect("a text").to_owned()
        };
        received["Messages"].as_array().into_iter().flatten().map(take).collect()
    }

    /// The number of messages in a queue, visible or not.
    pub fn count(&self, queue: &str) -> u64 {
        let names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"];
        let all =
            self.call("sqs.get_queue_attributes", json!({ "QueueUrl": queue, "AttributeNames": names }));
        names
            .iter()
            .map(|name| {
                all["Attributes"][name]
                    .as_str()
                    .and_then(|count| count.parse::<u64>().ok())
                    .expect("a number")
            })
            .sum()
    }
}

impl Drop for Boto {
    fn drop(&mut self) {
        // This closes its input, which ends it.
        let _ = self.0.get_mut().map(Child::wait);
    }
}
