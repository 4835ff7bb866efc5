//! `quorate dlq`: dead letters, which are messages that were received too often without success.

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    table::table,
};
use clap::{Args, Subcommand};
use quorate_gateway::api::QueueStatus;

#[derive(Debug, Subcommand)]
pub(crate) enum Dlq {
    /// Lists the dead letters of one queue or of all queues.
    List(List),
    /// Returns a queue's dead letters to it.
    Redrive(Redrive),
}

#[derive(Args, Debug)]
pub(crate) struct List {
    /// The queue, such as inbound or layer-add; without it, all queues.
    queue: Option<String>,
    #[command(flatten)]
    at: PlatformOptions,
}

#[derive(Args, Debug)]
pub(crate) struct Redrive {
    /// The queue, such as inbound or layer-add.
    queue: String,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Dlq {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        match self {
            Self::List(list) => list.run(global).await,
            Self::Redrive(redrive) => redrive.run(global).await,
        }
    }
}

impl List {
    async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let mut counted = client.queues().await?;
        counted.retain(|queue| queue.dead > 0);
        let queues = match self.queue {
            Some(queue) => vec![queue],
            None => counted.iter().map(|queue| queue.queue.clone()).collect(),
        };
        let mut is_complete = true;
        let mut letters = Vec::new();
        for queue in queues {
            let dead = client.dead_letters(&queue).await?;
            is_complete &= !warn_of_missed(&counted, &queue, dead.len() as u64, "A list has at most 100.");
            letters.extend(dead.into_iter().map(|letter| (queue.clone(), letter)));
        }
        if global.json {
            let entry =
                |(queue, letter): &(String, _)| serde_json::json!({ "queue": queue, "message": letter });
            return print_json(&letters.iter().map(entry).collect::<Vec<_>>());
        }
        if letters.is_empty() && is_complete {
            return print("no dead letters");
        }
        let rows: Vec<_> = letters
            .into_iter()
            .map(|(queue, letter)| {
                [queue, letter.receives.to_string(), format!("{} s", letter.age_ms / 1000), letter.body]
            })
            .collect();
        print(&table(["QUEUE", "RECEIVES", "AGE", "MESSAGE"], &rows))
    }
}

impl Redrive {
    async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let counted = platform.client().queues().await?;
        let redriven = platform.client().redrive(&self.queue).await?;
        warn_of_missed(&counted, &self.queue, redriven.messages, "Run this command again for the rest.");
        if global.json {
            return print_json(&redriven);
        }
        print(&format!("returned {} messages to {}", redriven.messages, self.queue))
    }
}

/// Warns if a queue counted more dead letters than a command has found, and returns whether it did.
fn warn_of_missed(counted: &[QueueStatus], queue: &str, found: u64, advice: &str) -> bool {
    let Some(status) = counted.iter().find(|status| status.queue == queue && status.dead > found) else {
        return false;
    };
    eprintln!(
        "warning: found {found} of about {} dead letters of {queue}. SQS hides those that another process is reading. \
         {advice}",
        status.dead
    );
    true
}
