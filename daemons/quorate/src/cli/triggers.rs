//! `quorate triggers`: the queues in SQS that call functions.

use super::{
    failure::Failure,
    faults::time,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    table::{cell, table},
};
use clap::Subcommand;
use quorate_gateway::api::{FailedMessage, TriggerStatus};

pub(super) const AFTER_HELP: &str = "\
A trigger is a section in the configuration of the gateways:

  [triggers.orders]
  queue = \"orders.fifo\"       an existing queue, by its name, URL or ARN
  function = \"shop.order\"     gets the body of each message
  replies = \"order-results\"   optional

Examples:
  quorate triggers list
  quorate triggers failures orders
  quorate triggers failures orders order-1042";

#[derive(Debug, Subcommand)]
pub(crate) enum Triggers {
    /// Lists the triggers with their backlogs, and what holds them up.
    List(PlatformOptions),
    /// Lists why messages have failed, the newest first.
    Failures {
        /// The trigger's name.
        trigger: String,
        /// Shows only the message with this id of SQS, or with this correlation id.
        message: Option<String>,
        #[command(flatten)]
        at: PlatformOptions,
    },
    /// Forgets the failed messages, after you have dealt with the dead letters.
    ///
    /// A dead letter without an idempotency key then runs again if it is redriven, even if it has taken effect.
    Forget {
        /// The trigger's name.
        trigger: String,
        #[command(flatten)]
        at: PlatformOptions,
    },
}

fn trigger_row(trigger: TriggerStatus) -> [String; 5] {
    let state = match (trigger.problem, trigger.max_receives) {
        (Some(problem), _) => format!("blocked: {}", cell(&problem)),
        (None, None) => "receiving; without a redrive policy, a failing message is deleted in the end".into(),
        (None, Some(_)) => "receiving".into(),
    };
    [trigger.name, trigger.queue, trigger.waiting.to_string(), trigger.in_flight.to_string(), state]
}

fn failure_row(failed: FailedMessage) -> [String; 6] {
    let correlation =
        if failed.correlation_id == failed.message_id { "-".into() } else { cell(&failed.correlation_id) };
    [
        time(failed.at_ms),
        failed.message_id,
        correlation,
        failed.receives.to_string(),
        failed.kind,
        cell(&failed.detail),
    ]
}

impl Triggers {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        match self {
            Self::List(at) => match Platform::find(&at).await?.client().triggers().await? {
                all if global.json => print_json(&all),
                all if all.is_empty() => print("no triggers; `quorate triggers --help` shows how to add one"),
                all => print(&table(
                    ["TRIGGER", "QUEUE", "WAITING", "IN FLIGHT", "STATE"],
                    &Vec::from_iter(all.into_iter().map(trigger_row)),
                )),
            },
            Self::Forget { trigger, at } => {
                Platform::find(&at).await?.client().forget_failures(&trigger).await?;
                if global.json {
                    print_json(&serde_json::json!({ "trigger": trigger }))
                } else {
                    print(&format!("forgot the failed messages of {trigger}"))
                }
            }
            Self::Failures { trigger, message, at } => {
                let mut all = Platform::find(&at).await?.client().failed_messages(&trigger).await?;
                all.retain(|failed| {
                    message
                        .as_ref()
                        .is_none_or(|id| [&failed.message_id, &failed.correlation_id].contains(&id))
                });
                match all {
                    all if global.json => print_json(&all),
                    all if all.is_empty() => print(if message.is_some() {
                        "no failure of this message is known"
                    } else {
                        "no failed messages"
                    }),
                    all => print(&table(
                        ["TIME", "MESSAGE", "CORRELATION", "RECEIVES", "KIND", "REASON"],
                        &Vec::from_iter(all.into_iter().map(failure_row)),
                    )),
                }
            }
        }
    }
}
