//! Four parties found a group in one process. They call it, vote, and audit its log.

use crate::Checked;
use bytes::Bytes;
use quorate_group::{
    Answer, Archive, Audit, Audited, Call, Card, Change, Client, Code, Directory, Entries, Entry, Error,
    Event, Failure, GroupFile, Head, INPUT_BYTES_MAX, InvalidCall, Key, Lie, Limits, LogLine, MEMBERS_MAX,
    MODULE_BYTES_MAX, Members, NotExecuted, Outcome, Proposal, PublicKey, Receipt, ReceiptFile, Report,
    Request, Rules, Seat, Seats, Status, Suspect, Tally, Verdict,
    member::{self, Folder, Setup, Stage, Whereabouts},
};
use quorate_pbft::{State, membership::Chain};
use std::{
    fs,
    num::NonZero,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{net::TcpListener, task::JoinSet};

fields! {
    Answer { verdict: Bytes, proof: Bytes }
    Audited { entries: u64, calls: u64, alarms: u64, changes: u64, hash: [u8; 32], module: [u8; 32] }
    Audited { limits: Limits, members: Vec<String> }
    Call { signed: Bytes, id: [u8; 32], key: PublicKey, expires: u64, request: Request }
    Card { name: String, address: String, peer_address: String, url: Option<String>, replica: Bytes }
    Card { relay: Bytes, reader: PublicKey, voter: PublicKey, issued_ms: u64, signature: Bytes }
    Code { sha256: [u8; 32], limits: Limits, force: bool }
    Entry { previous: Head, time: u64, version: u32, event: Event, outcome: Outcome }
    Failure { kind: String, message: String }
    Head { length: u64, hash: [u8; 32] }
    Lie { replica: Bytes, kind: String, proof: Bytes }
    Limits { fuel: u32, memory: u32 }
    Members { remove: Vec<String>, add: Vec<Card> }
    Proposal { changes: u64, ballot: u64, change: Change, module: Bytes }
    Report { version: String, condition: String, configuration: u64, view: u64, is_primary: bool }
    Report { clock_ahead_s: i64, suspects: Vec<Suspect> }
    Request { function: String, input: Bytes, is_read: bool, module: Option<[u8; 32]> }
    Seat { card: Card, relay: u32, vote: Option<Change>, ballots: u64, has_arrived: bool }
    Seat { archived: u64, heard_ms: u64 }
    Seats { all: Vec<Seat>, counting: u32, relays: u32, changes: u64 }
    Setup { folder: Folder, file: GroupFile, module: PathBuf, state: Option<PathBuf>, front: TcpListener }
    Setup { peers: TcpListener, via: Option<String>, readers: Vec<PublicKey>, is_log_public: bool }
    Setup { rate: NonZero<u32> }
    Status { seats: Seats, module: [u8; 32], limits: Limits, entries: u64, bytes: u64 }
    Suspect { member: String, kind: String }
    Tally { votes: usize, needed: usize }
    Verdict { time_ms: u64, module: [u8; 32], head: Head, outcome: Outcome }
    Whereabouts { address: String, peer_address: Option<String>, url: Option<String> }
}

signatures! {
    INPUT_BYTES_MAX: u32;
    MEMBERS_MAX: usize;
    MODULE_BYTES_MAX: usize;
    Archive::length: fn(&Archive) -> Result<u64, Error>;
    Archive::entry: fn(&Archive, u64) -> Result<Entry, Error>;
    Audit::head: fn(&Audit) -> Head;
    Audit::check: fn(&mut Audit, &Entry) -> Result<(), Error>;
    Audit::compare: fn(&Audit, &Receipt) -> Result<(), Error>;
    Audit::finish: fn(&mut Audit) -> Result<Audited, Error>;
    Card::read: fn(&Path) -> Result<Card, Error>;
    Card::id: fn(&Card) -> String;
    Card::to_json: fn(&Card) -> String;
    Change::Module: fn(Code) -> Change;
    Change::Members: fn(Members) -> Change;
    Change::module: fn(&[u8], Limits, bool) -> Result<Change, Error>;
    Change::members: fn(Vec<String>, Vec<Card>) -> Change;
    Change::id: fn(&Change) -> String;
    Client::new: fn(GroupFile) -> Client;
    Client::open: fn(&Path) -> Result<Client, Error>;
    Client::remembering: fn(Client, PathBuf) -> Client;
    Client::recall: fn(&Client, &Path);
    Client::via: fn(Client, Option<String>) -> Client;
    Client::timeout: fn(Client, Duration) -> Client;
    Client::prefer: fn(&Client, usize);
    Client::directory: fn(&Client) -> Arc<Directory>;
    Client::sign: fn(&Client, &Key, Request) -> Result<Call, Error>;
    Directory::new: fn(&GroupFile) -> Directory;
    Directory::chain: fn(&Directory) -> &Chain;
    Entry::head: fn(&Entry) -> Head;
    Error::Invalid: fn(String) -> Error;
    Error::Unproven: fn(String) -> Error;
    Error::Unreachable: fn(String) -> Error;
    Event::Begin: fn(Bytes) -> Event;
    Event::Import: fn(Bytes) -> Event;
    Event::Call: fn(Bytes) -> Event;
    Event::Alarm: fn(String) -> Event;
    Folder::init: fn(&Folder, &str, Whereabouts, PublicKey) -> Result<Card, Error>;
    Folder::card: fn(&Folder) -> Result<Card, Error>;
    Folder::reader: fn(&Folder) -> Result<Key, Error>;
    Folder::archive: fn(&Folder, &GroupFile) -> Result<Archive, Error>;
    Folder::directory: fn(&Folder, &GroupFile) -> PathBuf;
    GroupFile::create: fn((&Path, &[u8]), Option<&Path>, Limits, Vec<Card>) -> Result<GroupFile, Error>;
    GroupFile::read: fn(&Path) -> Result<GroupFile, Error>;
    GroupFile::fingerprint: fn(&GroupFile) -> &[u8; 32];
    GroupFile::cards: fn(&GroupFile) -> &[Card];
    GroupFile::attachments: fn(&GroupFile, &Path) -> (PathBuf, Option<PathBuf>);
    Key::from_pkcs8: fn(&[u8]) -> Option<Key>;
    Key::read: fn(&Path) -> Result<Key, Error>;
    Key::write: fn(&Key, &Path) -> Result<(), Error>;
    LogLine::read: fn(&[u8], &[u8; 32]) -> Result<Entry, Error>;
    Outcome::Output: fn(Bytes) -> Outcome;
    Outcome::Failure: fn(Failure) -> Outcome;
    Outcome::NotExecuted: fn(NotExecuted) -> Outcome;
    PublicKey::Ed25519: fn([u8; 32]) -> PublicKey;
    PublicKey::P256: fn([u8; 64]) -> PublicKey;
    PublicKey::read: fn(&Path) -> Result<PublicKey, Error>;
    PublicKey::thumbprint: fn(&PublicKey) -> String;
    Receipt::read: fn(&Path, &GroupFile) -> Result<Receipt, Error>;
    Receipt::output: fn(&Receipt) -> Result<&Bytes, &Failure>;
    Receipt::verdict: fn(&Receipt) -> &Verdict;
    Receipt::proof: fn(&Receipt) -> &quorate_pbft::receipt::Receipt;
    Receipt::file: fn(&Receipt) -> ReceiptFile;
    Request::sign: fn(Request, &Key, &[u8; 32], u64) -> Result<Call, InvalidCall>;
    Rules::new: fn(GroupFile) -> Rules;
    Rules::first_state: fn(&Rules, &Path, Option<&Path>) -> Result<State, Error>;
    Seats::counted: fn(&Seats) -> &[Seat];
    Seats::quorum: fn(&Seats) -> usize;
    Setup::new: fn(Folder, &Path, [TcpListener; 2]) -> Result<Setup, Error>;
    Verdict::date: fn(&Verdict) -> String;
}

const _: fn(PathBuf, std::io::Error) -> Error = |path, source| Error::File { path, source };
const _: fn(Duration, String, Option<Box<Call>>) -> Error =
    |waited, why, call| Error::TimedOut { waited, why, call };
const _: fn(u64, u64) -> Error = |expires_ms, group_ms| Error::Expired { expires_ms, group_ms };
const _: fn(u64, u64) -> Error = |expires_ms, group_ms| Error::Untimely { expires_ms, group_ms };

const ACCOUNT: &[u8] = include_bytes!("../account.wasm");
const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// Writes a group file, and runs its members in folders beside it.
async fn found(path: &Path, voters: &[Key]) -> Checked<JoinSet<Result<(), Error>>> {
    let (mut cards, mut places) = (Vec::new(), Vec::new());
    for (name, voter) in NAMES.into_iter().zip(voters) {
        let (front, peers) =
            (TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?);
        let (address, peer_address) =
            (front.local_addr()?.to_string(), Some(peers.local_addr()?.to_string()));
        let folder = Folder::at(path.with_file_name(name));
        cards.push(folder.init(name, Whereabouts { address, peer_address, url: None }, voter.public())?);
        places.push((folder, [front, peers]));
    }
    let module = path.with_file_name("account.wasm");
    fs::write(&module, ACCOUNT)?;
    fs::write(path, GroupFile::create((&module, ACCOUNT), None, Limits::default(), cards)?.to_json())?;
    let mut members = JoinSet::new();
    for (folder, listeners) in places {
        members.spawn(member::run(Setup::new(folder, path, listeners)?, |_: Stage| ()));
    }
    Ok(members)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_called_changed_by_vote_and_audited() -> Checked {
    let folder = tempfile::tempdir()?;
    let (path, voters) = (folder.path().join("bank.group"), NAMES.map(|_| Key::generate()));
    let mut members = found(&path, &voters).await?;
    let (client, ada) = (Client::open(&path)?, Key::generate());
    let file: &GroupFile = client.file();

    let call = client.sign(&ada, Request::new("open", "ada"))?;
    let opened: Result<Receipt, Error> = client.send(&call).await;
    let opened = opened?;
    assert_eq!(opened.output(), Ok(&Bytes::from(r#"{"balance":100}"#)));
    assert_eq!(client.send(&call).await?.verdict(), opened.verdict(), "it is executed once");
    let saved = folder.path().join("receipt.json");
    fs::write(&saved, opened.to_json())?;
    assert_eq!(Receipt::read(&saved, file)?.call(), &call);
    let refused: Result<Receipt, Error> = client.call(&ada, "transfer", b"everything").await;
    assert_eq!(refused?.output().expect_err("it is no transfer").kind, "failed");
    let read: Result<Receipt, Error> = client.request(&ada, Request::new("balance", "ada").read()).await;
    assert_eq!(read?.output(), Ok(&Bytes::from("100")));

    let limits = Limits { fuel: 123_456_789, memory: 32 << 20 };
    let change = Change::module(ACCOUNT, limits, false)?;
    let (status, _): (Status, Receipt) = client.status().await?;
    assert!(!status.has(&change));
    for (voter, votes) in voters.iter().zip(1..=3) {
        let tally: Option<Tally> =
            client.approve(voter, &status, change.clone(), Bytes::from(ACCOUNT)).await?;
        assert_eq!(tally.map(|tally| (tally.votes, tally.needed)), Some((votes, 3)));
    }
    let (status, end) = client.status().await?;
    assert!(status.has(&change));
    let directory = client.directory();
    assert!(directory.members().eq((0_u32..).zip(file.cards())));
    assert_eq!(directory.lies().next(), None::<&Lie>);

    let mut audit = Audit::new(file.clone());
    let entries: Entries = client.log(&voters[0], 0_u64, end.verdict().head, |_: u64| ()).await?;
    for entry in entries {
        let line: String = LogLine::new(&entry?, file.fingerprint()).to_json();
        audit.check(&LogLine::read(line.as_bytes(), file.fingerprint())?)?;
    }
    audit.compare(&end)?;
    let audited = audit.finish()?;
    assert_eq!((audited.calls, audited.changes, audited.limits), (5, 1, limits));
    assert_eq!(audited.members, NAMES);
    assert_eq!(audit.export().count(), 1);
    assert!(members.try_join_next().is_none(), "no member has ended");
    members.shutdown().await;
    Ok(())
}

#[test]
fn a_signed_call_is_valid_in_one_group() -> Checked {
    let key = Key::from_seed(&[7; 32]);
    let call = Request::new("open", "ada").sign(&key, &[1; 32], 1000)?;
    assert_eq!((call.key, call.expires), (key.public(), 1000));
    assert_eq!(Call::verify(call.signed.clone(), &[2; 32]), Err(InvalidCall::Group));
    assert_eq!(Call::verify(call.signed.clone(), &[1; 32]), Ok(call));
    Ok(())
}
