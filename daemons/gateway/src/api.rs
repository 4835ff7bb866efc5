//! The bodies of the gateway's HTTP API, for server and client. The OpenAPI document is generated from these
//! types.

mod health;
mod outbox;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

pub use health::{Condition, ConditionKind, Level, Verdict};
pub use outbox::{
    Action, Backlog, LaneStatus, Lost, MessagePart, OutboxChange, OutboxChanged, OutboxMessage, OutboxStatus,
    Shelf,
};
pub use quorate_formats::{
    alarms::FailedAlarms,
    state::{Alarm, MessageCounts, StateEntry},
};
pub use quorate_process::build_info::BuildInfo;
pub use quorate_records::{
    actions::{ActionOutcome, RecordedAction},
    deployed::RefusedVersion,
    fault::{InjectedFault, Injection},
    function_log::{LogEntry, LogPart},
    receipt::{SignedResult, VerifiedReceipt},
    scaling::ScalingStatus,
    states::StateCopy,
    triggers::{FailedMessage, TriggerStatus},
};
pub use quorate_request::{Effect, FunctionLimits, NodeRun, Settings};

/// An expression to compute.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Submission {
    /// The expression: `+ - * /`, parentheses, numbers of any size and names of parameters.
    #[schema(example = "a*(b+1)")]
    pub expression: String,
    /// The value of each name: a number, or a number or fraction as a string.
    #[serde(default, deserialize_with = "once", skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, NumberOrText>, example = json!({"a": 2, "b": "1/3"}))]
    pub parameters: BTreeMap<String, Parameter>,
    /// Returns the result as a decimal number with this many digits after the point, rounded to nearest, ties
    /// to even.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digits: Option<u32>,
    /// Requests a receipt that can be verified without the platform.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub receipt: bool,
}

/// Bytes of any kind.
#[derive(utoipa::ToSchema)]
#[schema(value_type = String, format = Binary)]
pub struct Binary(pub Vec<u8>);

/// The value of a parameter in JSON.
#[derive(Serialize, utoipa::ToSchema)]
#[serde(untagged)]
pub enum NumberOrText {
    /// A number, read digit by digit, not as a binary float.
    Number(f64),
    /// A number or a fraction as a string.
    Text(String),
}

/// Reads the parameters and refuses a name that occurs twice.
fn once<'de, D: serde::Deserializer<'de>>(from: D) -> Result<BTreeMap<String, Parameter>, D::Error> {
    struct Once;
    impl<'de> serde::de::Visitor<'de> for Once {
        type Value = BTreeMap<String, Parameter>;

        fn expecting(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            to.write_str("an object of parameters, such as {\"a\": 2}")
        }

        fn visit_map<A: serde::de::MapAccess<'de>>(self, mut from: A) -> Result<Self::Value, A::Error> {
            let mut all = BTreeMap::new();
            while let Some((name, value)) = from.next_entry::<String, Parameter>()? {
                let name = quorate_dag::normal_name(&name).into_owned();
                if all.contains_key(&name) {
                    return Err(serde::de::Error::custom(format!("parameter `{name:.80}` is given twice")));
                }
                all.insert(name, value);
            }
            Ok(all)
        }
    }
    from.deserialize_map(Once)
}

/// A parameter's value as text. JSON numbers are read digit by digit, not as binary floats, so that `0.1` is
/// exactly a tenth.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameter(pub String);

impl Serialize for Parameter {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Parameter {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        use serde::de::Error;
        let raw = <&serde_json::value::RawValue>::deserialize(from)?.get();
        match raw.as_bytes().first() {
            Some(b'"') => serde_json::from_str(raw).map(Self).map_err(D::Error::custom),
            Some(b'-' | b'0'..=b'9') => Ok(Self(raw.to_owned())),
            _ => {
                Err(D::Error::custom(format!("a parameter has to be a number or a string, not `{raw:.40}`")))
            }
        }
    }
}

/// The state of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// It will become `done` or `failed` by its deadline, or when the replicas of the states that it calls answer again.
    Accepted,
    /// It has a result.
    Done,
    /// It has an error.
    Failed,
}

