//! `quorate outbox`: the messages that a function has sent, and that have no reply yet or are dead letters.

use super::{
    failure::Failure,
    faults::time,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    table::{cell, size_of, table},
};
use clap::{ArgGroup, Args, ValueEnum};
use quorate_engines::clock::epoch_ms;
use quorate_formats::target::{ALARMS, Target};
use quorate_formats::words::{age, counted};
use quorate_gateway::{
    api::{Action, LaneStatus, Lost, OutboxChange, OutboxMessage, OutboxStatus, Shelf},
    client::Client,
};
use uuid::Uuid;

const AFTER_HELP: &str = "\
Examples:
  quorate outbox shop                          what waits for each receiver, for how long, and why
  quorate outbox shop list                     each message, the dead letters first
  quorate outbox shop pause --to https://api.example.com
  quorate outbox shop resume                   also after a restore, which pauses all messages
  quorate outbox shop retry
  quorate outbox shop drop --id 0b6c…          the function's `_reply` hears `unknown`
  quorate outbox shop discard --all

A message becomes a dead letter if `_reply` fails; a retry calls `_reply` again. It also becomes one
if its receiver traps, or if it does not succeed and the module has no `_reply`; a retry sends it
again. With the outcome `unknown`, it may then take effect twice. A failed alarm is a dead letter
for `:alarms`, and a retry rings it again.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP, group = ArgGroup::new("which").multiple(true))]
pub(crate) struct Outbox {
    /// The function, as it was deployed.
    name: String,
    /// What to do; without it, the command shows a summary.
    #[arg(value_enum, requires_ifs = [("drop", "which"), ("discard", "which")])]
    action: Option<Verb>,
    /// Only the messages for this function, origin or queue, or the failed alarms (`:alarms`).
    #[arg(long, value_name = "RECEIVER", value_parser = Target::lane, group = "which")]
    to: Option<String>,
    /// Only the message with this id.
    #[arg(long, group = "which", conflicts_with_all = ["to", "all"])]
    id: Option<Uuid>,
    /// All messages, for `drop` and `discard`.
    #[arg(long, group = "which")]
    all: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Verb {
    /// Lists the messages
    List,
    /// Sends nothing more for now; calls can still queue messages
    Pause,
    /// Ends a pause
    Resume,
    /// Tries waiting messages at once, and gives dead letters another chance
    Retry,
    /// Ends waiting messages with the outcome `unknown`; a delayed one needs --id
    Drop,
    /// Deletes dead letters
    Discard,
}

impl Outbox {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        let (action, done, what) = match self.action {
            None => return self.summarise(client, global).await,
            Some(Verb::List) => return self.list(client, global).await,
            Some(Verb::Pause) => (Action::Pause, "paused the messages for", "receiver"),
            Some(Verb::Resume) => (Action::Resume, "resumed the messages for", "receiver"),
            Some(Verb::Retry) if self.id.is_some() => (Action::Retry, "retried", "message"),
            Some(Verb::Retry) => (Action::Retry, "retried the waiting messages and", "dead letter"),
            Some(Verb::Drop) => (Action::Drop, "dropped", "message"),
            Some(Verb::Discard) => (Action::Discard, "discarded", "dead letter"),
        };
        let changed =
            client.change_outbox(&self.name, &OutboxChange { action, to: self.to, id: self.id }).await?;
        if global.json {
            print_json(&changed)
        } else {
            let is_in_vain = action == Action::Drop && changed.count == 0;
            let hint = if is_in_vain {
                "; a delayed message needs --id, and dead letters need `discard`"
            } else {
                ""
            };
            print(&format!("{done} {}{hint}", counted(changed.count, what)))
        }
    }

