//! Writes the decoded query after `say=` as its whole answer. Any other request is answered with its variables and its body.

use std::{
    env,
    io::{Result, Write, copy, stdin, stdout},
};

fn main() -> Result<()> {
    if let Some(encoded) = env::var("QUERY_STRING").unwrap_or_default().strip_prefix("say=") {
        let byte = |digits| u8::from_str_radix(digits, 16).expect("each byte is encoded");
        return stdout().write_all(&encoded.split('%').skip(1).map(byte).collect::<Vec<_>>());
    }
    println!("Content-Type: text/plain\n");
    env::vars().for_each(|(name, value)| println!("{name}={value}"));
    println!();
    copy(&mut stdin(), &mut stdout()).map(drop)
}
