//! The second version of the ledger, whose `migrate` moves the accounts below `balance/`.

use quorate_function::{fail, input, output, state, text};
use serde::Deserialize;
use serde_json::json;

/// What each new account has.
const GIFT: u64 = 100;

#[derive(Deserialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

#[unsafe(no_mangle)]
pub extern "C" fn open() {
    let name = text();
    if state::get(format!("balance/{name}")).is_some() {
        fail(format_args!("{name} already has an account"));
    }
    set(&name, GIFT);
    output(json!({ "balance": GIFT }).to_string());
}

#[unsafe(no_mangle)]
pub extern "C" fn transfer() {
    let order: Transfer = serde_json::from_slice(&input()).unwrap_or_else(|error| fail(error));
    let left = get(&order.from).checked_sub(order.amount).unwrap_or_else(|| fail("not enough money"));
    set(&order.from, left);
    set(&order.to, get(&order.to) + order.amount);
    output(json!({ "balance": get(&order.from) }).to_string());
}

#[unsafe(no_mangle)]
pub extern "C" fn balance() -> i64 {
    get(&text()) as i64
}

fn get(name: &str) -> u64 {
    let balance = state::get(format!("balance/{name}"));
    let balance = balance.unwrap_or_else(|| fail(format_args!("{name} has no account")));
    serde_json::from_slice(&balance).unwrap_or_else(|error| fail(error))
}

/// The key of the form's number. No account has it, because it is not UTF-8.
const FORMAT: &[u8] = b"\xffformat";

#[unsafe(no_mangle)]
pub extern "C" fn migrate() {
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
        Some(_) => fail("a later version has written these accounts"),
    }
}

fn set(name: &str, balance: u64) {
    // A state that begins with this version is not migrated, and needs the number, too.
    state::set(FORMAT, "2");
    state::set(format!("balance/{name}"), balance.to_string());
}