/// A request with its state and result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Answer {
    /// The request's id.
    pub id: Uuid,
    /// The request's state.
    pub status: Status,
    /// The result: an integer, a decimal, `p/q` in lowest terms, or a text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "8/3")]
    pub result: Option<String>,
    /// A result that is no text in UTF-8, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_hex: Option<String>,
    /// Why the request failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Problem>,
    /// Why the outcome is unknown although the deadline has passed. The true one follows at the same address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
    /// Number of operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<u32>,
    /// Time from acceptance to the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub elapsed_ms: Option<f64>,
    /// When and where each node ran; only with `?timeline=true`. For a request that still runs, those nodes that had
    /// finished up to a second ago.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<NodeRun>,
}

impl Answer {
    /// The answer to a request that is not done yet.
    #[must_use]
    pub fn accepted(id: Uuid) -> Self {
        Self {
            id,
            status: Status::Accepted,
            result: None,
            result_hex: None,
            error: None,
            unknown: None,
            nodes: None,
            elapsed_ms: None,
            timeline: Vec::new(),
        }
    }
}

/// A problem document (RFC 9457). Programs read its `kind`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Problem {
    /// `/problems/` followed by the kind.
    #[serde(rename = "type")]
    pub kind_uri: String,
    /// A short description of the kind.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// What is wrong with this request, with values and limits.
    pub detail: String,
    /// The machine-readable kind of problem.
    #[schema(example = "division-by-zero")]
    pub kind: String,
    /// Start and end of the wrong part of the expression, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = json!([12, 13]))]
    pub span: Option<[usize; 2]>,
    /// The request's id, if it was accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<Uuid>,
    /// The end of what a failed function wrote to its log, such as a panic's message, if the client may read logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
    /// For a failed request with calls on state, those that took effect. The others have had none and will never have one,
    /// unless the kind is `outcome-unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effects: Option<Vec<Effect>>,
}

/// One process of the platform.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ProcessStatus {
    /// `gateway`, `scheduler`, …, `worker`, `replica`.
    pub daemon: String,
    /// The function of a worker or replica.
    pub function: Option<String>,
    /// The worker set of a worker or replica.
    pub set: Option<String>,
    /// A replica's index.
    pub index: Option<u32>,
    /// The process id.
    pub pid: Option<u32>,
    /// The pod's name.
    pub pod: Option<String>,
    /// The address at which it listens.
    pub address: Option<String>,
    /// `starting`, `ready`, `paused`, `draining` or `down`; `learning` for a replica that does not vote, because its
    /// set is changing its size; `asleep` for the only entry of a set that sleeps, which has the last sizes of its state.
    pub state: String,
    /// The number of times it was started, from 1.
    pub incarnation: Option<u64>,
    /// A replica's view.
    pub view: Option<u64>,
    /// Whether a replica is the primary of its view.
    pub primary: Option<bool>,
    /// The length of all keys and values in the state that a replica keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_bytes: Option<u64>,
    /// For how many more seconds the time that a replica's function sees stands still, because the clocks were ahead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ahead_s: Option<u64>,
    /// The bytes of the answers that a replica keeps, so that calls can be repeated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_bytes: Option<u64>,
    /// The limit of these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_bytes_max: Option<u64>,
    /// For how many seconds a replica with state has been a member with its key. A renewal resets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_age_s: Option<u64>,
    /// For the worker of a state, why its replicas can't answer until an operator acts, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// For the worker of a state, the messages that are stuck in its outbox, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog: Option<Backlog>,
    /// For the worker of a state, the alarms that have failed, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_alarms: Option<FailedAlarms>,
    /// Why it will never compile its function to machine code, if that is so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interprets: Option<String>,
    /// The build that it runs. Absent if it has not responded yet, or has a version before 0.1.4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<BuildInfo>,
}

/// One queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct QueueStatus {
    /// The queue's name.
    pub queue: String,
    /// Approximate number of messages that can be received now.
    pub waiting: u64,
    /// Messages under a lease.
    pub in_flight: u64,
    /// Age of the oldest waiting message; absent when the engine does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_ms: Option<u64>,
    /// Dead letters.
    pub dead: u64,
}

/// A message that was received too often without success.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct DeadMessage {
    /// The message as text.
    pub body: String,
    /// How many times it was received.
    pub receives: u32,
    /// Time since it was sent.
    pub age_ms: u64,
}

/// The result of a redrive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Redriven {
    /// Messages that were returned to the queue.
    pub messages: u64,
}

