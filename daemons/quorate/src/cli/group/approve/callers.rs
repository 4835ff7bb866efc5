//! The options with which parties vote on who may call.

use clap::Args;
use quorate_formats::text::bare;
use quorate_group::{Change, Error, PublicKey, Status};
use std::path::Path;

pub(super) const OPTIONS: [&str; 6] =
    ["allow", "disallow", "allow_prefix", "disallow_prefix", "public_reads", "allow_anybody"];

/// The length of a SHA-256 in base64url.
const THUMBPRINT_BYTES: usize = 43;

/// Each option changes the callers that the group has.
#[derive(Args, Debug)]
#[command(next_help_heading = "Callers")]
pub(super) struct CallerOptions {
    /// Admits these keys, as .pub files or thumbprints. A group that was open to anybody then refuses all others.
    #[arg(long, value_name = "KEY", num_args = 1..)]
    allow: Vec<String>,
    /// Takes these keys off that list. Write --disallow=KEY if a thumbprint begins with a hyphen.
    #[arg(long, value_name = "KEY", num_args = 1..)]
    disallow: Vec<String>,
    /// Admits a key while the function's state has the entry PREFIX followed by its thumbprint, such as user/.
    #[arg(long, value_name = "PREFIX")]
    allow_prefix: Option<String>,
    /// Stops admitting keys by the function's state.
    #[arg(long, conflicts_with = "allow_prefix")]
    disallow_prefix: bool,
    /// Whether keys that are not admitted may still read. At first, they may not.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    public_reads: Option<bool>,
    /// Opens the group to anybody again.
    #[arg(long, conflicts_with_all = &OPTIONS[..5])]
    allow_anybody: bool,
}

fn thumbprint(typed: &str) -> Result<String, Error> {
    let (text, is_letter) = (bare(typed), |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if text.bytes().all(is_letter) && !Path::new(typed).exists() {
        let neither = || {
            Error::Invalid(format!(
                "{text:?} is neither a file nor a thumbprint of {THUMBPRINT_BYTES} characters"
            ))
        };
        return (text.len() == THUMBPRINT_BYTES).then(|| text.into()).ok_or_else(neither);
    }
    Ok(PublicKey::read(typed.as_ref())?.thumbprint())
}

impl CallerOptions {
    /// `None` without any of these options.
    pub(super) fn change(&self, status: &Status) -> Result<Option<Change>, Error> {
        let admits = !self.allow.is_empty() || self.allow_prefix.is_some();
        if !admits && self.disallow.is_empty() && !self.disallow_prefix && self.public_reads.is_none() {
            return Ok(self.allow_anybody.then_some(Change::Callers(None)));
        }
        let present = status.charter.as_ref().and_then(|charter| charter.callers.clone());
        let mut callers = present.or_else(|| admits.then(Default::default)).ok_or_else(|| {
            Error::Invalid(
                "the group is open to anybody; name those who may call with --allow or --allow-prefix".into(),
            )
        })?;
        for typed in &self.disallow {
            let key = thumbprint(typed)?;
            let unknown = |_| {
                Error::Invalid(format!(
                    "the key {key} is not on the list of callers, which `quorate group status` shows"
                ))
            };
            callers.keys.remove(callers.keys.binary_search(&key).map_err(unknown)?);
        }
        for typed in &self.allow {
            callers.keys.push(thumbprint(typed)?);
        }
        callers.keys.sort();
        callers.keys.dedup();
        callers.prefix = self.allow_prefix.clone().or(callers.prefix).filter(|_| !self.disallow_prefix);
        callers.public_reads = self.public_reads.unwrap_or(callers.public_reads);
        Ok(Some(Change::Callers(Some(callers))))
    }
}
