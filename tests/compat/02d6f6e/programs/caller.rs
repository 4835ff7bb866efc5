//! What a caller of a group uses. `quorate-group` and `quorate-group-client` each have these items, as `offered`.

use super::offered::{
    Base, Call, Callers, Card, Change, Charter, Client, Entries, Entry, Error, Event, Failure, Head, Key,
    Logged, Lookup, NotExecuted, Outcome, PublicKey, Receipt, Report, Request, Status, Verdict, Voter,
};
use crate::Checked;
use bytes::Bytes;
use std::{fs, path::Path};

fields! {
    Base { log: Head, time_ms: u64, state: Head }
    Callers { keys: Vec<String>, prefix: Option<String>, public_reads: bool }
    Charter { callers: Option<Callers>, base: Option<Base>, former: Vec<String> }
    Logged { id: [u8; 32], time_ms: u64, head: Head, outcome: Outcome }
    Lookup { logged: Option<Logged>, base: Option<Base>, end: Verdict }
    Report { commit: Option<String>, features: Vec<String>, time_ahead_s: u64, missing_entries: u64 }
    Status { charter: Option<Charter> }
}

signatures! {
    Change::Voter: fn(Voter) -> Change;
    Change::Callers: fn(Option<Callers>) -> Change;
    Change::Prune: fn(Base) -> Change;
    Client::read_receipt: fn(&Client, &Path) -> Result<Receipt, Error>;
    Entries::following: fn(Entries, Head) -> Result<Entries, Error>;
    Entry::logged: fn(&Entry) -> Option<Logged>;
    Error::Executed: fn(Box<Logged>) -> Error;
    Error::Pruned: fn(Base) -> Error;
    Event::Pages: fn(Vec<(u64, Bytes)>) -> Event;
    Logged::index: fn(&Logged) -> u64;
    Logged::date: fn(&Logged) -> String;
    Logged::output: fn(&Logged) -> Result<Bytes, Failure>;
    Lookup::rules_out: fn(&Lookup, &Call) -> bool;
    NotExecuted::NoCaller: NotExecuted;
    Receipt::short: fn(Receipt) -> Receipt;
    Receipt::status: fn(&Receipt) -> Option<Status>;
    Receipt::logged: fn(&Receipt) -> Option<Logged>;
    Status::base: fn(&Status) -> Option<Base>;
}

awaited! {
    (client: &Client) => client.adopt_time() => Result<(), Error>;
    (client: &Client, head: Head) => client.confirm(head) => Result<(), Error>;
    (client: &Client, key: &Key, id: [u8; 32]) => client.look_up(key, id) => Result<Lookup, Error>;
    (client: &Client, receipt: &Receipt) => client.prove(receipt) => Result<Verdict, Error>;
    (client: &Client, card: &Card) => client.report(card) => Result<Report, String>;
    (client: &Client, key: &Key, request: Request, keep: fn(&Call) -> Checked)
        => client.request_keeping(key, request, keep) => Checked<Receipt>;
    (client: &Client, key: &Key, call: &Call) => client.settle(key, call) => Result<Receipt, Error>;
    (client: &Client, key: &Key, base: &Base, progress: fn(u64))
        => client.state(key, base, progress) => Result<Entries, Error>;
    (client: &Client, status: &Status, change: &Change)
        => client.without_log_after(status, change) => Option<Vec<String>>;
}

const _: fn(String, PublicKey) -> Voter = |member, key| Voter { member, key };

/// Opens an account in the group of this file, and finds that call in the log.
pub(crate) async fn open_account(path: &Path, seed: &[u8; 32], name: &'static str) -> Checked {
    let (client, key, mut kept) = (Client::open(path)?, Key::from_seed(seed), None);
    client.adopt_time().await?;
    let keep = |call: &Call| {
        kept = Some(call.clone());
        Ok::<(), Error>(())
    };
    let receipt = client.request_keeping(&key, Request::new("open", name), keep).await?;
    let call = kept.expect("it was signed");
    assert_eq!(client.settle(&key, &call).await?.verdict(), receipt.verdict(), "it is executed once");

    let lookup = client.look_up(&key, call.id).await?;
    assert!(!lookup.rules_out(&call) && lookup.logged == receipt.logged());
    assert_eq!(lookup.logged.expect("it is there").output(), Ok(r#"{"balance":100}"#.into()));
    let saved = path.with_file_name(format!("{name}.json"));
    fs::write(&saved, receipt.short().to_json())?;
    let end = client.prove(&client.read_receipt(&saved)?).await?;
    Ok(client.confirm(end.head).await?)
}
