//! `quorate verify`: verifies a receipt, or the proof that a replica lied.

use super::{
    failure::Failure,
    input::read_at_most,
    options::GlobalOptions,
    output::{print, print_json},
};
use clap::Args;
use quorate_records::{
    deployed,
    fault::FaultProof,
    receipt::{ExpressionReceipt, ReplicaKeys, VerifiedReceipt},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

const AFTER_HELP: &str = "\
Examples:
  quorate keys show --json > keys.json         once, from a machine that you trust
  quorate verify r.json --keys keys.json
  quorate verify r.json --module price.wasm    that this code ran
  quorate verify r.json --group registry.group           written by `quorate group call --receipt`
  quorate verify --fault proof.json --keys keys.json     written by `quorate faults --proof ID`

Without --keys the command uses the keys inside the file. This shows that the file is consistent,
but not who signed it: anybody can create keys.";

/// The largest file that is read; enough for the receipt of a million operations.
const BYTES_MAX: u64 = 8 << 30;

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Verify {
    /// A receipt that `quorate eval`, `call` or `group call` wrote with --receipt.
    #[arg(required_unless_present = "fault", conflicts_with = "fault")]
    receipt: Option<PathBuf>,
    /// Verifies a proof that a replica lied, which `quorate faults --proof` printed.
    #[arg(long, value_name = "FILE")]
    fault: Option<PathBuf>,
    /// The replicas' public keys, as `quorate keys show --json` prints them.
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Verifies a receipt of `quorate group call` against this group file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["fault", "keys"])]
    group: Option<PathBuf>,
    /// Checks also that this WebAssembly module is one of the functions that were called.
    #[arg(long, value_name = "FILE", conflicts_with = "fault")]
    module: Option<PathBuf>,
    /// Verifies the receipt of a call that its function has refused. Without this, only that of a result is valid.
    #[arg(long, conflicts_with = "fault")]
    refusal: bool,
}

impl Verify {
    pub(super) fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let keys = keys_in(self.keys.as_deref())?;
        if let Some(path) = &self.fault {
            return fault(&FaultProof::from_json(&read(path)?)?, keys.as_ref(), global);
        }
        let Some(path) = &self.receipt else { unreachable!("one of the two is required") };
        if let Some(group) = &self.group {
            return super::group::verify((path, group), self.module.as_deref(), self.refusal, global);
        }
        let json = read(path)?;
        let receipt = ExpressionReceipt::from_json(&json).map_err(|error| {
            match serde_json::from_slice::<quorate_group::ReceiptFile>(&json) {
                Ok(_) => {
                    Failure::Request("this is a group's receipt; name the group file with --group".into())
                }
                Err(_) => error.into(),
            }
        })?;
        drop(json);
        let verified = receipt.verify(keys.as_ref())?;
        if verified.refusal.is_some() != self.refusal {
            return Err(Failure::OtherEnding { refusal: verified.refusal });
        }
        let mut identified = String::new();
        if let Some(path) = &self.module {
            let sha256 = deployed::sha256(&read(path)?);
            let modules = verified.modules.iter();
            let names: Vec<_> =
                modules.filter(|(_, module)| **module == sha256).map(|(name, _)| &**name).collect();
            if names.is_empty() {
                return Err(Failure::OtherModule { sha256 });
            }
            identified = format!("{} is the module of {}\n", path.display(), names.join(", "));
        }
        let changed = receipt.changed();
        if global.json {
            return print_json(&Proven { verified, changed });
        }
        say_trust(verified.trusted);
        let unchanged = changed.iter().filter(|(_, has_changed)| !**has_changed && !self.refusal);
        let unchanged: String =
            unchanged.map(|(name, _)| format!("{name} has not changed its state\n")).collect();
        print(&(text(&verified) + &unchanged + &identified))
    }
}

/// What the command prints as JSON.
#[derive(serde::Serialize)]
struct Proven<'a> {
    #[serde(flatten)]
    verified: VerifiedReceipt,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    changed: BTreeMap<&'a str, bool>,
}

fn fault(proof: &FaultProof, keys: Option<&ReplicaKeys>, global: &GlobalOptions) -> Result<(), Failure> {
    let guilty = proof.verify(keys)?;
    if global.json {
        return print_json(&guilty);
    }
    say_trust(guilty.trusted);
    print(&format!("replica {} of {} lied\n{}\n", guilty.replica, guilty.set, guilty.what))
}

