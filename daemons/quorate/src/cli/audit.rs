//! `quorate audit`: compares two receipts.

use super::{
    failure::Failure,
    options::GlobalOptions,
    output::{print, print_json},
    verify::{keys_in, read, say_trust},
};
use clap::Args;
use quorate_records::receipt::{Audit, ExpressionReceipt};
use std::path::PathBuf;

const AFTER_HELP: &str = "\
Examples:
  quorate keys show --json > keys.json         once, from a machine that you trust
  quorate audit mine.json yours.json --keys keys.json

More than f colluding replicas of a set can sign two different histories and show each of them to
another client. Their receipts then contradict each other: two operations have the same position,
one operation has two positions, or two histories of the same length differ. At least f+1 replicas
signed both histories, which no correct replica does; this command names them. It finds a
contradiction only where both receipts cover the same operations.

Each receipt also has to pass `quorate verify` by itself. Without --keys the receipts prove nothing
about the replicas, because anybody could have made both files.

Exit codes: 0 when both receipts are valid, with or without a contradiction; 1 when one is invalid.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct AuditCommand {
    /// A receipt that `quorate eval --receipt` wrote.
    first: PathBuf,
    /// The receipt to compare it with.
    second: PathBuf,
    /// The replicas' public keys, as `quorate keys show --json` prints them.
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
}

impl AuditCommand {
    pub(super) fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let keys = keys_in(self.keys.as_deref())?;
        let first = ExpressionReceipt::from_json(&read(&self.first)?)?;
        let second = ExpressionReceipt::from_json(&read(&self.second)?)?;
        let audit = first.audit(&second, keys.as_ref())?;
        if global.json {
            return print_json(&audit);
        }
        say_trust(audit.trusted);
        print(&text(&audit))
    }
}

fn text(audit: &Audit) -> String {
    if audit.sets.is_empty() {
        return "nothing to compare: no worker set executed operations of both receipts\n".into();
    }
    if audit.contradictions.is_empty() {
        return format!("no contradiction found in the histories that {} signed\n", audit.sets.join(", "));
    }
    let line = |contradicted: &quorate_records::receipt::ContradictorySet| {
        let replicas: Vec<_> = contradicted.replicas.iter().map(u32::to_string).collect();
        format!("replicas {} of {} lied: {}\n", replicas.join(", "), contradicted.set, contradicted.what)
    };
    audit.contradictions.iter().map(line).collect()
}
