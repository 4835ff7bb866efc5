//! Cards and keys as people really send and keep them.

use crate::table::{ada, card};
use quorate_group::{Call, Card, Key, Request};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
};
use std::fs;

fn read(text: &str) -> Result<Card, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, text).expect("written");
    Card::read(file.path()).map_err(|error| error.to_string())
}

#[test]
fn a_card_is_read_however_a_mail_program_has_broken_its_lines() {
    let json = card(0).to_json();
    for width in [7, 40, 72, 76, 998] {
        let lines = json.lines().flat_map(|line| line.as_bytes().chunks(width)).map(String::from_utf8_lossy);
        for (before, after) in
            [("", "\n"), ("> ", "\r\n"), (">> > ", " \r\n"), ("| ", "\r"), ("", "=\r\n"), ("\u{a0}", "\n\n")]
        {
            let body: String = lines.clone().map(|line| [before, &line, after].concat()).collect();
            for text in
                [format!("Here it is {{at last}}:\n{body}-- \nAcme\n{body}"), body.replace('"', "”"), body]
            {
                assert_eq!(read(&text), Ok(card(0)), "{text}");
            }
        }
    }
    for (text, why) in [
        (format!("{json}\n> {}", card(1).to_json()), "2 different ones"),
        (format!("> {}", json.replace(":7500", ":750")), "was changed after it was signed"),
        (json[..json.len() - 9].to_owned(), "is not a card"),
    ] {
        assert!(read(&text).is_err_and(|error| error.contains(why)), "{why}");
    }
}

#[test]
fn a_key_for_p256_needs_no_public_part() {
    let whole =
        EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new()).expect("a key");
    // As `openssl ec -no_public | openssl pkcs8 -topk8` writes it, up to the 32 secret bytes.
    let head = quorate_formats::hex::decode(
        "3041020100301306072a8648ce3d020106082a8648ce3d030107042730250201010420",
    );
    let bare = Key::from_pkcs8(&[&head.expect("hexadecimal"), &whole.as_ref()[36..68]].concat())
        .expect("it is a key");
    let signed = Request::new("add", "1").sign(&bare, &[7; 32], 5).expect("it is short").signed;
    assert_eq!(
        Call::verify(signed, &[7; 32]).ok().map(|call| call.key),
        Key::from_pkcs8(whole.as_ref()).map(|key| key.public())
    );
}

#[test]
fn an_encrypted_key_needs_its_passphrase() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("ada.key");
    ada().write_encrypted(&path, "grüne Äpfel", false).expect("written");
    assert_eq!(Key::unlock(&path, || Ok("grüne Äpfel")).expect("it is right").public(), ada().public());
    assert!(Key::unlock(&path, || Ok("grüne")).is_err_and(|error| error.to_string().contains("is wrong")));
    assert!(Key::read(&path).is_err_and(|error| error.to_string().contains("needs a passphrase")));
    assert!(
        ada().write_encrypted(&path, "", true).is_err()
            && ada().write_encrypted(&path, "other", false).is_err()
    );
}
