//! `quorate group call`: signs a call, sends it, and prints its proven output.

use super::{
    Target,
    key::Passphrase,
    outcome::{refusal, show},
    signed::SignedFile,
    write,
};
use crate::cli::{
    failure::{Exit, Failure},
    input::{piped_input, read_module},
    options::GlobalOptions,
    output::{check_writable, print_bytes, print_json},
    platform::progress,
};
use bytes::Bytes;
use clap::Args;
use quorate_formats::hex;
use quorate_group::{Error, INPUT_BYTES_MAX, Key, Receipt, Request};
use quorate_process::shutdown::asked_to_end;
use quorate_records::deployed::sha256;
use std::{
    io::{self, Write},
    path::PathBuf,
    time::Duration,
};

const AFTER_HELP: &str = "\
Examples:
  quorate group call registry.group claim example.org --key ada.key
  quorate group call registry.group owner example.org --read
  quorate group call registry.group claim example.com --key ada.key --receipt r.json
  quorate verify r.json --group registry.group

The command prints only what 2f + 1 members have signed, and sends the same call to the next member
if one is silent or lies. To repeat a call safely after a time-out or a crash, use --signed.";

/// How long a command without --timeout waits for its turn with the file of --signed.
const TURN: Duration = Duration::from_secs(60);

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
    #[command(flatten)]
    passphrase: Passphrase,
    /// Only reads: the call fails if it would change the state, is not logged, and needs no key.
    #[arg(long)]
    read: bool,
    /// Writes a receipt of the members' signatures, also for a refusal.
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
    /// Leaves the changes of members out of the receipt. Its reader has to know the present members.
    #[arg(long)]
    short_receipt: bool,
    /// Asks for the group's time first, and signs by that, in case this machine's clock is ahead.
    #[arg(long)]
    group_time: bool,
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
        let key =
            self.key.as_deref().map_or_else(|| Ok(Key::generate()), |path| self.passphrase.unlock(path))?;
        let mut request = Request::new(&self.function, self.input()?);
        request.is_read = self.read;
        if let Some(path) = &self.module {
            request.module =
                hex::decode(&sha256(&read_module(path)?)).and_then(|digest| digest.try_into().ok());
        }
        let mut signed = match &self.signed {
            Some(path) => Some(SignedFile::open(path.clone(), self.target.timeout.unwrap_or(TURN)).await?),
            None => None,
        };
        let earlier = signed.as_ref().map(|file| file.kept(&client, &key, &request)).transpose()?.flatten();
        let (ended, is_repeated, mut sent) = (asked_to_end(), earlier.is_some(), None);
        let sending = async {
            let _progress = progress("calling");
            if let Some(call) = earlier {
                return Ok(client.settle(&key, sent.insert(call)).await?);
            }
            if self.group_time {
                client.adopt_time().await?;
            }
            let note = |call: &quorate_group::Call| {
                signed.iter_mut().try_for_each(|file| file.keep(call)).map(|()| sent = Some(call.clone()))
            };
            client.request_keeping(&key, request, note).await
        };
        let receipt = tokio::select! {
            receipt = sending => receipt,
            _ = ended => Err(Failure::Interrupted),
        };
        let open = |fate, cause: Failure| match sent.as_ref().filter(|_| !self.read) {
            Some(call) => Failure::Undecided {
                cause: cause.into(),
                fate,
                id: hex::encode(&call.id),
                path: self.signed.clone().or_else(|| saved(call).ok()),
            },
            None => cause,
        };
        if let Err(Failure::Group(executed @ Error::Executed(logged))) = &receipt {
            self.receipt
                .iter()
                .for_each(|path| eprintln!("warning: {} is not written: {executed}", path.display()));
            return show(logged, global)
                .map_err(|cause| if logged.output().is_ok() { open("was executed", cause) } else { cause });
        }
        let receipt = receipt.map(|receipt| if self.short_receipt { receipt.short() } else { receipt });
        let receipt = receipt.map_err(|cause| match cause.exit() {
            // The command has already tried the log, so it does not advise another attempt.
            _ if let (Failure::Group(Error::Untimely { expires_ms, group_ms }), Some(call), true) =
                (&cause, &sent, is_repeated)
                && expires_ms < group_ms =>
            {
                let fate = "may have been executed before it expired";
                Failure::Undecided { cause: cause.into(), fate, id: hex::encode(&call.id), path: None }
            }
            _ if matches!(cause, Failure::Group(Error::Rewound(_))) => {
                open("may have been executed in that log", cause)
            }
            Exit::TimedOut => open("may have been executed, or may still be until it expires", cause),
            Exit::Unavailable | Exit::Usage if is_repeated => {
                open("may have been executed at an earlier attempt", cause)
            }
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

/// Writes a call to a temporary file that stays.
fn saved(call: &quorate_group::Call) -> io::Result<PathBuf> {
    let mut file = tempfile::Builder::new().prefix("quorate-").suffix(".call").tempfile()?;
    file.write_all(&call.signed)?;
    Ok(file.keep()?.1)
}
