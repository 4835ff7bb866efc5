//! `quorate group call`, and `quorate verify --group` for its receipt.

use super::{Target, write};
use crate::cli::{
    failure::{Exit, Failure},
    input::{piped_input, read_at_most, read_module},
    options::GlobalOptions,
    output::{check_writable, print, print_bytes, print_json},
    platform::progress,
};
use bytes::Bytes;
use clap::Args;
use quorate_formats::{hex, text::utf8};
use quorate_group::{Client, Error, GroupFile, INPUT_BYTES_MAX, Key, Receipt, Request};
use quorate_process::shutdown::asked_to_end;
use quorate_records::deployed::sha256;
use quorate_transport::write_durably;
use std::{
    io::{self, Write},
    path::{Path, PathBuf},
};

const AFTER_HELP: &str = "\
Examples:
  quorate group call registry.group claim example.org --key ada.key
  quorate group call registry.group owner example.org --read
  quorate group call registry.group claim example.com --key ada.key --receipt r.json
  quorate verify r.json --group registry.group

The command prints only what 2f + 1 members have signed, and sends the same call to the next member
if one is silent or lies. To repeat a call safely after a time-out or a crash, use --signed.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Call {
    #[command(flatten)]
    target: Target,
    /// The function, such as claim.
    function: String,
    /// Its input, or its operands. Without any, the input is standard input, unless that is a terminal.
    #[arg(allow_negative_numbers = true)]
    input: Vec<String>,
    /// Signs with this key, which `quorate group key` has made.
    #[arg(long, value_name = "FILE", required_unless_present = "read")]
    key: Option<PathBuf>,
    /// Only reads: the call fails if it would change the state, is not logged, and needs no key.
    #[arg(long)]
    read: bool,
    /// Writes a receipt of the members' signatures, also for a refusal.
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
    /// Lets only this WebAssembly module execute the call.
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
    /// Keeps the signed call in this file. If the file exists, that call is sent again, and is still executed only once.
    #[arg(long, value_name = "FILE", conflicts_with = "read")]
    signed: Option<PathBuf>,
}

impl Call {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        check_writable(
            self.receipt.as_deref(),
            self.signed.iter().chain(&self.module).chain([&self.target.group]),
        )?;
        let client = self.target.client()?;
        let key = self.key.as_deref().map_or_else(|| Ok(Key::generate()), Key::read)?;
        let mut request = Request::new(&self.function, self.input()?);
        request.is_read = self.read;
        if let Some(path) = &self.module {
            request.module =
                hex::decode(&sha256(&read_module(path)?)).and_then(|digest| digest.try_into().ok());
        }
        let earlier =
            self.signed.as_deref().map(|path| kept(path, &client, &key, &request)).transpose()?.flatten();
        let (ended, is_repeated, mut sent) = (asked_to_end(), earlier.is_some(), None);
        let sending = async {
            let _progress = progress("calling");
            match &self.signed {
                Some(path) => {
                    let call = earlier.map_or_else(|| keep(path, client.sign(&key, request)?), Ok)?;
                    Ok(client.send(sent.insert(call)).await?)
                }
                None => Ok(client.request_noting(&key, request, |call| sent = Some(call.clone())).await?),
            }
        };
        let receipt = tokio::select! {
            receipt = sending => receipt,
            _ = ended => Err(Failure::Interrupted),
        };
        let open = |fate, cause: Failure| match sent.as_ref().filter(|_| !self.read) {
            Some(call) => Failure::Undecided {
                cause: cause.into(),
                fate,
                path: self.signed.clone().or_else(|| saved(call).ok()),
            },
            None => cause,
        };
        let receipt = receipt.map_err(|cause| match cause.exit() {
            Exit::TimedOut => open("may have been executed, or may still be until it expires", cause),
            Exit::Unavailable if is_repeated => open("may have been executed at an earlier attempt", cause),
            _ => cause,
        })?;
        self.deliver(&receipt, global).map_err(|cause| open("was executed", cause))?;
        receipt.output().map(drop).map_err(refusal)
    }

    fn deliver(&self, receipt: &Receipt, global: &GlobalOptions) -> Result<(), Failure> {
        self.receipt.iter().try_for_each(|path| write(path, receipt.to_json()))?;
        match receipt.output() {
            Ok(_) if global.json => print_json(&receipt.file()),
            Ok(output) => print_bytes(output),
            Err(_) => Ok(()),
        }
    }

    fn input(&self) -> Result<Bytes, Failure> {
        Ok(match &self.input[..] {
            [] => piped_input(INPUT_BYTES_MAX.into())?.into(),
            words => words.join(" ").into(),
        })
    }
}

/// The call that an earlier attempt has left in a file; `None` if the file is missing or empty.
fn kept(
    path: &Path,
    client: &Client,
    key: &Key,
    request: &Request,
) -> Result<Option<quorate_group::Call>, Failure> {
    // A new call replaces the file, which must not happen to a link or a device.
    if !path.symlink_metadata().is_ok_and(|about| about.len() > 0 || !about.is_file()) {
        return Ok(None);
    }
    let text = read_at_most(path, 2 * u64::from(INPUT_BYTES_MAX))?;
    let has = match quorate_group::Call::verify(
        utf8(&text).trim_ascii().to_vec().into(),
        client.file().fingerprint(),
    ) {
        Ok(call) if call.request == *request && call.key == key.public() => return Ok(Some(call)),
        Ok(_) => "another call",
        Err(_) => "no signed call for this group",
    };
    Err(Error::Invalid(format!("{} has {has}; name a new file for a new call", path.display())).into())
}

/// Writes a call to a file durably, before it is sent.
fn keep(path: &Path, call: quorate_group::Call) -> Result<quorate_group::Call, Failure> {
    let written = write_durably(path, &call.signed, true);
    written.map(|()| call).map_err(|source| Failure::Write { path: path.to_owned(), source })
}

/// Writes a call to a temporary file that stays.
fn saved(call: &quorate_group::Call) -> io::Result<PathBuf> {
    let mut file = tempfile::Builder::new().prefix("quorate-").suffix(".call").tempfile()?;
    file.write_all(&call.signed)?;
    Ok(file.keep()?.1)
}

fn refusal(failure: &quorate_group::Failure) -> Failure {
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

/// Verifies a receipt of a group: of a refusal if `is_refusal`, and otherwise of a result.
pub(in crate::cli) fn verify(
    (path, group): (&Path, &Path),
    module: Option<&Path>,
    is_refusal: bool,
    global: &GlobalOptions,
) -> Result<(), Failure> {
    let file = GroupFile::read(group)?;
    let receipt = Receipt::read(path, &file)?;
    if receipt.output().is_err() != is_refusal {
        return Err(Failure::OtherEnding {
            refusal: receipt.output().err().map(|failure| refusal(failure).to_string()),
        });
    }
    let (verdict, call) = (receipt.verdict(), receipt.call());
    if let Some(sha256) = module.map(read_module).transpose()?.map(|module| sha256(&module))
        && sha256 != hex::encode(&verdict.module)
    {
        return Err(Failure::OtherModule { sha256 });
    }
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
        "valid: {} members have signed it\ngroup     {}\ncaller    {}\nfunction  {}\ninput     {}\n{outcome}\nmodule    {}\n\
         time      {}\nlog       {place} {}",
        receipt.proof().signatures.len(),
        hex::encode(file.fingerprint()),
        call.key.thumbprint(),
        shown(call.request.function.as_bytes()),
        shown(&call.request.input),
        hex::encode(&verdict.module),
        verdict.date(),
        verdict.head.length.saturating_sub(1),
    ))
}
