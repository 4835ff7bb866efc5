//! Key files under a passphrase: encrypted PKCS#8 (RFC 5958), which OpenSSL reads and writes, too.

use crate::{
    Error, Key,
    disk::{ENCRYPTED, pem, pkcs8_in, read_text, section, write_file},
};
use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef};
use quorate_pbft::crypto::SeedRng;
use std::path::Path;
use zeroize::Zeroizing;

impl Key {
    /// Reads a key file, and asks for its passphrase if it has one.
    ///
    /// # Errors
    /// As [`Key::read`], and when `passphrase` fails or is wrong.
    pub fn unlock<P: AsRef<str>>(
        path: &Path,
        passphrase: impl FnOnce() -> Result<P, Error>,
    ) -> Result<Self, Error> {
        let (text, shown) = (Zeroizing::new(read_text(path)?), path.display());
        let Some(der) = section(&text, ENCRYPTED) else {
            return Self::of_file(&pkcs8_in(&text, path)?, path);
        };
        let encrypted = EncryptedPrivateKeyInfoRef::try_from(&der[..]).map_err(|_| {
            Error::Invalid(format!("{shown} has no key that is encrypted with AES; convert it with `openssl pkcs8 -topk8 -scrypt`"))
        })?;
        let wrong = |_| Error::Invalid(format!("the passphrase for {shown} is wrong"));
        Self::of_file(encrypted.decrypt(passphrase()?.as_ref()).map_err(wrong)?.as_bytes(), path)
    }

    /// Writes a file that only its owner can read, with scrypt and AES-256. It replaces one that exists only if `replaces`.
    ///
    /// # Errors
    /// When the passphrase is empty, or the file can't be written.
    pub fn write_encrypted(&self, path: &Path, passphrase: &str, replaces: bool) -> Result<(), Error> {
        if passphrase.is_empty() {
            return Err(Error::Invalid("the passphrase is empty".into()));
        }
        let encrypted = PrivateKeyInfoRef::try_from(&self.pkcs8[..])
            .and_then(|key| key.encrypt_with_rng(&mut SeedRng::from_os(), passphrase))
            .map_err(|error| Error::Invalid(format!("can't encrypt the key: {error}")))?;
        write_file(path, pem(ENCRYPTED, encrypted.as_bytes()).as_bytes(), replaces)
    }
}
