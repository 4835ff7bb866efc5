// The bank's own logic.

use std::collections::BTreeMap;

use quorate_pbft::{Context, machine::Machine};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Bank {
    pub(crate) accounts: BTreeMap<String, i64>,
}

/// A negative amount is a withdrawal.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Deposit(pub(crate) String, pub(crate) i64);

impl Machine for Bank {
    type Command = Deposit;
    type Query = String;
    type Reply = Result<i64, String>;

    fn apply(&mut self, _: &Context, Deposit(name, amount): Deposit) -> Self::Reply {
        let balance = self.accounts.get(&name).unwrap_or(&0).checked_add(amount);
        let balance = balance.filter(|sum| *sum >= 0).ok_or("the balance does not allow that")?;
        self.accounts.insert(name, balance);
        Ok(balance)
    }

    fn query(&self, name: String) -> Self::Reply {
        self.accounts.get(&name).copied().ok_or(format!("{name} has no account"))
    }
}
