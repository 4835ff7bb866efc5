//! The private parsers of what clients and members send to each other, for the repository's fuzz target. Nothing here is stable.

use super::reading::{index, range, sought};
use crate::{
    Card, Head,
    client::log_before,
    testimony::{Finding, Mark, Question},
};
use bytes::Bytes;
use hyper::http::request::Parts;
use quorate_formats::encoding::Encoded;

/// The questions in a request's query, as a member signs them.
#[must_use]
pub fn questions(request: &Parts) -> [Option<String>; 2] {
    let outcome = sought(request).map(|(id, before)| Question::Outcome { id, before });
    [index(request).map(Question::Entry), outcome].map(|question| question.ok().map(Question::path))
}

/// The entries that a request asks for.
#[must_use]
pub fn wanted(request: &Parts) -> Option<(u64, u64)> {
    range(request).ok()
}

/// The answer in a testimony about the first entry, if this member has signed it.
#[must_use]
pub fn testimony(body: &[u8], member: &Card, group: &[u8; 32]) -> Option<Bytes> {
    Question::Entry(0).answer_in(serde_json::from_slice(body).ok()?, member, group)
}

/// Reads a signed answer to each kind of question, and encodes it again.
#[must_use]
pub fn answers(bytes: &[u8]) -> [Option<Bytes>; 2] {
    [Mark::from_slice(bytes).map(|it| it.to_bytes()), Finding::from_slice(bytes).map(|it| it.to_bytes())]
}

/// The log before a page, if a client accepts that page.
#[must_use]
pub fn page(page: &Bytes, from: u64, head: Head) -> Option<Head> {
    log_before(page, from, head)
}
