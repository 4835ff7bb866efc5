//! Reads and writes the small files: keys, and documents in JSON.

use crate::{Error, Key, PublicKey, mail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_formats::text::utf8;
use rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};
use serde::de::DeserializeOwned;
use std::{fs::File, io::Read, path::Path};
use zeroize::Zeroizing;

/// The largest key, card, group file or directory that is read.
pub(crate) const FILE_BYTES_MAX: usize = 32 << 20;

/// The labels of keys in PEM (RFC 7468).
const PLAIN: &str = "PRIVATE KEY";
pub(crate) const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";

/// A file's text in UTF-8, however an editor has saved it.
pub(crate) fn read_text(path: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes))
        .map_err(Error::at(path))?;
    Ok(utf8(&bytes).into_owned())
}

/// Reads a file with JSON. `what` says what it has to be, and where that comes from.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path, what: &str) -> Result<T, Error> {
    parse(&read_text(path)?, path, what)
}

fn parse<T: DeserializeOwned>(text: &[u8], path: &Path, what: &str) -> Result<T, Error> {
    serde_json::from_slice(text).map_err(|error| {
        let why = match String::from_utf8_lossy(text).trim() {
            "" => "it is empty".to_owned(),
            text if text.contains("PRIVATE KEY-----") => "it is a private key".to_owned(),
            text if text.contains("Content-Transfer-Encoding") => {
                "it is a mail without one in its text; save the attachment".to_owned()
            }
            _ => error.to_string(),
        };
        Error::Invalid(format!("{} is not {what}: {why}", path.display()))
    })
}

/// The same for something that people send by mail.
pub(crate) fn read_mailed<T: DeserializeOwned + PartialEq>(path: &Path, what: &str) -> Result<T, Error> {
    let text = read_text(path)?;
    parse(&text, path, what).or_else(|error| match mail::enclosed(&text) {
        several if several.len() > 1 => Err(Error::Invalid(format!(
            "{} is not {what}: it has {} different ones",
            path.display(),
            several.len()
        ))),
        mut found => found.pop().ok_or(error),
    })
}

pub(crate) fn write_file(path: &Path, bytes: &[u8], replaces: bool) -> Result<(), Error> {
    quorate_process::files::write_durably(path, bytes, replaces).map_err(Error::at(path))
}

impl PublicKey {
    /// Reads a file with a JWK.
    ///
    /// # Errors
    /// When it can't be read, or has something else.
    pub fn read(path: &Path) -> Result<Self, Error> {
        read_mailed(path, "the .pub file that `quorate group key` writes")
    }
}

impl Key {
    /// Reads a file with a key in PKCS#8 PEM, as `openssl genpkey` writes it, too.
    ///
    /// # Errors
    /// When it can't be read, or has something else.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::of_file(&read_pem(path)?, path)
    }

    pub(crate) fn of_file(pkcs8: &[u8], path: &Path) -> Result<Self, Error> {
        Self::from_pkcs8(pkcs8).ok_or_else(|| {
            Error::Invalid(format!("the key in {} is neither for Ed25519 nor for P-256", path.display()))
        })
    }

    /// Writes a new file that only its owner can read.
    ///
    /// # Errors
    /// When the file exists, or can't be written.
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        write_pem(path, &self.pkcs8)
    }
}

pub(crate) fn read_pem(path: &Path) -> Result<Zeroizing<Vec<u8>>, Error> {
    pkcs8_in(&Zeroizing::new(read_text(path)?), path)
}

pub(crate) fn pkcs8_in(text: &[u8], path: &Path) -> Result<Zeroizing<Vec<u8>>, Error> {
    let der = PrivatePkcs8KeyDer::from_pem_slice(text).map_err(|_| {
        if section(text, ENCRYPTED).is_some() {
            return Error::Invalid(format!("the key in {} needs a passphrase", path.display()));
        }
        Error::Invalid(format!(
            "{} has no line BEGIN PRIVATE KEY; name the .key file that `quorate group key` writes, or convert another key with \
             `openssl pkey`",
            path.display()
        ))
    })?;
    Ok(Zeroizing::new(der.secret_pkcs8_der().to_vec()))
}

/// The bytes with a label in PEM. The parser of rustls skips encrypted keys.
pub(crate) fn section(text: &[u8], label: &str) -> Option<Vec<u8>> {
    let (_, rest) = str::from_utf8(text).ok()?.split_once(&format!("-----BEGIN {label}-----"))?;
    STANDARD.decode(rest.split_once("-----END")?.0.replace(char::is_whitespace, "")).ok()
}

pub(crate) fn pem(label: &str, der: &[u8]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(format!("-----BEGIN {label}-----\n"));
    for line in der.chunks(48) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text.extend(["-----END ", label, "-----\n"]);
    text
}

pub(crate) fn write_pem(path: &Path, pkcs8: &[u8]) -> Result<(), Error> {
    write_file(path, pem(PLAIN, pkcs8).as_bytes(), false)
}
