//! The second version of the ledger, whose `migrate` moves the accounts below `balance/`.

use quorate_function::{export, state};
use serde::Deserialize;
use serde_json::json;
use std::error::Error;

export!(open, transfer, balance, migrate);

/// What each new account has.
const GIFT: u64 = 100;

#[derive(Deserialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

fn open(name: &str) -> Result<String, String> {
    if state::get(format!("balance/{name}")).is_some() {
        return Err(format!("{name} already has an account"));
    }
    set(name, GIFT);
    Ok(json!({ "balance": GIFT }).to_string())
}

fn transfer(order: &[u8]) -> Result<String, Box<dyn Error>> {
    let Transfer { from, to, amount } = serde_json::from_slice(order)?;
    set(&from, balance(&from)?.checked_sub(amount).ok_or("not enough money")?);
    set(&to, balance(&to)? + amount);
    Ok(json!({ "balance": balance(&from)? }).to_string())
}

fn balance(name: &str) -> Result<u64, Box<dyn Error>> {
    let balance = state::get(format!("balance/{name}")).ok_or_else(|| format!("{name} has no account"))?;
    Ok(serde_json::from_slice(&balance)?)
}

/// The key of the form's number. No account has it, because it is not UTF-8.
const FORMAT: &[u8] = b"\xffformat";

fn migrate() -> Result<(), &'static str> {
    match state::get(FORMAT).as_deref() {
        None => {
            let accounts: Vec<_> = state::entries("").collect();
            for (name, _) in &accounts {
                state::delete(name);
            }
            for (name, balance) in accounts {
                state::set([&b"balance/"[..], &name[..]].concat(), balance);
            }
            state::set(FORMAT, "2");
        }
        Some(b"2") => {}
        Some(_) => return Err("a later version has written these accounts"),
    }
    Ok(())
}

fn set(name: &str, balance: u64) {
    // A state that begins with this version is not migrated, and needs the number, too.
    state::set(FORMAT, "2");
    state::set(format!("balance/{name}"), balance.to_string());
}
