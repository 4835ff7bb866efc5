//! What parties exchange in a group: cards in messages, keys, lines of a log, and the encodings inside them. Each input is refused, or
//! read as something that is written back the same.

use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use quorate_group::{Card, Entry, Key, LogLine, Logged, Proposal, PublicKey, Status};
use std::fs;

const GROUP: [u8; 32] = [0x11; 32];

fn decoded<T: Encoded>(data: &[u8]) -> Option<T> {
    T::from_bytes(Bytes::copy_from_slice(data))
        .inspect(|value| assert_eq!(value.to_bytes(), data, "it has one encoding"))
}

/// Checks one input as each of them.
pub fn check(data: &[u8]) {
    let _ = (decoded::<Status>(data), decoded::<Proposal>(data), decoded::<Logged>(data));
    if let Some(entry) = decoded::<Entry>(data).or_else(|| LogLine::read(data, &GROUP).ok()) {
        assert!(entry.logged().is_none_or(|logged| logged.head == entry.head()));
        assert_eq!(
            LogLine::read(LogLine::new(&entry, &GROUP).to_json().as_bytes(), &GROUP).ok(),
            Some(entry)
        );
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, data).expect("written");
    let _ = (Key::read(file.path()), PublicKey::read(file.path()));
    if let Ok(card) = Card::read(file.path()) {
        fs::write(&file, card.to_json().replace('\n', "\r\n> ")).expect("written");
        assert_eq!(Card::read(file.path()).ok(), Some(card));
    }
}
