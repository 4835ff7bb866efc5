//! The light client of groups, all of which is new. `group.rs` lets it call a running group.

#[path = "caller.rs"]
pub(crate) mod caller;

use bytes::Bytes;
use quorate_group_client::{
    self as offered, Answer, Call, Card, Change, Client, Code, Directory, Entries, Entry, Error, Event,
    Failure, GroupFile, Head, INPUT_BYTES_MAX, InvalidCall, Key, Lie, Limits, LogLine, MEMBERS_MAX,
    MODULE_BYTES_MAX, Members, NotExecuted, Outcome, Proposal, PublicKey, Receipt, ReceiptFile, Report,
    Request, Seat, Seats, Status, Suspect, Tally, Verdict,
};
use quorate_pbft::membership::Chain;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

fields! {
    Answer { verdict: Bytes, proof: Bytes }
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
    Status { seats: Seats, module: [u8; 32], limits: Limits, entries: u64, bytes: u64 }
    Suspect { member: String, kind: String }
    Tally { votes: usize, needed: usize }
    Verdict { time_ms: u64, module: [u8; 32], head: Head, outcome: Outcome }
}

signatures! {
    INPUT_BYTES_MAX: u32;
    MEMBERS_MAX: usize;
    MODULE_BYTES_MAX: usize;
    Call::verify: fn(Bytes, &[u8; 32]) -> Result<Call, InvalidCall>;
    Card::read: fn(&Path) -> Result<Card, Error>;
    Card::id: fn(&Card) -> String;
    Card::to_json: fn(&Card) -> String;
    Change::Module: fn(Code) -> Change;
    Change::Members: fn(Members) -> Change;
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
    Client::file: fn(&Client) -> &GroupFile;
    Directory::new: fn(&GroupFile) -> Directory;
    Directory::chain: fn(&Directory) -> &Chain;
    Directory::latest: for<'a> fn(&'a Directory, &'a Card) -> &'a Card;
    Entry::head: fn(&Entry) -> Head;
    Error::Invalid: fn(String) -> Error;
    Error::Unproven: fn(String) -> Error;
    Error::Unreachable: fn(String) -> Error;
    Event::Begin: fn(Bytes) -> Event;
    Event::Import: fn(Bytes) -> Event;
    Event::Call: fn(Bytes) -> Event;
    Event::Alarm: fn(String) -> Event;
    GroupFile::read: fn(&Path) -> Result<GroupFile, Error>;
    GroupFile::fingerprint: fn(&GroupFile) -> &[u8; 32];
    GroupFile::cards: fn(&GroupFile) -> &[Card];
    GroupFile::attachments: fn(&GroupFile, &Path) -> (PathBuf, Option<PathBuf>);
    GroupFile::to_json: fn(&GroupFile) -> String;
    InvalidCall::Header: fn(String) -> InvalidCall;
    InvalidCall::TooLarge: fn(usize) -> InvalidCall;
    Key::from_pkcs8: fn(&[u8]) -> Option<Key>;
    Key::read: fn(&Path) -> Result<Key, Error>;
    Key::write: fn(&Key, &Path) -> Result<(), Error>;
    Key::generate: fn() -> Key;
    Key::from_seed: fn(&[u8; 32]) -> Key;
    Key::public: fn(&Key) -> PublicKey;
    LogLine::read: fn(&[u8], &[u8; 32]) -> Result<Entry, Error>;
    LogLine::new: fn(&Entry, &[u8; 32]) -> LogLine;
    LogLine::to_json: fn(&LogLine) -> String;
    Outcome::Output: fn(Bytes) -> Outcome;
    Outcome::Failure: fn(Failure) -> Outcome;
    Outcome::NotExecuted: fn(NotExecuted) -> Outcome;
    PublicKey::Ed25519: fn([u8; 32]) -> PublicKey;
    PublicKey::P256: fn([u8; 64]) -> PublicKey;
    PublicKey::read: fn(&Path) -> Result<PublicKey, Error>;
    PublicKey::thumbprint: fn(&PublicKey) -> String;
    PublicKey::to_json: fn(&PublicKey) -> String;
    Receipt::read: fn(&Path, &GroupFile) -> Result<Receipt, Error>;
    Receipt::output: fn(&Receipt) -> Result<&Bytes, &Failure>;
    Receipt::verdict: fn(&Receipt) -> &Verdict;
    Receipt::proof: fn(&Receipt) -> &quorate_pbft::receipt::Receipt;
    Receipt::file: fn(&Receipt) -> ReceiptFile;
    Receipt::call: fn(&Receipt) -> &Call;
    Receipt::to_json: fn(&Receipt) -> String;
    Request::sign: fn(Request, &Key, &[u8; 32], u64) -> Result<Call, InvalidCall>;
    Request::new: fn(String, Bytes) -> Request;
    Request::read: fn(Request) -> Request;
    Seats::counted: fn(&Seats) -> &[Seat];
    Seats::quorum: fn(&Seats) -> usize;
    Status::has: fn(&Status, &Change) -> bool;
    Verdict::date: fn(&Verdict) -> String;
}

awaited! {
    (client: &Client, status: &Status, change: &Change)
        => client.absent_after(status, change) => Option<Vec<String>>;
    (client: &Client, key: &Key, status: &Status, change: Change, module: Bytes)
        => client.approve(key, status, change, module) => Result<Option<Tally>, Error>;
    (client: &Client, key: &Key, function: &str, input: &[u8])
        => client.call(key, function, input) => Result<Receipt, Error>;
    (client: &Client, key: &Key, from: u64, head: Head, progress: fn(u64))
        => client.log(key, from, head, progress) => Result<Entries, Error>;
    (client: &Client) => client.refresh() => ();
    (client: &Client, key: &Key, request: Request) => client.request(key, request) => Result<Receipt, Error>;
    (client: &Client, key: &Key, request: Request, note: fn(&Call))
        => client.request_noting(key, request, note) => Result<Receipt, Error>;
    (client: &Client, call: &Call) => client.send(call) => Result<Receipt, Error>;
    (client: &Client) => client.status() => Result<(Status, Receipt), Error>;
}

const _: fn(&Directory) -> Option<(u32, &Card)> = |directory| directory.members().next();
const _: fn(&Directory) -> Option<&Lie> = |directory| directory.lies().next();
const _: fn(&mut Entries) -> Option<Result<Entry, Error>> = Iterator::next;
const _: fn(PathBuf, std::io::Error) -> Error = |path, source| Error::File { path, source };
const _: fn(Duration, String, Option<Box<Call>>) -> Error =
    |waited, why, call| Error::TimedOut { waited, why, call };
const _: fn(u64, u64) -> Error = |expires_ms, group_ms| Error::Expired { expires_ms, group_ms };
const _: fn(u64, u64) -> Error = |expires_ms, group_ms| Error::Untimely { expires_ms, group_ms };
