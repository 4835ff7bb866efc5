//! A ledger: money moves between accounts. A call that fails changes nothing.

use quorate_function::{export, state};
use serde::Deserialize;
use serde_json::json;
use std::num::NonZeroU64;

export!(open, transfer, balance);

/// What each new account has.
const GIFT: u64 = 100;

#[derive(Deserialize)]
struct Transfer {
    from: String,
    to: String,
    amount: NonZeroU64,
}

fn open(name: &str) -> Result<String, String> {
    if name.is_empty() {
        return Err("an account needs a name".into());
    }
    if state::get(key(name)).is_some() {
        return Err(format!("{name} already has an account"));
    }
    write(name, GIFT);
    balance(name)
}

fn transfer(order: &str) -> Result<String, String> {
    let Transfer { from, to, amount } = serde_json::from_str(order)
        .map_err(|_| r#"expected an order such as {"from":"ada","to":"bob","amount":30}"#)?;
    let Some(left) = read(&from)?.checked_sub(amount.get()) else {
        return Err(format!("{from} does not have enough money"));
    };
    write(&from, left);
    write(&to, read(&to)? + amount.get());
    balance(&from)
}

fn balance(name: &str) -> Result<String, String> {
    Ok(json!({ "balance": read(name)? }).to_string())
}

fn key(name: &str) -> String {
    format!("balance/{name}")
}

fn read(name: &str) -> Result<u64, String> {
    let value = state::get(key(name)).ok_or_else(|| format!("{name} has no account"))?;
    serde_json::from_slice(&value).map_err(|error| error.to_string())
}

fn write(name: &str, balance: u64) {
    state::set(key(name), balance.to_string());
}

#[cfg(test)]
mod tests;
