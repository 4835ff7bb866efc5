//! `quorate group outcome`, and how all commands show the outcome of a call.

use super::{Target, digest, exports, key::Passphrase};
use crate::cli::{
    failure::Failure,
    input::read_at_most,
    options::GlobalOptions,
    output::{print_bytes, print_json},
    platform::progress,
};
use clap::Args;
use quorate_formats::{hex, text::utf8};
use quorate_group::{Call, Client, Error, INPUT_BYTES_MAX, Key, Logged};
use std::path::{Path, PathBuf};

const AFTER_HELP: &str = "\
Examples:
  quorate group outcome registry.group 9f2c…e1 --key ada.key       all 64 digits of the id
  quorate group outcome registry.group claim.call --key ada.key    written by `call --signed`

The command never sends the call. It prints the output and exits as `quorate group call` would have.
If the log lacks the call, the exit code is 4; with the file of a call that has expired, it is 1,
unless the call could be among pruned entries that no --file has.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Outcome {
    #[command(flatten)]
    target: Target,
    /// The id of the call, or a file with the signed call.
    call: String,
    /// The key that has signed the call, or one that may read the log. A public log needs none.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    passphrase: Passphrase,
    /// Also looks in this export of pruned entries. Repeat it for each export up to where the members' log begins.
    #[arg(long, value_name = "FILE")]
    file: Vec<PathBuf>,
}

impl Outcome {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (client, path) = (self.target.client()?, Path::new(&self.call));
        let (id, call) = match digest(&self.call) {
            Ok(id) => (id, None),
            Err(_)
                if path.exists()
                    && let Some(call) = signed_in(path, &client)? =>
            {
                (call.id, Some(call))
            }
            Err(_) => {
                let why =
                    "is neither an id of 64 hexadecimal digits nor a file with a signed call for this group";
                return Err(Error::Invalid(format!("{:?} {why}", self.call)).into());
            }
        };
        let key =
            self.key.as_deref().map_or_else(|| Ok(Key::generate()), |path| self.passphrase.unlock(path))?;
        let asking = progress("asking the members");
        let mut lookup = client.look_up(&key, id).await?;
        drop(asking);
        let mut first = lookup.base.map_or(0, |base| base.log.length);
        if let Some(base) = lookup.base.filter(|_| !self.file.is_empty()) {
            (lookup.logged, first) = exports::find(&id, (&self.file, *client.file().fingerprint()), &base)?;
            lookup.base.take_if(|_| first == 0);
        }
        match (&lookup.logged, call) {
            (Some(logged), _) => show(logged, global),
            (None, Some(call)) if lookup.rules_out(&call) => {
                Err(Error::Expired { expires_ms: call.expires * 1000, group_ms: lookup.end.time_ms }.into())
            }
            (None, _) => Err(Failure::NotLogged { first, date: lookup.end.date() }),
        }
    }
}

/// The call in a file that `--signed` has written.
pub(super) fn signed_in(path: &Path, client: &Client) -> Result<Option<Call>, Failure> {
    let text = read_at_most(path, 2 * u64::from(INPUT_BYTES_MAX))?;
    Ok(Call::verify(utf8(&text).trim_ascii().to_vec().into(), client.file().fingerprint()).ok())
}

/// Prints the output of a call that was found in the log, or fails with its refusal.
pub(super) fn show(logged: &Logged, global: &GlobalOptions) -> Result<(), Failure> {
    if !global.json {
        eprintln!("the call was executed at {} as entry {}", logged.date(), logged.index());
    }
    let output = logged.output().map_err(|failure| refusal(&failure))?;
    if !global.json {
        return print_bytes(&output);
    }
    let (name, output) = match hex::unless_text(&output) {
        (None, digits) => ("output_hex", digits),
        (text, _) => ("output", text),
    };
    let [id, hash] = [logged.id, logged.head.hash].map(|digest| hex::encode(&digest));
    print_json(
        &serde_json::json!({ "id": id, name: output, "time": logged.date(), "log_length": logged.head.length, "log_hash": hash }),
    )
}

pub(super) fn refusal(failure: &quorate_group::Failure) -> Failure {
    let detail = match &*failure.kind {
        _ if !failure.message.is_empty() => &failure.message,
        "unknown-function" => "the module has no such function",
        "wrong-operands" | "inexact-operand" => "the function takes other operands",
        "out-of-fuel" => "the function has used up its fuel",
        "out-of-memory" => "the function needs more memory than the group gives it",
        "output-too-large" => "the output is over a group's limit",
        "not-a-read" => "the call would change the state, so it needs --key in place of --read",
        "other-module" => "the group runs another module than --module names",
        _ => "the call has failed, and changed nothing",
    };
    let (kind, detail) = (failure.kind.clone(), quorate_config::excerpt::tame(detail).replace('\n', "\\n"));
    Failure::Expression { kind, detail, span: None, text: String::new(), problem: None }
}
