//! A function that sends, receives and emits what its input says. The end-to-end tests include this file, too.

#![allow(unreachable_pub, reason = "their harness exports it")]

/// Its module, in the text format.
pub const SOURCE: &str = include_str!("../postman.wat");

/// A part of the input of its export `send`.
#[must_use]
pub fn letter(target: &str, body: &str, options: &[(&str, &str)]) -> Vec<u8> {
    parcel(target, body.as_bytes(), options)
}

/// The same with any bytes as its body, such as the input of another `send`.
#[must_use]
pub fn parcel(target: &str, body: &[u8], options: &[(&str, &str)]) -> Vec<u8> {
    let framed =
        |bytes: &[u8]| [&u32::try_from(bytes.len()).expect("it is short").to_le_bytes(), bytes].concat();
    let texts = options.iter().flat_map(|(name, value)| [name, value]);
    let options: Vec<_> = texts.flat_map(|text| framed(text.as_bytes())).collect();
    [target.as_bytes(), body, &options].map(framed).concat()
}
