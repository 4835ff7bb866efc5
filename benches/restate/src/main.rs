//! Accounts, and senders and receivers of messages, as virtual objects of Restate. The argument is the address to listen at.

use restate_sdk::prelude::*;
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::UNIX_EPOCH,
};

const BALANCE: &str = "balance";
const COUNT: &str = "count";

/// When the last message was executed, in nanoseconds since 1970. In an object's state, the time would need a step of its own
/// in the journal.
static LAST_NS: AtomicU64 = AtomicU64::new(0);

struct Account;

#[object]
impl Account {
    #[handler]
    async fn deposit(&self, context: ObjectContext<'_>, amount: u64) -> Result<u64, TerminalError> {
        let balance = context.get::<u64>(BALANCE).await?.unwrap_or(0) + amount;
        context.set(BALANCE, balance);
        Ok(balance)
    }
}

struct Sender;

#[object]
impl Sender {
    /// Sends one-way messages to consecutive receivers, whose keys wrap around at `keys`.
    #[handler]
    async fn send(&self, context: ObjectContext<'_>, order: Json<[u32; 3]>) -> Result<u64, TerminalError> {
        let Json([first, messages, keys]) = order;
        let count = context.get::<u64>(COUNT).await?.unwrap_or(0) + 1;
        context.set(COUNT, count);
        for key in first..first + messages {
            context.object_client::<ReceiverClient>((key % keys).to_string()).add().send();
        }
        Ok(count)
    }
}

struct Receiver;

#[object]
impl Receiver {
    #[handler]
    async fn add(&self, context: ObjectContext<'_>) -> Result<(), TerminalError> {
        context.set(COUNT, context.get::<u64>(COUNT).await?.unwrap_or(0) + 1);
        let now = UNIX_EPOCH.elapsed().expect("it is after 1970");
        LAST_NS.fetch_max(now.as_nanos() as u64, Ordering::Relaxed);
        Ok(())
    }

    /// A shared handler does not wait for the object's messages.
    #[handler]
    async fn read(&self, context: SharedObjectContext<'_>) -> Result<Json<[u64; 2]>, TerminalError> {
        Ok(Json([context.get::<u64>(COUNT).await?.unwrap_or(0), LAST_NS.load(Ordering::Relaxed)]))
    }
}

#[tokio::main]
async fn main() {
    let address = std::env::args().nth(1).expect("an address");
    let endpoint = Endpoint::builder().bind(Account).bind(Sender).bind(Receiver).build();
    HttpServer::new(endpoint).listen_and_serve(address.parse().expect("an address with a port")).await;
}