/// A fault with its evidence and repair.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FaultStatus {
    /// The fault's id.
    pub id: Uuid,
    /// Time of detection, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// 1: a worker; 2: the primary; 3: a backup; 4: the control plane.
    #[serde(rename = "type")]
    pub kind: u8,
    /// The worker set; empty for type 4.
    pub set: String,
    /// The faulty pod.
    pub pod: String,
    /// `killed`, `stopped` or `lying`.
    pub how: String,
    /// What the platform observed.
    pub seen: String,
    /// The kinds of misbehaviour that a lying replica is accused of.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<String>,
    /// The pods that accuse a lying replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accusers: Vec<String>,
    /// The number of accusing replicas that is enough without a proof.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needed: Option<u32>,
    /// The pod that delivered a proof, which is at `/v1/faults/{id}/proof`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven_by: Option<String>,
    /// The repair. `restarted`: the pod was restarted; `replaced`: it was replaced, with its whole worker set unless `alone`;
    /// `waiting`: its function waits for an operator;
    /// `removed`: it was no longer needed; `noted`: nothing was done, because the evidence is not sufficient.
    pub done: String,
    /// Whether a replica with another key takes its place in the same group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub alone: bool,
    /// Time until the replacement was ready; absent before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_ms: Option<u64>,
}

/// A function's number of worker sets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Scale {
    /// The number of worker sets. A function without replicas has one worker in each.
    pub desired: u32,
}

/// A deployed function.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct DeployedFunction {
    /// The name in expressions.
    pub name: String,
    /// The version that new requests call.
    pub current: u32,
    /// The version that was current before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<u32>,
    /// All versions, oldest first.
    pub versions: Vec<FunctionVersion>,
    /// The version that becomes current as soon as the replicas have agreed to continue their state with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u32>,
    /// The last version that the replicas have refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<RefusedVersion>,
    /// Why they can't answer until an operator acts, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// After a dry run, the size that the state would have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub would_keep: Option<StateSize>,
    /// After a deployment, the versions that it has removed, because the modules of a function have 128 MiB at most.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<u32>,
    /// After a deployment, an amendment or the choice of a version, the settings that differ from those of the former one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed: Vec<SettingChange>,
}

impl DeployedFunction {
    /// The version that new requests call.
    #[must_use]
    pub fn current(&self) -> Option<&FunctionVersion> {
        self.versions.iter().find(|version| version.version == self.current)
    }

    /// The names of its environment variables.
    #[must_use]
    pub fn variables(&self) -> &[String] {
        self.current().and_then(|version| version.environment.as_ref()).map_or(&[], |known| &known.variables)
    }
}

/// A setting in which two versions differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct SettingChange {
    /// The name of the setting or limit, or `variables`, for which `from` and `to` list the names.
    #[schema(example = "public")]
    pub setting: String,
    /// Its former value.
    pub from: String,
    /// Its new value.
    pub to: String,
    /// The variables of both versions whose values may differ. The gateway can't compare them, because they are encrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
}

/// What is to change in the current version of a function. Everything else stays as it is.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Amendment {
    /// The media type of the output; the empty text removes it.
    pub content_type: Option<String>,
    /// Whether anyone can send requests to the program.
    pub public: Option<bool>,
    /// The MiB in which the replicas of a module with state keep answers.
    pub answers_mib: Option<u16>,
    /// The most MiB of a module's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_mib: Option<u16>,
    /// The functions, origins and queues to which a module with state may send messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub send_to: Option<Vec<String>>,
    /// The most requests that a module with state has under way to one origin or queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_at_once: Option<u16>,
    /// Whether a request that a program answers with a status from 500 to 599 is undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo_5xx: Option<bool>,
    /// Fuel for each call.
    pub fuel: Option<u32>,
    /// Bytes of memory for each call.
    pub memory: Option<u32>,
    /// Bytes of input of each call.
    pub input: Option<u32>,
    /// Bytes of output of each call.
    pub output: Option<u32>,
    /// The new value of each environment variable, or null to remove it.
    #[schema(value_type = BTreeMap<String, Option<String>>)]
    pub environment: serde_json::Value,
}

