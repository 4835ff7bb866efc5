//! All members that a group shall have, and the orders that lead there.
//!
//! Both steps of a change of size are a `Reconfigure`, because released messages and journal records carry
//! that type.

use super::{
    CLIENTS_PER_ORDER_MAX, REPLICAS_PER_ORDER_MAX, Reconfigure, ReconfigureRefused, SETS_F, SETS_MEMBERS,
};
use crate::crypto::{Identity, PublicKey};
use crate::group::{ClientId, Configuration, REPLICAS_MAX, ReplicaId};

/// All members of a group, and thereby its f.
///
/// A group reaches any roster in a few orders. Ask for the next one, submit it, start the
/// [newcomers](Reconfigure::newcomers) when it has taken effect, wait until they are ready, and ask again. Each order
/// follows from the roster and the current configuration alone, so another process can continue at any point.
///
/// An index is a position. A smaller group keeps the lowest ones. The key of a replica that would leave may be named at
/// a lower place, where it joins as a newcomer with a new journal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Roster {
    /// The keys of `3f + 1` replicas, by index.
    pub replicas: Vec<PublicKey>,
    /// The keys of the clients, by index. None may be left out; the operator's key in its place removes one.
    pub clients: Vec<PublicKey>,
}

impl Roster {
    /// The voters and clients of a configuration.
    #[must_use]
    pub fn of(configuration: &Configuration) -> Self {
        Self { replicas: configuration.voters().to_vec(), clients: configuration.clients.clone() }
    }

    /// The operator's next order after `current`; `None` if the group has these members.
    ///
    /// # Errors
    /// When the number of replicas is not `3f + 1`, clients are missing, or the group would refuse the order.
    pub fn order(
        &self,
        current: &Configuration,
        operator: &Identity,
    ) -> Result<Option<Reconfigure>, ReconfigureRefused> {
        self.step(current)?.map(|order| order.signed(current, operator)).transpose()
    }

    /// As [`Roster::order`], for a group whose service [permits](crate::Service::permits) the orders.
    ///
    /// # Errors
    /// As [`Roster::order`]. This does not ask the service.
    pub fn proposal(&self, current: &Configuration) -> Result<Option<Reconfigure>, ReconfigureRefused> {
        self.step(current)?.map(|order| order.check(current, current).map(|()| order)).transpose()
    }

    /// Whether `next` is what the next order makes of `current`.
    #[must_use]
    pub fn leads_through(&self, current: &Configuration, next: &Configuration) -> bool {
        matches!(self.step(current), Ok(Some(order)) if order.apply(current, next.start) == *next)
    }

    /// The next order without a signature. New keys come first, because they may replace faulty replicas, for which a
    /// smaller group has no room.
    pub(crate) fn step(&self, current: &Configuration) -> Result<Option<Reconfigure>, ReconfigureRefused> {
        let size = u32::try_from(self.replicas.len()).ok();
        let size = size.filter(|size| (4..=REPLICAS_MAX).contains(size) && size % 3 == 1);
        let size = size.ok_or(ReconfigureRefused::Count)?;
        if self.clients.len() < current.clients.len() {
            return Err(ReconfigureRefused::Index);
        }
        let operator = current.operator.clone().ok_or(ReconfigureRefused::NoOperator)?;
        let leaving = current.replicas.get(self.replicas.len()..).unwrap_or_default();
        let (moved, fresh): (Vec<_>, Vec<_>) =
            changes(&current.replicas, &self.replicas, ReplicaId).partition(|(_, key)| leaving.contains(key));
        let replacements = if !fresh.is_empty() {
            within_limits(fresh, current)
        } else if size / 3 != current.f {
            vec![(ReplicaId(SETS_F + size / 3), operator)]
        } else if !leaving.is_empty() {
            [within_limits(moved, current), vec![(ReplicaId(SETS_MEMBERS + size), operator)]].concat()
        } else {
            Vec::new()
        };
        let clients: Vec<_> =
            changes(&current.clients, &self.clients, ClientId).take(CLIENTS_PER_ORDER_MAX).collect();
        let is_needed = !replacements.is_empty() || !clients.is_empty();
        Ok(is_needed.then(|| Reconfigure { replacements, clients, ..Reconfigure::unsigned(current) }))
    }
}

/// The wanted keys that are not in their places yet.
fn changes<Id>(
    current: &[PublicKey],
    wanted: &[PublicKey],
    id: fn(u32) -> Id,
) -> impl Iterator<Item = (Id, PublicKey)> {
    let differing = (0..).zip(wanted).filter(|(index, key)| current.get(*index as usize) != Some(key));
    differing.map(move |(index, key)| (id(index), key.clone()))
}

