//! Calls a Quorate group and verifies its answers, without the WebAssembly engine and the servers that a member needs.
//!
//! ```no_run
//! use quorate_group_client::{Client, Key};
//!
//! # async fn claim() -> Result<(), quorate_group_client::Error> {
//! let client = Client::open("registry.group".as_ref())?;
//! let receipt = client.call(&Key::read("ada.key".as_ref())?, "claim", b"example.org").await?;
//! println!("{:?}", receipt.output());
//! # Ok(()) }
//! ```
//!
//! `quorate-group` has all of these items under the same names, and also founds groups, runs members and audits logs. Depend on
//! one of the two crates, since their types are distinct.

// `shared` is a link to the sources of quorate-group. If that crate depended on this one, everything that members and clients
// have in common would have to be public.
#[allow(dead_code, unreachable_pub, reason = "only members use some of the items")]
mod shared {
    pub(crate) mod archive;
    pub(crate) mod call;
    pub(crate) mod card;
    pub(crate) mod charter;
    pub(crate) mod client;
    pub(crate) mod debut;
    pub(crate) mod directory;
    pub(crate) mod disk;
    pub(crate) mod error;
    pub(crate) mod file;
    pub(crate) mod key;
    pub(crate) mod limits;
    pub(crate) mod log;
    pub(crate) mod mail;
    pub(crate) mod receipt;
    pub(crate) mod seal;
    pub(crate) mod testimony;
    pub(crate) mod text;
    pub(crate) mod tls;
    pub(crate) mod verdict;
    pub(crate) mod vote;
}

use shared::{
    archive, call, card, charter, client, debut, directory, disk, error, file, key, limits, log, mail,
    receipt, seal, testimony, text, tls, verdict, vote,
};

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
pub use verdict::{Head, Logged, NotExecuted, Outcome, Verdict};
pub use vote::{Change, Code, MEMBERS_MAX, Members, Proposal, Seat, Seats, Status, Tally};

/// The engine of a group. A client executes nothing, so it accepts every one.
#[derive(Clone, Debug)]
struct Rule;

impl Rule {
    fn named(name: &str) -> Option<Self> {
        (!name.is_empty()).then_some(Self)
    }
}
