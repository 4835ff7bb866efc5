//! Keeps `bank.sqlite` equal to the log of the example `bank`. You can kill it, or any replica, at any time.

#[path = "../bank/logic.rs"]
mod logic;
mod mirror;

use quorate_pbft::node::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect("bank/group.toml", "bank/app").await?;
    mirror::run(&client, rusqlite::Connection::open("bank.sqlite")?).await
}
