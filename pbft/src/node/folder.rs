//! The folder of a participant, and its key.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::Path,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use zeroize::Zeroizing;

use super::Error;
use crate::crypto::{Identity, PublicKey, SeedRng};

const PRIVATE_KEY: &str = "private.key";
const PUBLIC_KEY: &str = "public.key";
/// Says that no replica has run with the key, so that it may begin with an empty journal.
pub(super) const UNUSED: &str = "unused";

/// Generates a participant's key in a folder, unless that has one, and returns its public half. The folder's `public.key` is
/// all that the operator needs.
///
/// # Errors
/// When the folder can't be written, or has a damaged key.
pub fn create_key(folder: impl AsRef<Path>) -> Result<PublicKey, Error> {
    let folder = folder.as_ref();
    let public = folder.join(PUBLIC_KEY);
    if public.exists() {
        return PublicKey::from_der(read_pem(&public)?.to_vec().into())
            .map_err(|error| Error::invalid(&public, error));
    }
    fs::create_dir_all(folder).map_err(Error::at(folder))?;
    let _lock = lock(folder)?;
    let private = folder.join(PRIVATE_KEY);
    if !private.exists() {
        let identity =
            Identity::generate(&mut SeedRng::from_os()).map_err(|error| Error::invalid(&private, error))?;
        write(&folder.join(UNUSED), Readers::All, |out| writeln!(out, "No replica has run with this key."))?;
        write_pem(&private, Readers::Owner, "PRIVATE KEY", &identity.to_pkcs8())?;
    }
    let key = identity(folder)?.public_key().clone();
    write_pem(&public, Readers::All, "RSA PUBLIC KEY", &key.to_der())?;
    Ok(key)
}

pub(super) fn identity(folder: &Path) -> Result<Identity, Error> {
    let path = folder.join(PRIVATE_KEY);
    if path.try_exists().is_ok_and(|exists| !exists) {
        let reason = "there is no private.key at this path; if it is lost, the operator has to replace this replica or client";
        return Err(Error::at(folder)(io::Error::new(io::ErrorKind::NotFound, reason)));
    }
    Identity::from_pkcs8(&read_pem(&path)?).map_err(|error| Error::invalid(&path, error))
}

/// Base64 in lines, as in PEM (RFC 7468).
pub(super) fn to_lines(bytes: &[u8]) -> String {
    bytes.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n").collect()
}

pub(super) fn from_lines(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    let lines = text.lines().filter(|line| !line.contains("-----"));
    BASE64_STANDARD.decode(Zeroizing::new(lines.flat_map(str::split_whitespace).collect::<String>()))
}

fn read_pem(path: &Path) -> Result<Zeroizing<Vec<u8>>, Error> {
    let text = Zeroizing::new(fs::read_to_string(path).map_err(Error::at(path))?);
    from_lines(&text).map(Zeroizing::new).map_err(|_| Error::invalid(path, "it is not a key in PEM"))
}

fn write_pem(path: &Path, readers: Readers, label: &str, der: &[u8]) -> Result<(), Error> {
    write(path, readers, |out| {
        write!(out, "-----BEGIN {label}-----\n{}-----END {label}-----\n", to_lines(der))
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    Owner,
    All,
}

pub(super) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(super) fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Waits until no other process changes a folder.
pub(super) fn lock(folder: &Path) -> Result<File, Error> {
    let opened = File::open(folder).map_err(Error::at(folder))?;
    let _ = opened.lock(); // NFS can't lock a folder
    Ok(opened)
}

/// Writes a file durably, as a whole or not at all. A symbolic link stays one.
pub(super) fn write(
    path: &Path,
    readers: Readers,
    content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), Error> {
    if path.exists() && !path.is_file() {
        return Err(Error::invalid(path, "it is not a regular file"));
    }
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let unfinished = target
        .with_added_extension(format!("{:.8}.new", blake3::hash(&SeedRng::from_os().next_seed()).to_hex()));
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(
        &mut options,
        if readers == Readers::Owner { 0o600 } else { 0o666 },
    );
    let written = options.write(true).create_new(true).open(&unfinished).and_then(|file| {
        let mut out = BufWriter::new(file);
        content(&mut out)?;
        out.into_inner()?.sync_all()?;
        fs::rename(&unfinished, &target)?;
        sync(parent(&target))
    });
    written.inspect_err(|_| _ = fs::remove_file(&unfinished)).map_err(Error::at(path))
}