/// As many of these newcomers as one order may have.
fn within_limits(
    newcomers: Vec<(ReplicaId, PublicKey)>,
    current: &Configuration,
) -> Vec<(ReplicaId, PublicKey)> {
    let (mut voters, learners): (Vec<_>, Vec<_>) =
        newcomers.into_iter().partition(|(index, _)| index.0 < current.n());
    voters.truncate(current.f as usize);
    voters.into_iter().chain(learners).take(REPLICAS_PER_ORDER_MAX - 1).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::group::Sequence;

    fn genesis(f: u32) -> Configuration {
        Configuration { operator: Some(PublicKey::NOBODY), ..Configuration::fixture(f, 1) }
    }

    fn roster(replicas: impl IntoIterator<Item = u32>) -> Roster {
        Roster { replicas: replicas.into_iter().map(PublicKey::fixture).collect(), ..Roster::of(&genesis(1)) }
    }

    /// All configurations after `current` on the way to a roster.
    fn way(roster: &Roster, current: Configuration) -> Vec<Configuration> {
        let next = |current: &Configuration| {
            let order = roster.proposal(current).unwrap()?;
            assert_eq!(Reconfigure::from_bytes(&order.to_bytes()).as_ref(), Ok(&order));
            let next = order.apply(current, Sequence(current.start.0 + 128));
            assert_eq!(order.apply(&next, next.start), next, "a summary applies it to both");
            assert!(roster.leads_through(current, &next));
            Some(next)
        };
        std::iter::successors(Some(current), next).skip(1).take(100).collect()
    }

    fn sizes(way: &[Configuration]) -> Vec<(u32, usize)> {
        way.iter().map(|configuration| (configuration.f, configuration.replicas.len())).collect()
    }

    #[test]
    fn replicas_come_and_go_as_learners() {
        assert_eq!(sizes(&way(&roster(0..7), genesis(1))), [(1, 7), (2, 7)]);
        assert_eq!(sizes(&way(&roster(0..4), genesis(2))), [(1, 7), (1, 4)]);
        assert_eq!(sizes(&way(&roster([0, 6, 2, 3]), genesis(2))), [(1, 7), (1, 4)]);
        assert_eq!(way(&roster(0..4), genesis(1)), []);
    }

    #[test]
    fn other_changes_of_size_are_refused() {
        use ReconfigureRefused::{Count, Index, KnownKey, Signature};
        let (four, seven) = (genesis(1), genesis(2));
        let learning = way(&roster(0..7), four.clone()).remove(0);
        let (key, nobody) = (PublicKey::fixture, PublicKey::NOBODY);
        for (current, entries, refusal) in [
            (&four, vec![(SETS_F + 2, nobody.clone())], Count),
            (&seven, vec![(SETS_F, nobody.clone())], Count),
            (&seven, vec![(u32::MAX, nobody.clone())], Count),
            (&four, vec![(SETS_F + 1, nobody.clone())], Index),
            (&seven, vec![(0, key(50)), (SETS_F + 1, nobody.clone())], Index),
            (&seven, vec![(SETS_MEMBERS + 4, nobody.clone())], Index),
            (&four, vec![(5, key(50))], Index),
            (&learning, vec![(SETS_MEMBERS + 7, nobody.clone())], Index),
            (&learning, vec![(5, key(50)), (SETS_MEMBERS + 4, nobody.clone())], Index),
            (&learning, vec![(SETS_MEMBERS + 4, key(50))], Index),
            (&learning, vec![(0, nobody.clone())], KnownKey),
            (&learning, vec![(0, key(4)), (SETS_MEMBERS + 5, nobody.clone())], KnownKey),
        ] {
            let replacements = entries.iter().map(|(index, key)| (ReplicaId(*index), key.clone())).collect();
            let order = Reconfigure { replacements, ..Reconfigure::unsigned(current) };
            assert_eq!(order.check(current, current), Err(refusal), "{entries:?}");
        }
        assert_eq!(roster(0..5).proposal(&four), Err(Count));
        assert_eq!(Roster { clients: Vec::new(), ..roster(0..4) }.proposal(&four), Err(Index));
        let with_operator = Configuration { operator: Some(key(99)), ..four };
        assert_eq!(roster(0..7).proposal(&with_operator), Err(Signature));
    }

    #[test]
    fn an_order_without_the_operator_is_refused_as_in_builds_that_know_no_sizes() {
        use ReconfigureRefused::{Count, Index, Malformed};
        let seven = Configuration { operator: Some(PublicKey::fixture(99)), ..genesis(2) };
        let refusal = |order: Reconfigure| Reconfigure::admit(&order.to_bytes(), false, &seven, &seven).err();
        let step = |roster: Roster| roster.step(&seven).unwrap().unwrap();
        assert_eq!(refusal(step(roster(0..10))), Some(Count));
        assert_eq!(refusal(step(roster(0..4))), Some(Index));
        assert_eq!(
            refusal(step(Roster { clients: vec![PublicKey::NOBODY], ..roster(0..7) })),
            Some(Malformed)
        );
    }

    proptest! {
        #[test]
        fn every_roster_is_reached(from in 1..6u32, to in 1..20u32, choices in any::<[u8; 32]>()) {
            let (before, size) = (3 * from + 1, 3 * to + 1);
            let mut leaving = size..before;
            let roster = roster((0..size).map(|index| match choices[index as usize % 32] % 3 {
                0 if index < before => index,
                1 => leaving.next().unwrap_or(200 + index),
                _ => 200 + index,
            }));
            let last = way(&roster, genesis(from)).pop().unwrap_or_else(|| genesis(from));
            prop_assert_eq!((last.f, last.replicas), (to, roster.replicas));
        }
    }
}
