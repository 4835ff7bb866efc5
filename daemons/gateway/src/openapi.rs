//! The OpenAPI document. The program serves a generated file, so that changes show in reviews; a test compares them.

use crate::routes;

/// The document as JSON.
///
/// # Panics
/// Never: the document is plain data.
#[must_use]
pub fn generated() -> String {
    let document =
        routes::documented().into_openapi().to_pretty_json().expect("the document is plain data") + "\n";
    // All integers are unsigned. Generated clients would give half of their 32 bits to negative numbers.
    document.replace(r#""format": "int32""#, r#""format": "int64""#)
}
