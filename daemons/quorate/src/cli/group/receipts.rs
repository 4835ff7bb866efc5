//! Checks the receipts of a group: offline with `quorate verify --group`, and against its log with `quorate group prove`.

use super::{Target, exports, outcome::refusal};
use crate::cli::{
    failure::Failure,
    input::read_module,
    options::GlobalOptions,
    output::{print, print_json},
    platform::progress,
};
use clap::Args;
use quorate_formats::hex;
use quorate_group::{Client, Error, Receipt};
use quorate_records::deployed::sha256;
use std::path::{Path, PathBuf};

const AFTER_HELP: &str = "\
Examples:
  quorate group prove registry.group r.json
  quorate group prove registry.group r.json --file 2027.jsonl --file 2028.jsonl    if it is pruned

Members that have left can still sign a receipt for their own time, and `quorate verify` can't tell
it from a genuine one. This command can, because it asks the present members. It needs no key.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Prove {
    #[command(flatten)]
    target: Target,
    /// A receipt that `quorate group call` wrote with --receipt.
    receipt: PathBuf,
    /// If its entry is pruned, reads it from this export. Repeat it for each export up to where the members' log begins.
    #[arg(long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Proves the receipt of a call that its function has refused. Without this, only that of a result is valid.
    #[arg(long)]
    refusal: bool,
}

impl Prove {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (client, asking) = (self.target.client()?, progress("asking the members"));
        client.refresh().await;
        let receipt = read(&self.receipt, &client, self.refusal)?;
        let (proven, index) = (client.prove(&receipt).await, receipt.verdict().head.length.saturating_sub(1));
        drop(asking);
        match proven {
            Err(Error::Pruned(base)) if !self.file.is_empty() => {
                let (found, first) =
                    exports::find(&receipt.call().id, (&self.file, *client.file().fingerprint()), &base)?;
                if first > index {
                    return Err(Error::Invalid(format!(
                        "the exports begin with entry {first}, but the receipt is for entry {index}"
                    ))
                    .into());
                }
                if found != receipt.logged() {
                    return Err(Error::Unproven(format!(
                        "the receipt is forged: it does not match entry {index} of the export"
                    ))
                    .into());
                }
            }
            Err(pruned @ Error::Pruned(_)) => {
                return Err(Error::Invalid(format!(
                    "{pruned}; name those from entry {index} on with --file"
                ))
                .into());
            }
            proven => _ = proven?,
        }
        show(
            &format!("proven: it is entry {index} of the history of the present members"),
            &receipt,
            &client,
            global,
        )
    }
}

/// Reads the receipt of a refusal if `is_refusal`, and otherwise that of a result.
fn read(path: &Path, client: &Client, is_refusal: bool) -> Result<Receipt, Failure> {
    let receipt = client.read_receipt(path)?;
    if receipt.output().is_err() == is_refusal {
        return Ok(receipt);
    }
    Err(Failure::OtherEnding { refusal: receipt.output().err().map(|failure| refusal(failure).to_string()) })
}

/// Returns whether the signers of a receipt are known to have successors.
pub(super) fn warn_of_former_members(receipt: &Receipt, client: &Client, remedy: &str) -> bool {
    let has_changed = receipt.proof().configuration < client.directory().chain().latest().number;
    if has_changed {
        eprintln!(
            "warning: the members have changed since the receipt's time, and former ones could have backdated it. Not checked: \
             whether it belongs to today's log; {remedy}"
        );
    }
    has_changed
}

/// Verifies a receipt of a group: of a refusal if `is_refusal`, and otherwise of a result.
pub(in crate::cli) fn verify(
    (path, group): (&Path, &Path),
    module: Option<&Path>,
    is_refusal: bool,
    global: &GlobalOptions,
) -> Result<(), Failure> {
    let client = Client::open(group)?;
    let receipt = read(path, &client, is_refusal)?;
    if let Some(sha256) = module.map(read_module).transpose()?.map(|module| sha256(&module))
        && sha256 != hex::encode(&receipt.verdict().module)
    {
        return Err(Failure::OtherModule { sha256 });
    }
    show(
        &format!("valid: {} members have signed it", receipt.proof().signatures.len()),
        &receipt,
        &client,
        global,
    )?;
    let remedy = if receipt.call().request.is_read {
        "the log has no reads, so read again if that matters"
    } else {
        "`quorate group prove` checks that"
    };
    if !warn_of_former_members(&receipt, &client, remedy) {
        eprintln!(
            "note: no successors of its signers are known here. Not checked: whether they were still members; {remedy}"
        );
    }
    Ok(())
}

fn show(finding: &str, receipt: &Receipt, client: &Client, global: &GlobalOptions) -> Result<(), Failure> {
    let (verdict, call) = (receipt.verdict(), receipt.call());
    if global.json {
        return print_json(&receipt.file());
    }
    // Users' text stays on its line, so that it can't pose as another one.
    let shown = |bytes: &[u8]| match str::from_utf8(bytes) {
        Ok(text) if text.len() <= 200 => text.replace('\n', "\\n"),
        _ => format!("{} bytes, which --json shows", bytes.len()),
    };
    let outcome = match receipt.output() {
        Ok(output) => format!("output    {}", shown(output)),
        Err(failure) => format!("refusal   {}", shown(refusal(failure).to_string().as_bytes())),
    };
    let place = if call.request.is_read { "a read after entry" } else { "entry" };
    print(&format!(
        "{finding}\ngroup     {}\ncaller    {}\nfunction  {}\ninput     {}\n{outcome}\nmodule    {}\n\
         time      {}\nlog       {place} {}",
        hex::encode(client.file().fingerprint()),
        call.key.thumbprint(),
        shown(call.request.function.as_bytes()),
        shown(&call.request.input),
        hex::encode(&verdict.module),
        verdict.date(),
        verdict.head.length.saturating_sub(1),
    ))
}