/// Reads the file of public keys, if one is given.
pub(super) fn keys_in(path: Option<&Path>) -> Result<Option<ReplicaKeys>, Failure> {
    let Some(path) = path else { return Ok(None) };
    let keys = ReplicaKeys::from_json(&read(path)?);
    keys.map(Some).map_err(|source| Failure::Keys { path: path.to_owned(), source })
}

pub(super) fn say_trust(trusted: bool) {
    if !trusted {
        eprintln!("warning: the file is consistent, but without --keys nothing proves who signed it");
    }
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    read_at_most(path, BYTES_MAX)
}

/// Longer expressions and values are not printed again, in characters.
const SHOWN: usize = 200;

fn text(verified: &VerifiedReceipt) -> String {
    let short = |text: &str| text.chars().count() <= SHOWN;
    let shown = if short(&verified.expression) { verified.expression.as_str() } else { "…" };
    let how = match (verified.operations, verified.trusted) {
        (0, _) => "no operations, so there is nothing to sign".to_owned(),
        (1, true) => format!("1 operation, signed by the replicas of {}", verified.sets.join(", ")),
        (n, true) => format!("{n} operations, each signed by the replicas of {}", verified.sets.join(", ")),
        (1, false) => "1 operation, signed with keys from the receipt itself".to_owned(),
        (n, false) => format!("{n} operations, signed with keys from the receipt itself"),
    };
    // The result holds only for these parameters.
    let values: Vec<_> =
        verified.parameters.iter().map(|(name, value)| format!("{name} = {value}")).collect();
    let with = match (values.len(), values.join(", ")) {
        (0, _) => String::new(),
        (_, values) if short(&values) => format!(" with {values}"),
        (1, _) => " with the parameter in the receipt".to_owned(),
        (n, _) => format!(" with the {n} parameters in the receipt"),
    };
    let modules =
        verified.modules.iter().map(|(name, sha256)| format!("{name} is the module with sha256 {sha256}\n"));
    let environments = verified
        .environments
        .iter()
        .map(|(name, digest)| format!("{name} had environment variables with the digest {digest}\n"));
    let positions = verified
        .positions
        .iter()
        .map(|(name, position)| format!("{name} is operation {position} in the history of its state\n"));
    let caller =
        (!verified.caller.is_empty()).then(|| format!("the caller was the token `{}`\n", verified.caller));
    let functions: String = modules.chain(environments).chain(positions).chain(caller).collect();
    let unproven = match verified.unproven {
        None | Some(0) => String::new(),
        Some(1) => "1 other operation of the expression is not proven\n".to_owned(),
        Some(n) => format!("{n} other operations of the expression are not proven\n"),
    };
    match &verified.refusal {
        None => format!("{shown} = {}{with}\n{how}\n{functions}", verified.result),
        Some(refusal) => format!("{shown}{with} was refused by {refusal}\n{how}\n{functions}{unproven}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn claims(parameters: &[(&str, &str)], claim: &str) {
        let verified = VerifiedReceipt {
            expression: "a*(b+1)".into(),
            parameters: parameters.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            result: "8/3".into(),
            refusal: None,
            caller: String::new(),
            operations: 2,
            unproven: None,
            sets: vec!["add-0".into(), "mul-0".into()],
            modules: BTreeMap::new(),
            environments: BTreeMap::new(),
            positions: BTreeMap::new(),
            signatures: Vec::new(),
            trusted: true,
        };
        let signed = "2 operations, each signed by the replicas of add-0, mul-0\n";
        assert_eq!(text(&verified), format!("{claim}\n{signed}"));
    }

    #[test]
    fn results_are_shown_with_their_parameters() {
        claims(&[], "a*(b+1) = 8/3");
        claims(&[("a", "2")], "a*(b+1) = 8/3 with a = 2");
        claims(&[("a", "2"), ("b", "1/3")], "a*(b+1) = 8/3 with a = 2, b = 1/3");
        let long = "1".repeat(SHOWN);
        claims(&[("a", &long)], "a*(b+1) = 8/3 with the parameter in the receipt");
        claims(&[("a", &long), ("b", "1")], "a*(b+1) = 8/3 with the 2 parameters in the receipt");
    }
}
