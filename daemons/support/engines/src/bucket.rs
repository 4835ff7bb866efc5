//! Object storage for backups and bulk data.

#[cfg(feature = "s3")]
mod s3;

#[cfg(feature = "s3")]
pub use s3::S3;

use crate::failure::Failure;
use async_trait::async_trait;

/// Whether this program can [open](crate::registry::open_bucket) a bucket.
pub const IS_BUILT: bool = cfg!(feature = "s3");

/// The objects below one prefix. All methods fail when the service is unreachable or refuses.
#[async_trait]
pub trait Bucket: Send + Sync {
    /// Writes an object. Readers see all of it or nothing.
    async fn put(&self, name: &str, content: Vec<u8>) -> Result<(), Failure>;

    /// Reads an object. The error is [`Unreadable`] if another attempt would not help.
    async fn get(&self, name: &str) -> Result<Vec<u8>, Failure>;

    /// The names of all objects.
    async fn list(&self) -> Result<Vec<String>, Failure>;

    /// Deletes an object if it exists.
    async fn delete(&self, name: &str) -> Result<(), Failure>;
}

/// One object can't be read, although others may be: it is gone or archived, or its key in KMS is not available to this role.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

/// The bucket and the prefix in `s3://BUCKET/PREFIX`.
#[must_use]
pub fn split_url(url: &str) -> Option<(&str, &str)> {
    let rest = url.strip_prefix("s3://")?;
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-');
    ((3..=63).contains(&bucket.len()) && bucket.bytes().all(is_allowed))
        .then(|| (bucket, prefix.trim_matches('/')))
}
