//! What replicas of a stateful function read: operations with their messages, replies, and the JSON Lines of an import. Each
//! input is refused, or read as something that is read the same after it was written.

use quorate_formats::{
    encoding::Encoded,
    state::{Heritage, Line, Order, Reply, read_export},
};
use std::{fmt::Debug, io};

fn decode<T: Encoded + PartialEq + Debug>(bytes: &[u8]) {
    if let Some(value) = T::from_slice(bytes) {
        assert_eq!(T::from_bytes(value.to_bytes()), Some(value));
    }
}

fn lines(text: &[u8]) -> io::Result<Vec<Line>> {
    let mut lines = Vec::new();
    read_export(text, |line| {
        lines.push(line);
        Ok(())
    })?;
    Ok(lines)
}

/// Checks one input as each of them.
pub fn check(bytes: &[u8]) {
    decode::<Order>(bytes);
    decode::<Reply>(bytes);
    decode::<Heritage>(bytes);
    match lines(bytes) {
        Ok(read) => {
            let written: String = read.iter().cloned().map(Line::into_json).collect();
            assert_eq!(lines(written.as_bytes()).ok(), Some(read));
        }
        Err(error) => assert!(error.to_string().starts_with("line "), "{error}"),
    }
}
