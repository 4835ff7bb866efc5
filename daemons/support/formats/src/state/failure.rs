//! The failure of a call in a group with several owners.

use crate::encoded;

encoded! {
    /// Why a call changed nothing. Replicas agree on it, so it has no words that a later build may improve.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct Failure {
        /// A stable name, such as `out-of-fuel`. It is `failed` if the function itself has refused.
        pub kind: String,
        /// What the function said, or the details; may be empty.
        pub message: String,
    }
}

impl Failure {
    /// A failure of this kind.
    pub fn new(kind: &str, message: impl Into<String>) -> Self {
        Self { kind: kind.to_owned(), message: message.into() }
    }
}