/// A change of one entry of a module's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EntryChange {
    /// The entry's key.
    pub key: Option<String>,
    /// The key in hexadecimal, in place of `key`.
    pub key_hex: Option<String>,
    /// The value that the entry has to have. Without one, the entry must not exist.
    pub old: Option<String>,
    /// That value in hexadecimal, in place of `old`.
    pub old_hex: Option<String>,
    /// Its new value.
    pub value: Option<String>,
    /// The new value in hexadecimal, in place of `value`.
    pub value_hex: Option<String>,
    /// Deletes the entry, in place of a new value.
    pub delete: bool,
}

/// How long a dry run may take. Its migration can have many steps.
pub(crate) const DRY_RUN: std::time::Duration = std::time::Duration::from_secs(3600);

/// Some alarms of a module's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct AlarmPart {
    /// The alarms, the earliest first.
    pub alarms: Vec<Alarm>,
    /// Where the next part begins: the value for `from`. Absent after the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The number of all alarms.
    pub count: u64,
    /// Whether the current version exports `_alarm`. Otherwise, they wait for one that does.
    pub can_ring: bool,
    /// How many alarms have failed.
    pub failures: u64,
    /// The latest 100 of them, the newest first; only in the first part.
    pub failed: Vec<FailedAlarm>,
}

/// An alarm whose call has failed, and has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FailedAlarm {
    /// Its name.
    pub name: String,
    /// The time to which it was set, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The version that it called.
    pub version: u32,
    /// The kind of error.
    pub kind: String,
    /// What has happened.
    pub detail: String,
}

/// The size of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct StateSize {
    /// The number of its entries.
    pub count: u64,
    /// The length of their keys and values.
    pub bytes: u64,
}

/// How a state is restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub struct Restoration {
    /// Gives up a group of replicas that has stopped, and lets a new one begin with this state.
    pub new_group: bool,
    /// With `new_group`: gives it up although it has not stopped.
    pub force: bool,
    /// Accepts a state that a later version has migrated, although the current one has no `migrate`.
    pub skip_migration: bool,
    /// With `new_group`: accepts the snapshot of another state.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub use_file: bool,
}

/// The state of a function, or what is left of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct StateStatus {
    /// The function, as it was deployed.
    pub function: String,
    /// The id of the state, which its journals and snapshots have, too; absent until replicas have reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A number that each restore and each recovery raises.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// Why it waits for an operator, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// The journals and snapshots that no running group uses.
    pub copies: Vec<StateCopy>,
}

/// Some calls that a restore or a recovery has undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct UndonePart {
    /// The calls.
    pub calls: Vec<UndoneCall>,
    /// Where the next part begins: the value for `from`. Absent after the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Uuid>,
}

/// A call that had changed a state, and that the state does not contain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct UndoneCall {
    /// The id of its request.
    pub id: Uuid,
    /// When that was accepted, in milliseconds since the Unix epoch.
    pub accepted_ms: u64,
    /// The function, such as `account.transfer`.
    pub function: String,
    /// Where the call begins in the expression, in bytes.
    pub at: usize,
}

/// A state that has replaced the former one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Restored {
    /// Its size.
    pub size: StateSize,
    /// When a saved state was last changed, in milliseconds since the Unix epoch. Later changes are not in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_ms: Option<u64>,
    /// The name of the copy that has the former state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<String>,
    /// The outbox, if the function sends messages or the restore has lost some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outbox: Option<OutboxStatus>,
    /// Whether the file has JSON Lines outside the marks of an export, so that the platform can't check whether it is whole.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unchecked: bool,
    /// Whether the file does not say which calls it contains, so that earlier requests that had changed the state are
    /// `outcome-unknown` now.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub calls_in_doubt: bool,
    /// The messages of the former outbox that the restored one lacks; absent if there are none, and in a new group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped_messages: Option<MessageCounts>,
    /// The messages in the snapshot of another function, which this one does not take over; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmoved_messages: Option<MessageCounts>,
}

/// What was deleted with a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[non_exhaustive]
pub struct Removed {
    /// The messages that were in its outbox; absent if its replicas could not count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped_messages: Option<MessageCounts>,
}

