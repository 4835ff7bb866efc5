//! `quorate group log`: the history as lines of JSON, once or for ever.

use super::{
    Target, digest,
    reader::{Reader, fetch, fetch_state},
    write, write_lines,
};
use crate::cli::{failure::Failure, output::check_writable};
use clap::Args;
use quorate_group::{Client, Entry, Error, Head, Key, LogLine, Receipt};
use std::{
    io::{BufWriter, Write, stdout},
    path::PathBuf,
    time::Duration,
};

/// How often `--follow` asks for the end of the log.
const POLL: Duration = Duration::from_millis(500);

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate group log registry.group --follow | jq -c 'select(.function == \"claim\" and .output)'
  quorate group log registry.group --receipt end.json > log.jsonl      for somebody's audit

Each line is an entry that leads to a hash which 2f + 1 members have signed. Members give the log
only to one another, to their voters, and to the keys in `quorate member run --reader`.")]
pub(crate) struct Log {
    #[command(flatten)]
    target: Target,
    /// Keeps printing new entries, also after the group was unreachable.
    #[arg(long, short)]
    follow: bool,
    /// Begins with the entry that has this index [default: 0]. After pruning, the default is the first one that is kept.
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Fails unless the entry before --from has this hash, so that the log continues what a script has read before.
    #[arg(long, value_name = "HASH", requires = "from", value_parser = digest)]
    after: Option<[u8; 32]>,
    /// Writes a receipt for the end of the log, with which others can audit it offline.
    #[arg(long, value_name = "FILE", conflicts_with = "follow")]
    receipt: Option<PathBuf>,
    /// Also writes the state at which a pruned log begins, for that audit. If nothing is pruned, the file is empty.
    #[arg(long, value_name = "FILE", requires = "receipt", conflicts_with = "follow")]
    base: Option<PathBuf>,
    #[command(flatten)]
    reader: Reader,
}

fn line(entry: Result<Entry, Error>, client: &Client) -> Result<String, Error> {
    Ok(LogLine::new(&entry?, client.file().fingerprint()).to_json() + "\n")
}

impl Log {
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        check_writable(self.receipt.as_deref(), [&self.target.group])?;
        check_writable(self.base.as_deref(), self.receipt.iter().chain([&self.target.group]))?;
        let (client, key) = (self.target.client_beside(&self.reader.data)?, self.reader.key()?);
        let receipt = self.advance(&client, &key).await?;
        let length = receipt.verdict().head.length;
        if self.from > Some(length) {
            eprintln!("note: the log has only {length} entries so far");
        }
        if self.follow {
            return Err(self.keep_up(&client, &key).await);
        }
        match (&self.base, receipt.status().and_then(|status| status.base())) {
            (Some(path), Some(base)) => {
                write_lines(path, fetch_state(&client, &key, &base).await?.map(|entry| line(entry, &client)))?
            }
            (Some(path), None) => write(path, "")?,
            (None, _) => {}
        }
        self.receipt.iter().try_for_each(|path| write(path, receipt.to_json()))
    }

    /// Prints the entries up to the present end, and moves `from` and `after` there.
    async fn advance(&mut self, client: &Client, key: &Key) -> Result<Receipt, Failure> {
        let (status, receipt) = client.status().await?;
        let (head, first) = (receipt.verdict().head, status.base().map_or(0, |base| base.log.length));
        match (status.base(), self.from) {
            (Some(base), Some(from)) if from < first => return Err(Error::Pruned(base).into()),
            (Some(base), None) => eprintln!("note: {}", Error::Pruned(base)),
            _ => {}
        }
        let from = *self.from.get_or_insert(first);
        let mut entries = fetch(client, key, from, head).await?;
        if let Some(hash) = self.after {
            entries = entries.following(Head { length: from, hash })?;
        }
        let mut out = BufWriter::new(stdout());
        for entry in entries {
            // No later attempt would read it, and this one has printed others.
            let line = line(entry, client).map_err(|error| Failure::Request(error.to_string()))?;
            out.write_all(line.as_bytes()).map_err(Failure::Output)?;
        }
        out.flush().map_err(Failure::Output)?;
        if head.length >= from {
            (self.from, self.after) = (Some(head.length), Some(head.hash));
        }
        Ok(receipt)
    }

    /// Follows the log. The only member that serves this key may be down, so a refusal by the others is no reason to end.
    async fn keep_up(&mut self, client: &Client, key: &Key) -> Failure {
        let mut trouble = None;
        loop {
            tokio::time::sleep(POLL).await;
            match self.advance(client, key).await {
                Ok(_) if trouble.take().is_some() => eprintln!("following the log again"),
                Ok(_) => {}
                Err(Failure::Group(error))
                    if !matches!(
                        error,
                        Error::Unproven(_) | Error::Rewound(_) | Error::Pruned(_) | Error::File { .. }
                    ) =>
                {
                    let why = error.to_string();
                    if trouble.as_ref() != Some(&why) {
                        eprintln!("warning: {}; trying again", trouble.insert(why));
                    }
                }
                Err(failure) => return failure,
            }
        }
    }
}
