//! The position is stored in the same transaction as the rows, so each entry takes effect exactly once.

use std::error::Error;

use quorate_pbft::node::{self, Client};
use rusqlite::Connection;

use super::logic::{Bank, Deposit};

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS progress (group_id BLOB PRIMARY KEY, position INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS accounts (name TEXT PRIMARY KEY, balance INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS deposits (position INTEGER PRIMARY KEY, time INTEGER, name TEXT, amount INTEGER);";
const ADD: &str = "INSERT INTO accounts VALUES (?1, ?2) ON CONFLICT DO UPDATE SET balance = balance + ?2";

pub(crate) async fn run(client: &Client<Bank>, mut database: Connection) -> Result<(), Box<dyn Error>> {
    database.execute_batch(SCHEMA)?;
    let group = client.group().chain().genesis().group.0;
    let stored = database
        .query_row("SELECT position FROM progress WHERE group_id = ?1", [group], |row| row.get::<_, i64>(0));
    let mut follower = match stored {
        Err(rusqlite::Error::QueryReturnedNoRows) => client.follow(begin_again(client, &mut database).await?),
        position => client.follow(position?.cast_unsigned()),
    };
    loop {
        println!("at position {}", follower.position());
        let entries = match follower.next().await {
            Err(late @ node::Error::TooLate { .. }) => {
                eprintln!("{late}");
                follower = client.follow(begin_again(client, &mut database).await?);
                continue;
            }
            entries => entries?,
        };
        let transaction = database.transaction()?;
        for entry in entries {
            if let Some((Deposit(name, amount), Ok(_))) = entry.command::<Bank>()? {
                let row = (entry.position.cast_signed(), entry.context.time.cast_signed(), &name, amount);
                transaction.execute("INSERT INTO deposits VALUES (?1, ?2, ?3, ?4)", row)?;
                transaction.execute(ADD, (&name, amount))?;
            }
        }
        transaction.execute("UPDATE progress SET position = ?1", [follower.position().cast_signed()])?;
        transaction.commit()?;
    }
}

/// Replaces the database by the group's state, and returns its position. `deposits` lists only what follows.
async fn begin_again(client: &Client<Bank>, database: &mut Connection) -> Result<u64, Box<dyn Error>> {
    let (bank, position) = client.snapshot().await?;
    let transaction = database.transaction()?;
    transaction.execute_batch("DELETE FROM progress; DELETE FROM accounts; DELETE FROM deposits")?;
    for account in bank.accounts {
        transaction.execute(ADD, account)?;
    }
    let group = client.group().chain().genesis().group.0;
    transaction.execute("INSERT INTO progress VALUES (?1, ?2)", (group, position.cast_signed()))?;
    transaction.commit()?;
    Ok(position)
}