/// How a module is deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Deployment {
    /// The name of the function in expressions. By default, it is the name of the export.
    #[serde(default)]
    pub name: Option<String>,
    /// The export of the module. It can be left out if there is only one.
    #[serde(default)]
    pub export: Option<String>,
    /// The settings, which are parameters of their own.
    #[serde(flatten)]
    #[param(ignore)]
    pub settings: Settings,
    /// Only tells whether the module would be accepted. Its `migrate` runs on the live state, and nothing changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Lets a module without `migrate` use entries that a later version has migrated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_migration: bool,
    /// Fuel for each call; without it, the configuration's limit.
    #[serde(default)]
    pub fuel: Option<u32>,
    /// Bytes of memory for each call; without it, the configuration's limit.
    #[serde(default)]
    pub memory: Option<u32>,
    /// Bytes of input of each call; without it, the configuration's limit.
    #[serde(default)]
    pub input: Option<u32>,
    /// Bytes of output of each call; without it, the configuration's limit.
    #[serde(default)]
    pub output: Option<u32>,
}

impl Deployment {
    /// The same deployment with the settings and limits that an amendment has.
    #[must_use]
    pub fn amended(self, changes: &Amendment) -> Self {
        let Settings { content_type, public, answers_mib, state_mib, send_to, requests_at_once, undo_5xx } =
            self.settings;
        Self {
            settings: Settings {
                content_type: changes.content_type.clone().or(content_type).filter(|given| !given.is_empty()),
                public: changes.public.unwrap_or(public),
                answers_mib: changes.answers_mib.or(answers_mib),
                state_mib: changes.state_mib.or(state_mib),
                send_to: changes.send_to.clone().unwrap_or(send_to),
                requests_at_once: changes.requests_at_once.or(requests_at_once),
                undo_5xx: changes.undo_5xx.unwrap_or(undo_5xx),
            },
            fuel: changes.fuel.or(self.fuel),
            memory: changes.memory.or(self.memory),
            input: changes.input.or(self.input),
            output: changes.output.or(self.output),
            ..self
        }
    }
}

/// One version of a deployed function.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FunctionVersion {
    /// The number of the version.
    pub version: u32,
    /// The function that its module exports.
    pub export: String,
    /// The types of its operands and its result, such as `(i64, i64) -> i64`.
    pub signature: String,
    /// All functions of a module that keeps state. They are called `account.transfer`, and `export` and `signature` are
    /// empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<ModuleFunction>,
    /// Its settings.
    #[serde(flatten)]
    pub settings: Settings,
    /// Whether it has never been current, as after the replicas have refused it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untried: bool,
    /// What each call may use.
    #[serde(default)]
    pub limits: FunctionLimits,
    /// The number of the rule by which its calls count fuel: the newest one when it was deployed.
    #[serde(default = "quorate_records::deployed::first_rule")]
    pub rule: u8,
    /// Its environment variables, without their values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<FunctionEnvironment>,
    /// The module's digest, hexadecimal.
    pub sha256: String,
    /// The length of the module in bytes.
    pub bytes: usize,
    /// The time of the deployment, in milliseconds since the Unix epoch.
    pub deployed_ms: u64,
}

/// A function of a module that keeps state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ModuleFunction {
    /// Its name in the module.
    pub name: String,
    /// The types of its operands and its result.
    pub signature: String,
}

impl FunctionVersion {
    /// The functions as requests call them, such as `account.transfer`, with their signatures. `name` is that of the
    /// deployed function.
    #[must_use]
    pub fn called<'a>(&'a self, name: &str) -> Vec<(String, &'a str)> {
        if self.functions.is_empty() {
            return vec![(name.to_owned(), &self.signature)];
        }
        let called = |function: &'a ModuleFunction| match &*function.name {
            "_start" => (name.to_owned(), &*function.signature),
            export => (format!("{name}.{export}"), &*function.signature),
        };
        self.functions.iter().map(called).collect()
    }
}

/// Some entries of a module's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct StatePart {
    /// The entries in the order of their keys.
    pub entries: Vec<StateEntry>,
    /// Where the next part begins: the value for `from`. Absent after the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The number of all entries.
    pub count: u64,
    /// The length of all keys and values.
    pub bytes: u64,
}

/// The environment variables of a version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct FunctionEnvironment {
    /// Their names.
    pub variables: Vec<String>,
    /// The digest that identifies their values in receipts, hexadecimal.
    pub digest: String,
}

/// The version that new requests call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Chosen {
    /// The number of the version.
    pub version: u32,
    /// Lets a module without `migrate` use entries that a later version has migrated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_migration: bool,
}

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Health {
    /// `ok`.
    pub status: String,
}
