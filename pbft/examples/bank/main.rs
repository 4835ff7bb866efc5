//! A durable bank on four processes.

mod logic;

use logic::{Bank, Deposit};
use quorate_pbft::node::{Client, Operator, Plan, Replica, Role};

const GROUP: &str = "bank/group.toml";
const USAGE: &str = "usage: bank init | run NAME | deposit WHO AMOUNT | replace NAME ADDRESS";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["init"] => {
            let addresses = (7101..).map(|port| format!("127.0.0.1:{port}"));
            let plan = Plan::new(["a", "b", "c", "d"].iter().zip(addresses));
            plan.client("app", Role::shared(8).following()).create(GROUP)?;
        }
        ["run", name] => {
            let mut replica = Replica::<Bank>::start(GROUP, format!("bank/{name}")).await?;
            replica.stopped().await?;
        }
        ["deposit", who, amount] => {
            let client = Client::<Bank>::connect(GROUP, "bank/app").await?;
            let balance = client.call(Deposit(who.into(), amount.parse()?)).await??;
            println!("{balance}");
        }
        ["replace", name, address] => {
            let operator = Operator::connect(GROUP, "bank/operator").await?;
            operator.replace_replica(name, address).await?;
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}
