//! Executes an operator's [`Edit`] in place of the module.

use super::snapshot::check_entry;
use crate::call::{Effects, Executed};
use quorate_dag::{Limits, Value};
use quorate_formats::{
    function::Answer,
    state::{Content, Edit, refusal},
};
use quorate_wasm::Entries;

/// What the edit in a call would change; `None` if the call is malformed. Its log records who has changed which key.
pub(super) fn run(content: &Content, entries: &dyn Entries) -> Option<Executed> {
    let values = content.operands.iter().map(|operand| Value::from_bytes(operand, &Limits::default()).ok());
    let values: Vec<_> = values.collect::<Option<_>>()?;
    let operands: Vec<_> = values.iter().map(Value::as_text).collect::<Option<_>>()?;
    let Edit { key, old, value } = Edit::of_call(&content.export, &operands)?;
    check_entry(key, value.unwrap_or_default()).ok()?;
    let refused = |why| Some(Executed { answer: refusal(why), ..Executed::invalid() });
    let done = match (entries.get(key).as_deref(), old, value) {
        (Some(_), None, _) => return refused("the entry exists, so its old value is needed"),
        (None, Some(_), _) => return refused("the entry does not exist"),
        (found, ..) if found != old => return refused("the entry has another value than the expected one"),
        (None, ..) => "inserted",
        (.., Some(_)) => "replaced",
        (.., None) => "deleted",
    };
    let who = match &*content.caller {
        "" => "an operator".to_owned(),
        token => format!("the token `{token}`"),
    };
    let entries = [(key.to_vec(), value.map(<[u8]>::to_vec))].into();
    Some(Executed {
        answer: Answer::Value(Value::from_text(done).to_bytes().into()),
        log: format!("{who} has {done} the entry {}\n", Value::from_text(key)).into(),
        changes: Effects { entries, ..Effects::default() },
        ..Executed::invalid()
    })
}
