//! One WebAssembly function with several owners, none of whom has to be trusted alone.
//!
//! A *group* is one stateful module that 3f + 1 *members* run, each with one PBFT replica. Users sign their calls,
//! every replica verifies the signatures, and clients verify every response against the [`GroupFile`]. The code and the
//! membership change when 2f + 1 members vote for the change. Up to f Byzantine members, with all their keys and
//! machines, cannot impersonate a user, change the code or the membership, forge a response, rewrite the history, or
//! stop the service. They can read all data, and influence the order of calls.
//!
//! ```no_run
//! use quorate_group::{Client, Key};
//!
//! # async fn claim() -> Result<(), quorate_group::Error> {
//! let client = Client::open("registry.group".as_ref())?;
//! let key = Key::read("ada.key".as_ref())?;
//! let receipt = client.call(&key, "claim", b"example.org").await?;
//! match receipt.output() {
//!     Ok(output) => println!("{}", String::from_utf8_lossy(output)),
//!     Err(failure) => println!("the function has refused: {}", failure.message),
//! }
//! std::fs::write("r.json", receipt.to_json()).expect("the folder is writable");
//! # Ok(()) }
//! ```
//!
//! The commands `quorate group` and `quorate member` are thin layers over this crate. A program that only calls a
//! group compiles faster with `quorate-group-client`.

// From the ground up: a module uses only those of earlier groups.

mod limits;
mod mail;
mod text;

mod debut;
mod key;
mod verdict;

mod call;
mod charter;

mod error;

mod disk;

mod card;
mod passphrase;
mod seal;

mod vote;

mod file;

mod directory;
mod founding;
mod log;

mod archive;
mod receipt;
mod rules;
mod testimony;
mod tls;

mod audit;
mod client;

pub mod member;

use quorate_wasm::Rule;

pub use archive::Archive;
pub use audit::{Audit, Audited};
pub use call::{Call, InvalidCall, Request};
pub use card::Card;
pub use charter::{Base, Callers, Charter, Voter};
pub use client::{Client, Entries, Lookup};
pub use directory::{Directory, Lie, Report, Suspect};
pub use error::Error;
pub use file::GroupFile;
pub use key::{Key, PublicKey};
pub use limits::{INPUT_BYTES_MAX, Limits, MODULE_BYTES_MAX};
pub use log::{Entry, Event, LogLine};
pub use quorate_formats::state::Failure;
pub use receipt::{Answer, Receipt, ReceiptFile};
pub use rules::Rules;
pub use verdict::{Head, Logged, NotExecuted, Outcome, Verdict};
pub use vote::{Change, Code, MEMBERS_MAX, Members, Proposal, Seat, Seats, Status, Tally};
