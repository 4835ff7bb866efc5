//! Fetches the log from the members, with a key that may read it.

use super::key::Passphrase;
use crate::cli::member::FOLDER;
use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate_group::{Audit, Base, Client, Entries, Error, Head, Key, member::Folder};
use std::path::{Path, PathBuf};

/// Who asks for the log.
#[derive(Args, Debug)]
pub(super) struct Reader {
    /// Asks with this key: a voter's, or one that a member has in --reader. Without it, with the key of the member in --data.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The folder of a member on this machine.
    #[arg(long, value_name = "DIR", default_value = FOLDER)]
    pub(super) data: PathBuf,
    #[command(flatten)]
    passphrase: Passphrase,
}

impl Reader {
    pub(super) fn key(&self) -> Result<Key, Error> {
        match &self.key {
            Some(path) => self.passphrase.unlock(path),
            None if self.data.exists() || self.data != Path::new(FOLDER) => Folder::at(&self.data).reader(),
            // The log may be public.
            None => Ok(Key::generate()),
        }
    }
}

/// A bar on a terminal; nothing in a pipe.
pub(super) fn bar(doing: &'static str, entries: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:32} {msg} {pos}/{len} entries, {eta} left");
    let bar = ProgressBar::new(entries).with_style(style.expect("the template is valid"));
    bar.with_message(doing).with_finish(ProgressFinish::AndClear)
}

pub(super) async fn fetch(client: &Client, key: &Key, from: u64, head: Head) -> Result<Entries, Error> {
    let bar = bar("fetched", head.length.saturating_sub(from));
    client.log(key, from, head, |missing| bar.set_position(head.length - from - missing)).await
}

/// The entries with the state at a base.
pub(super) async fn fetch_state(client: &Client, key: &Key, base: &Base) -> Result<Entries, Error> {
    let bar = bar("fetched", base.state.length);
    client.state(key, base, |missing| bar.set_position(base.state.length - missing)).await
}

/// An audit that begins where the members' log does.
pub(super) async fn audit_from(base: Option<Base>, client: &Client, key: &Key) -> Result<Audit, Error> {
    match &base {
        Some(base) => Audit::resume(client.file().clone(), base, fetch_state(client, key, base).await?),
        None => Ok(Audit::new(client.file().clone())),
    }
}
