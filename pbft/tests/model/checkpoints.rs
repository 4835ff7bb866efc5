//! The properties of the scopes with early checkpoints.

use std::collections::BTreeSet;

use quorate_pbft::{Sequence, View};
use stateright::Property;

use super::{BOUNDARY, Facts, PERIOD, Pbft, Scope, Wish};

impl Pbft {
    /// Whether a replica has committed the batch that asks for a checkpoint, in a view for which `is_it` holds.
    fn has_marked(&self, facts: &Facts, is_it: impl Fn(Option<View>) -> bool) -> bool {
        let mut committed = facts.committed.get(&self.scope.place()).into_iter().flatten();
        committed.any(|(view, batch)| is_it(*view) && self.names.get(batch) == Some(&"A"))
    }
}

pub(super) fn properties(scope: &Scope) -> Vec<Property<Pbft>> {
    let mut properties = vec![
        Property::always("checkpoints follow the marked batches and the periods", |model: &Pbft, state| {
            model.all(state, |facts| {
                let is_marked =
                    |place: &Sequence| *place == model.scope.place() && model.has_marked(facts, |_| true);
                let due =
                    facts.executed.keys().filter(|place| place.0.is_multiple_of(PERIOD) || is_marked(place));
                due.eq(facts.checkpoints.keys())
            })
        }),
        Property::always("correct replicas sign the same states", |model, state| {
            let all: BTreeSet<_> =
                model.facts(state).into_iter().flat_map(|facts| facts.checkpoints).collect();
            all.iter().map(|(place, _)| place).collect::<BTreeSet<_>>().len() == all.len()
        }),
        Property::sometimes("an early checkpoint is stable", |model, state| {
            model.any(state, |facts| facts.stable == model.scope.place())
        }),
    ];
    if scope.views > 0 {
        properties.push(Property::sometimes("a view begins from an early checkpoint", |model, state| {
            model.any(state, |facts| facts.base == model.scope.place())
        }));
        properties.push(Property::sometimes(
            "a batch asks for its checkpoint in the next view",
            |model, state| {
                model.any(state, |facts| {
                    facts.stable == model.scope.place()
                        && model.has_marked(facts, |view| view == Some(View(1)))
                })
            },
        ));
    }
    if scope.wish == Wish::CheckpointBeforeBoundary {
        properties.push(Property::always("members change at the end of a period", |model, state| {
            model.all(state, |facts| [Sequence(0), BOUNDARY].contains(&facts.start))
        }));
        properties.push(Property::sometimes("all members change", |model, state| {
            model.all(state, |facts| facts.start == BOUNDARY)
        }));
    }
    properties
}