    async fn summarise(&self, client: &mut Client, global: &GlobalOptions) -> Result<(), Failure> {
        let mut outbox = client.outbox(&self.name).await?;
        outbox.lanes.retain(|lane| self.to.as_ref().is_none_or(|to| *to == lane.to));
        if global.json {
            return print_json(&outbox);
        }
        let rows: Vec<_> = outbox.lanes.iter().map(|lane| lane_row(lane, &outbox)).collect();
        let lanes = if rows.is_empty() {
            let receiver = if self.to.is_some() { "such receiver" } else { "receiver" };
            format!("{} has no messages, and its version lists no {receiver} in `send_to`\n", self.name)
        } else {
            table(["TO", "WAITING", "OLDEST", "DELAYED", "DEAD", "SIZE", "STATE"], &rows)
        };
        print(&(lanes + &losses(&outbox)))
    }

    async fn list(&self, client: &mut Client, global: &GlobalOptions) -> Result<(), Failure> {
        let is_meant = |message: &OutboxMessage| {
            self.id.is_none_or(|id| id == message.id)
                && self.to.as_ref().is_none_or(|to| {
                    *to == message.target
                        || Target::parse(&message.target).is_ok_and(|its| its.receiver() == *to)
                })
        };
        let (mut all, mut next) = (Vec::new(), Some(String::new()));
        while let Some(from) = next {
            let part = client.outbox_messages(&self.name, &from).await?;
            all.extend(part.messages.into_iter().filter(is_meant));
            next = part.next;
        }
        match all {
            all if global.json => print_json(&all),
            all if all.is_empty() => print("no messages"),
            all => print(&table(
                ["ID", "STATE", "DUE", "TARGET", "TAG", "REQUEST", "REASON"],
                &Vec::from_iter(all.into_iter().map(message_row)),
            )),
        }
    }
}

/// How long ago a time in milliseconds since 1970 was.
pub(super) fn since(at_ms: u64) -> String {
    age(epoch_ms().saturating_sub(at_ms) / 1000)
}

fn lane_row(lane: &LaneStatus, outbox: &OutboxStatus) -> [String; 7] {
    let part = |bytes| format!("{} of {}", size_of(bytes), size_of(outbox.lane_bytes_max));
    let size = match outbox.reminder_bytes.get(&lane.to) {
        _ if lane.to == ALARMS => size_of(lane.bytes),
        Some(delayed) => format!("{}, delayed {}", part(lane.bytes.saturating_sub(*delayed)), part(*delayed)),
        None => part(lane.bytes),
    };
    let state = match &lane.problem {
        _ if lane.paused => "paused".into(),
        Some(problem) => format!("retrying: {}", cell(problem)),
        None if lane.waiting > 0 => "sending".into(),
        None => "idle".into(),
    };
    [
        lane.to.clone(),
        lane.waiting.to_string(),
        lane.oldest_ms.map_or_else(|| "-".into(), since),
        lane.delayed.to_string(),
        lane.dead.to_string(),
        size,
        state,
    ]
}

fn message_row(message: OutboxMessage) -> [String; 7] {
    let state = match message.state {
        Shelf::Dead => "dead",
        Shelf::Waiting => "waiting",
        Shelf::Delayed => "delayed",
    };
    let outcome = message.outcome.map(|outcome| outcome + "; ").unwrap_or_default();
    let reason = message.reason.map(|reason| outcome + &cell(&reason));
    [
        message.id.to_string(),
        state.into(),
        time(message.due_ms),
        cell(&message.target),
        if message.tag.is_empty() { "-".into() } else { cell(&message.tag) },
        message.request.to_string(),
        reason.unwrap_or_default(),
    ]
}

/// A paragraph for each partner about which restores have lost something.
pub(super) fn losses(outbox: &OutboxStatus) -> String {
    let mut text = String::new();
    for (partner, Lost { received, sent }) in &outbox.lost {
        if *received > 0 {
            let messages = counted(*received, "message");
            text += &format!("\nIn total, restores have undone the effects of {messages} from {partner}.");
        }
        if *sent > 0 {
            let messages = counted(*sent, "message");
            text += &format!(
                "\nIn total, restores have undone the calls that sent {messages} to {partner}, where their effects may remain."
            );
        }
    }
    text
}
