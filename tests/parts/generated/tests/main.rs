//! Generated code and documents are checked in, so that a build needs no generators. Each module generates
//! one of them again and compares the result; with `UPDATE=1` it writes the file.

mod examples;
mod grpc;
mod openapi;

use std::{fs, path::Path};

/// Fails if the file at this path in the repository is not `fresh`, or writes it with `UPDATE=1`.
fn assert_current(file: &str, fresh: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(file);
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, fresh).expect("the repository can be written");
    }
    let kept = fs::read_to_string(&path).unwrap_or_default();
    assert!(kept == fresh, "{file} is out of date: UPDATE=1 cargo test -p quorate-generated writes it");
}
