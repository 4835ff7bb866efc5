//! Reads and writes the small files: keys, and documents in JSON.

use crate::{Error, Key, PublicKey};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_formats::text::utf8;
use rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};
use serde::de::DeserializeOwned;
use std::{fs::File, io::Read, path::Path};
use zeroize::Zeroizing;

/// The largest key, card, group file or directory that is read.
pub(crate) const FILE_BYTES_MAX: usize = 32 << 20;

/// A file's text in UTF-8, however an editor has saved it.
fn read_text(path: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes))
        .map_err(Error::at(path))?;
    Ok(utf8(&bytes).into_owned())
}

/// Reads a file with JSON. `what` says what it has to be, and where that comes from.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path, what: &str) -> Result<T, Error> {
    let text = read_text(path)?;
    serde_json::from_slice(&text).map_err(|error| {
        let why = if text.trim_ascii().is_empty() { "it is empty".to_owned() } else { error.to_string() };
        Error::Invalid(format!("{} is not {what}: {why}", path.display()))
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
        let text = read_text(path)?;
        serde_json::from_slice(&text).map_err(|error| {
            let is_private = PrivatePkcs8KeyDer::from_pem_slice(&text).is_ok();
            let why = if is_private { "it is a private key".to_owned() } else { error.to_string() };
            Error::Invalid(format!(
                "{} is not the .pub file that `quorate group key` writes: {why}",
                path.display()
            ))
        })
    }
}

impl Key {
    /// Reads a file with a key in PKCS#8 PEM, as `openssl genpkey` writes it, too.
    ///
    /// # Errors
    /// When it can't be read, or has something else.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::from_pkcs8(&read_pem(path)?).ok_or_else(|| {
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
    let text = Zeroizing::new(read_text(path)?);
    let der = PrivatePkcs8KeyDer::from_pem_slice(&text).map_err(|_| {
        Error::Invalid(format!(
            "{} has no line BEGIN PRIVATE KEY; name the .key file that `quorate group key` writes, or convert another key with \
             `openssl pkey`",
            path.display()
        ))
    })?;
    Ok(Zeroizing::new(der.secret_pkcs8_der().to_vec()))
}

pub(crate) fn write_pem(path: &Path, pkcs8: &[u8]) -> Result<(), Error> {
    let mut text = Zeroizing::new(String::from("-----BEGIN PRIVATE KEY-----\n"));
    for line in pkcs8.chunks(48) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text.push_str("-----END PRIVATE KEY-----\n");
    write_file(path, text.as_bytes(), false)
}
