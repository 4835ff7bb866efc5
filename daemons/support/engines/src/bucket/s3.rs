//! A bucket in Amazon S3.

use super::{Bucket, Unreadable};
use crate::{
    aws::{self, Service},
    failure::Failure,
};
use async_trait::async_trait;
use aws_config::{Region, SdkConfig};
use aws_sdk_s3::{Client, config::Builder};
use std::time::Duration;
use tokio::sync::OnceCell;

/// The additional time for the transfer of an object.
const TRANSFER: Duration = Duration::from_secs(60);

/// A bucket in Amazon S3.
pub struct S3 {
    /// For the platform's region.
    local: Client,
    /// For the bucket's region.
    client: OnceCell<Client>,
    service: Service,
    bucket: String,
    /// Empty, or with a slash at its end.
    prefix: String,
}

impl S3 {
    /// The objects below a prefix. This sends no request.
    #[must_use]
    pub fn new(config: &SdkConfig, bucket: &str, prefix: &str) -> Self {
        // Compatible servers rarely have a host name for each bucket.
        let own = Builder::from(config).force_path_style(config.endpoint_url().is_some());
        Self {
            local: Client::from_conf(own.timeout_config(aws::timeouts(TRANSFER)).build()),
            client: OnceCell::new(),
            service: Service::new("S3", config),
            bucket: bucket.into(),
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
        }
    }

    /// The SDK does not follow a redirect to another region (<https://github.com/awslabs/aws-sdk-rust/issues/183>). S3 names the
    /// right one in its response to `HeadBucket`, even if it refuses that request.
    async fn client(&self) -> Result<&Client, Failure> {
        let locate = async || {
            let Err(error) = self.local.head_bucket().bucket(&self.bucket).send().await else {
                return Ok(self.local.clone());
            };
            let Some(response) = error.raw_response().filter(|it| !it.status().is_server_error()) else {
                return Err(self.service.explain("HeadBucket", &error));
            };
            let mut config = self.local.config().to_builder();
            if let Some(region) = response.headers().get("x-amz-bucket-region") {
                config = config.region(Region::new(region.to_owned()));
            }
            Ok(Client::from_conf(config.build()))
        };
        Ok(self.client.get_or_try_init(locate).await?)
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

#[async_trait]
impl Bucket for S3 {
    async fn put(&self, name: &str, content: Vec<u8>) -> Result<(), Failure> {
        let request =
            self.client().await?.put_object().bucket(&self.bucket).key(self.key(name)).body(content.into());
        request.send().await.map_err(|error| self.service.explain("PutObject", &error))?;
        Ok(())
    }

    async fn get(&self, name: &str) -> Result<Vec<u8>, Failure> {
        let request = self.client().await?.get_object().bucket(&self.bucket).key(self.key(name));
        let object = request.send().await.map_err(|error| -> Failure {
            let explained = self.service.explain("GetObject", &error);
            let is_lasting = |code: &str| {
                ["AccessDenied", "InvalidObjectState", "NoSuchKey"].contains(&code)
                    || code.starts_with("KMS.") && code != "KMS.ThrottlingException"
            };
            if explained.code().is_some_and(is_lasting) {
                Unreadable(explained.to_string()).into()
            } else {
                explained.into()
            }
        })?;
        Ok(object.body.collect().await?.to_vec())
    }

    async fn list(&self) -> Result<Vec<String>, Failure> {
        let mut pages = self
            .client()
            .await?
            .list_objects_v2()
            .bucket(&self.bucket)
            .prefix(&self.prefix)
            .into_paginator()
            .send();
        let mut names = Vec::new();
        while let Some(page) = pages.next().await {
            let page = page.map_err(|error| self.service.explain("ListObjectsV2", &error))?;
            names.extend(
                page.contents()
                    .iter()
                    .filter_map(|object| Some(object.key()?.strip_prefix(&self.prefix)?.to_owned())),
            );
        }
        Ok(names)
    }

    async fn delete(&self, name: &str) -> Result<(), Failure> {
        let request = self.client().await?.delete_object().bucket(&self.bucket).key(self.key(name));
        request.send().await.map_err(|error| self.service.explain("DeleteObject", &error))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_sdk_s3::config::{BehaviorVersion, Credentials, SharedCredentialsProvider};
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    /// moto has no regions for buckets, so this stands in for one in Ireland with an object in an archive class.
    async fn serve(listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
            let (status, body) = match (head.contains("/eu-west-1/s3/"), head.contains("/archived")) {
                (false, _) => (301, ""),
                (true, true) => (403, "<Error><Code>InvalidObjectState</Code></Error>"),
                (true, false) => (200, "content"),
            };
            let headers = format!(
                "x-amz-bucket-region: eu-west-1\r\nconnection: close\r\ncontent-length: {}",
                body.len()
            );
            stream
                .write_all(format!("HTTP/1.1 {status} \r\n{headers}\r\n\r\n{body}").as_bytes())
                .await
                .unwrap();
        }
    }

    #[tokio::test]
    async fn a_bucket_is_found_in_another_region_and_an_archived_object_is_unreadable() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Some(format!("http://{}", listener.local_addr().unwrap()));
        tokio::spawn(serve(listener));
        let config = aws::load(&aws::AwsOptions { region: Some("eu-central-1".into()), endpoint }).await;
        let keys = SharedCredentialsProvider::new(Credentials::new("id", "secret", None, None, "test"));
        let config =
            config.into_builder().credentials_provider(keys).behavior_version(BehaviorVersion::latest());
        let bucket = S3::new(&config.build(), "backups", "");
        assert_eq!(bucket.get("present").await.unwrap(), b"content");
        assert!(bucket.get("archived").await.unwrap_err().is::<Unreadable>());
    }
}
