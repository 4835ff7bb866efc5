//! The record of who has changed or downloaded what. The gateways write it.

use crate::table::Table;
use quorate_engines::store::{Store, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use uuid::Uuid;

/// The prefix of these records in the store, followed by their ids.
pub const ACTIONS: &str = "actions/";

/// How many actions [`prune`] leaves.
pub const ACTIONS_KEPT: usize = 5000;

/// Something that a token has done to a platform or to a function. It has no value of a variable, a setting or an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RecordedAction {
    /// Its id. Later actions have higher ones.
    pub id: Uuid,
    /// When it began, in milliseconds since 1970.
    pub at_ms: u64,
    /// The name of its token; absent if the gateway has asked for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// What was asked for, such as `deploy`, `roll-back`, `set`, `save`, `correct`, `restore` or `remove`.
    pub action: String,
    /// The function that it concerns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// The method and the path of its request, with the parameters that say how far it may go.
    pub request: String,
    /// What has come of it.
    pub outcome: ActionOutcome,
    /// The version and the names of the settings that it has changed, the request of a correction, or the kind of its error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// What has come of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ActionOutcome {
    /// It has succeeded.
    Done,
    /// The platform has refused it.
    Refused,
    /// It is under way, or has broken off and may have taken effect.
    Unknown,
}

impl RecordedAction {
    /// The actions by their ids.
    #[must_use]
    pub fn table(store: &dyn Store) -> Table<'_, Self> {
        Table::new(store, ACTIONS)
    }
}

/// Deletes the actions beyond [`ACTIONS_KEPT`]. They are the oldest of the token that has the most, so that a busy token does not
/// push out what the others have done.
///
/// # Errors
/// When the store can't be reached.
pub async fn prune(store: &dyn Store) -> Result<(), StoreError> {
    let table = RecordedAction::table(store);
    let all = table.list().await?.readable;
    for id in surplus(all.into_iter().map(|(id, action)| (id, action.token)), ACTIONS_KEPT) {
        table.delete(&id).await?;
    }
    Ok(())
}

fn surplus<I, T: Ord>(oldest_first: impl ExactSizeIterator<Item = (I, T)>, kept: usize) -> Vec<I> {
    let (excess, mut by_token) = (oldest_first.len().saturating_sub(kept), BTreeMap::<_, VecDeque<_>>::new());
    oldest_first.for_each(|(id, token)| by_token.entry(token).or_default().push_back(id));
    (0..excess).filter_map(|_| by_token.values_mut().max_by_key(|ids| ids.len())?.pop_front()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_token_pushes_out_only_its_own_actions() {
        let tokens = ["ada", "ada", "ci", "ci", "ci", "ci", "ci"];
        assert_eq!(surplus(tokens.into_iter().enumerate(), 7), [0; 0]);
        assert_eq!(surplus(tokens.into_iter().enumerate(), 4), [2, 3, 4]);
    }
}
