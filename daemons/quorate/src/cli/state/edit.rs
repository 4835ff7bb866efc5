//! The options with which `quorate state` sets or deletes one entry.

use crate::cli::{
    eval::with_receipt,
    failure::Failure,
    input::read_at_most,
    options::{GlobalOptions, PlatformOptions},
    output::{check_writable, print, print_json},
    platform::{Platform, progress},
};
use clap::{ArgGroup, Args};
use quorate_formats::hex;
use quorate_gateway::api::EntryChange;
use quorate_wasm::VALUE_BYTES_MAX;
use std::{path::PathBuf, time::Duration};

/// How long the command waits for the replicas.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Args, Debug)]
#[command(next_help_heading = "Changing one entry")]
#[command(group = ArgGroup::new("change").requires("entry"), group = ArgGroup::new("expected").requires("change"))]
pub(super) struct Edit {
    /// Gives the entry this value. Without --old, it must not exist yet.
    #[arg(long, value_name = "VALUE", group = "change", allow_negative_numbers = true)]
    value: Option<String>,
    /// The same with the bytes of a file.
    #[arg(long, value_name = "FILE", group = "change")]
    value_file: Option<PathBuf>,
    /// Deletes the entry.
    #[arg(long, group = "change", requires = "expected")]
    delete: bool,
    /// The value that the entry has to have now. If it has another one, nothing changes.
    #[arg(long, value_name = "VALUE", group = "expected", allow_negative_numbers = true)]
    old: Option<String>,
    /// The same with the bytes of a file.
    #[arg(long, value_name = "FILE", group = "expected")]
    old_file: Option<PathBuf>,
    /// Writes a receipt of the change, for `quorate verify`.
    #[arg(long, value_name = "FILE", requires = "change")]
    receipt: Option<PathBuf>,
}

impl Edit {
    pub(super) const fn is_given(&self) -> bool {
        self.value.is_some() || self.value_file.is_some() || self.delete
    }

    pub(super) async fn run(
        self,
        name: &str,
        key: &[u8],
        at: &PlatformOptions,
        global: &GlobalOptions,
    ) -> Result<(), Failure> {
        let inputs = self.value_file.iter().chain(&self.old_file);
        check_writable(self.receipt.as_deref(), at.files().chain(inputs))?;
        // One byte more than the limit is enough for the platform to refuse a file.
        let read =
            |file: PathBuf| read_at_most(&file, VALUE_BYTES_MAX as u64 + 1).map(|bytes| hex::encode(&bytes));
        let change = EntryChange {
            key: None,
            key_hex: Some(hex::encode(key)),
            old: self.old,
            old_hex: self.old_file.map(read).transpose()?,
            value: self.value,
            value_hex: self.value_file.map(read).transpose()?,
            delete: self.delete,
        };
        let mut platform = Platform::find(at).await?;
        let waiting = progress("changing the entry");
        let answer = platform.client().change_entry(name, &change, PATIENCE).await;
        drop(waiting);
        let mut answer = with_receipt(platform.client(), answer, self.receipt.as_deref(), "").await;
        if let Err(Failure::Expression { span, .. }) = &mut answer {
            // It is a place in an expression that nobody has written.
            *span = None;
        }
        let answer = answer?;
        if global.json {
            return print_json(&answer);
        }
        print(&format!("{} the entry in request {}", answer.result.unwrap_or_default(), answer.id))
    }
}
