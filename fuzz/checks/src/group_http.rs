//! A member signs the question that it was asked. A client accepts no testimony without the member's signature, and no page but the
//! one that leads to a signed head.
//!
//! The input is read as the target of a request, as a testimony and as its answer. Its first part is also a page that a member
//! sends, and the others are the entries of the true log, which the harness links by their hashes.

use std::sync::OnceLock;

use bytes::Bytes;
use hyper::http::{Request, request::Parts};
use quorate_formats::encoding::Encoded;
use quorate_group::{GroupFile, Head, member::fuzz};
use ring::digest::{SHA256, digest};

use crate::harness::input::parts;

fn request(target: &[u8]) -> Option<Parts> {
    Some(Request::builder().uri(target).body(()).ok()?.into_parts().0)
}

fn check_request(asked: &Parts) {
    assert!(fuzz::wanted(asked).is_none_or(|(from, before)| from < before));
    for question in fuzz::questions(asked).into_iter().flatten() {
        let again = request(question.as_bytes()).expect("a client sends it");
        assert_eq!(Vec::from_iter(fuzz::questions(&again).into_iter().flatten()), [question]);
    }
}

fn check_testimony(input: &[u8]) {
    static GROUP: OnceLock<GroupFile> = OnceLock::new();
    let group = GROUP.get_or_init(crate::receipt_files::first_group);
    assert_eq!(fuzz::testimony(input, &group.cards()[0], group.fingerprint()), None);
    assert!(fuzz::answers(input).into_iter().flatten().all(|again| again == input));
}

fn check_page(input: &[u8]) {
    let mut parts = parts(input);
    let sent = Bytes::copy_from_slice(parts.next().unwrap_or_default());
    let (first, mut page) = (Head::default(), Vec::new());
    let head = parts.fold(first, |previous, rest| {
        let entry = Bytes::from([&previous.to_bytes(), rest].concat());
        entry.write(&mut page);
        let hash = digest(&SHA256, &entry).as_ref().try_into().expect("it has 32 bytes");
        Head { length: previous.length + 1, hash }
    });
    let page = Bytes::from(page);
    assert_eq!(fuzz::page(&page, 0, head), Some(first));
    assert!(fuzz::page(&sent, 0, head).is_none() || sent == page, "a forged page is accepted");
}

/// Checks one input as each of them.
pub fn check(input: &[u8]) {
    request(input).iter().for_each(check_request);
    check_testimony(input);
    check_page(input);
}
