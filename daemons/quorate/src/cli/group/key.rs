//! `quorate group key`, and the passphrases of key files.

use super::write;
use crate::cli::{
    failure::Failure,
    input::read_at_most,
    options::GlobalOptions,
    output::{print, print_json},
};
use clap::Args;
use quorate_formats::text::utf8;
use quorate_group::{Error, Key};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// How much of a file with a passphrase is read.
const FILE_BYTES_MAX: u64 = 64 << 10;

const AFTER_HELP: &str = "\
Examples:
  quorate group key ada
  quorate group key acme --encrypt        asks for a passphrase, also for a key that exists

A function sees the thumbprint as its caller. Keys from `openssl genpkey`, for Ed25519 or P-256,
work, too. Each command asks for the passphrase of a key that has one.";

/// Where the passphrase of a key comes from.
#[derive(Args, Debug)]
pub(super) struct Passphrase {
    /// Takes the key's passphrase from the first line of this file, and not from the terminal.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl Passphrase {
    /// Reads a key, which may be encrypted.
    pub(super) fn unlock(&self, path: &Path) -> Result<Key, Error> {
        Key::unlock(path, || self.ask("Passphrase", path))
    }

    fn ask(&self, what: &str, key: &Path) -> Result<Zeroizing<String>, Error> {
        let Some(path) = &self.passphrase_file else {
            return rpassword::prompt_password(format!("{what} for {}: ", key.display()))
                .map(Zeroizing::new)
                .map_err(|_| {
                    Error::Invalid(format!(
                        "{} needs a passphrase; type it in a terminal, or use --passphrase-file",
                        key.display()
                    ))
                });
        };
        let bytes = Zeroizing::new(
            read_at_most(path, FILE_BYTES_MAX).map_err(|error| Error::Invalid(error.to_string()))?,
        );
        let line = str::from_utf8(&utf8(&bytes))
            .map(|text| text.lines().next().unwrap_or_default().to_owned().into());
        line.map_err(|_| Error::Invalid(format!("{} is no text in UTF-8", path.display())))
    }

    fn choose(&self, key: &Path) -> Result<Zeroizing<String>, Error> {
        let chosen = self.ask("New passphrase", key)?;
        if self.passphrase_file.is_none() && self.ask("Once more the passphrase", key)? != chosen {
            return Err(Error::Invalid("the two passphrases differ".into()));
        }
        Ok(chosen)
    }
}

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct NewKey {
    /// The files are NAME.key, which is secret, and NAME.pub. A key that exists is kept.
    name: PathBuf,
    /// Keeps the key under a new passphrase.
    #[arg(long)]
    encrypt: bool,
    #[command(flatten)]
    passphrase: Passphrase,
}

impl NewKey {
    pub(super) fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let is_file = self.name.extension().is_some_and(|extension| extension == "key");
        let name = if is_file { self.name.with_extension("") } else { self.name };
        let (private, public) = (name.with_added_extension("key"), name.with_added_extension("pub"));
        let (exists, shown) = (private.exists(), private.display());
        if !exists && public.exists() {
            return Err(Error::Invalid(format!(
                "{} exists without {shown}; choose another name",
                public.display()
            ))
            .into());
        }
        if self.encrypt && exists && self.passphrase.passphrase_file.is_some() && Key::read(&private).is_err()
        {
            return Err(Error::Invalid(format!(
                "{shown} is no key without a passphrase; to change one, use a terminal and no --passphrase-file"
            ))
            .into());
        }
        let key = if exists { self.passphrase.unlock(&private)? } else { Key::generate() };
        // Nobody who names a passphrase wants a new key without it.
        if self.encrypt || !exists && self.passphrase.passphrase_file.is_some() {
            // Replacing a link would leave its target without a passphrase.
            let target = private.canonicalize().unwrap_or_else(|_| private.clone());
            key.write_encrypted(&target, &self.passphrase.choose(&private)?, exists)?;
            eprintln!("wrote {shown} under a passphrase, and {}", public.display());
        } else if exists {
            eprintln!("{shown} exists, and is kept");
        } else {
            key.write(&private)?;
            eprintln!("wrote {shown}, which is secret, and {}", public.display());
        }
        let key = key.public();
        write(&public, key.to_json() + "\n")?;
        if global.json {
            return print_json(&serde_json::json!({ "thumbprint": key.thumbprint(), "jwk": key }));
        }
        print(&key.thumbprint())
    }
}
