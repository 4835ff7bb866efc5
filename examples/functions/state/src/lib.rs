//! A ledger: money moves between accounts, and is neither made nor lost.

use quorate_function::{export, state};
use serde::Deserialize;
use serde_json::json;
use std::error::Error;

export!(open, transfer, balance);

/// What each new account has.
const GIFT: u64 = 100;

#[derive(Deserialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

fn open(name: &str) -> Result<String, String> {
    if state::get(name).is_some() {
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
    let balance = state::get(name).ok_or_else(|| format!("{name} has no account"))?;
    Ok(serde_json::from_slice(&balance)?)
}

fn set(name: &str, balance: u64) {
    state::set(name, balance.to_string());
}
