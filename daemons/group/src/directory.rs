//! Who the members are now, where they are, and who has lied. All of it carries its own proof, so it may come from anybody.

use crate::{
    Card, GroupFile, Head, MEMBERS_MAX, Verdict,
    debut::Debut,
    seal::Seal,
    text::{as_base64, sha256},
};
use bytes::Bytes;
use quorate_formats::{encoding::Encoded, hex};
use quorate_pbft::{
    Configuration, MisbehaviourProof,
    membership::{Chain, Succession},
};
use serde::{Deserialize, Serialize};

/// A succession with the configuration that it proves, for clients that don't work that out themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Step {
    #[serde(with = "as_base64")]
    configuration: Bytes,
    #[serde(with = "as_base64")]
    succession: Bytes,
}

/// A directory before it is checked. Later versions may add fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Listing {
    /// The beginning of the fingerprint. It proves nothing, but tells a member of another group from one of this.
    #[serde(default)]
    pub(crate) group: String,
    pub(crate) chain: Vec<Step>,
    pub(crate) cards: Vec<Card>,
    pub(crate) lies: Vec<Lie>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) seal: Option<Seal>,
    #[serde(default)]
    pub(crate) debuts: Vec<Debut>,
    /// In a client's own file: the longest log that it has seen. Nothing proves it, so it is taken from nowhere else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) head: Option<Head>,
}

/// The proof that a member has signed what no correct one signs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lie {
    /// The key of its replica, as in its card.
    #[serde(with = "as_base64")]
    pub replica: Bytes,
    /// The kind of lie, such as `conflicting-states`.
    pub kind: String,
    /// A [`MisbehaviourProof`].
    #[serde(with = "as_base64")]
    pub proof: Bytes,
}

/// What a member says about itself and the others. Nothing proves it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The version of its program.
    pub version: String,
    /// The commit of its program; `None` for a version before 0.1.4.
    pub commit: Option<String>,
    /// The cargo features of its program.
    #[serde(default)]
    pub features: Vec<String>,
    /// `ready`, or why its replica is not.
    pub condition: String,
    /// The number of the configuration that it is in.
    pub configuration: u64,
    /// The view: how many primaries that configuration has had before.
    pub view: u64,
    /// Whether it is the primary.
    pub is_primary: bool,
    /// By how many seconds its clock is ahead of the group's.
    pub clock_ahead_s: i64,
    /// For how many more seconds the group's time stands still, because the members' clocks were ahead.
    #[serde(default)]
    pub time_ahead_s: u64,
    /// How many entries of the log it has to copy before it is ready.
    #[serde(default)]
    pub missing_entries: u64,
    /// What it has seen others do wrong, without a proof.
    pub suspects: Vec<Suspect>,
}

/// An accusation. Believe it when f + 1 members make it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Suspect {
    /// The name of the accused.
    pub member: String,
    /// What it did, such as `wrong-answer`.
    pub kind: String,
}

/// The configurations of a group since its founding, and what is known about the members of the latest one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    group: [u8; 32],
    chain: Chain,
    /// The latest card of each member. While one is missing, those of former members stay, because they can tell.
    cards: Vec<Card>,
    /// At most one for each member.
    lies: Vec<Lie>,
    /// The earliest one of the latest configuration. One of former members could be forged, and refute genuine receipts.
    seal: Option<Seal>,
    /// At most two for each member, which is enough to show that it has had another journal than its present one.
    debuts: Vec<Debut>,
}

/// Whether a configuration has a replica with this key.
fn has(configuration: &Configuration, replica: &Bytes) -> bool {
    configuration.replicas.iter().any(|key| key.to_der() == replica)
}

impl Directory {
    /// The directory of a new group.
    #[must_use]
    pub fn new(file: &GroupFile) -> Self {
        let (group, chain, cards) = (*file.fingerprint(), Chain::new(file.genesis()), file.cards().to_vec());
        Self { group, chain, cards, lies: Vec::new(), seal: None, debuts: Vec::new() }
    }

    /// The replicas' configurations.
    #[must_use]
    pub fn chain(&self) -> &Chain {
        &self.chain
    }

    /// The members whose cards are known, with the indices of their replicas.
    pub fn members(&self) -> impl Iterator<Item = (u32, &Card)> {
        (0..)
            .zip(&self.chain.latest().replicas)
            .filter_map(|(index, key)| Some((index, self.card(&key.to_der())?)))
    }

    /// The members that are known to have lied.
    pub fn lies(&self) -> impl Iterator<Item = &Lie> {
        self.lies.iter()
    }

    /// The latest card of the member that has this one. It may have other addresses.
    #[must_use]
    pub fn latest<'a>(&'a self, card: &'a Card) -> &'a Card {
        self.card(&card.replica).unwrap_or(card)
    }

    fn card(&self, replica: &Bytes) -> Option<&Card> {
        self.cards.iter().find(|card| card.replica == replica)
    }

    /// The addresses that may know who the members are.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &String> {
        self.cards.iter().map(|card| &card.address)
    }

    /// The key of the replica that had an index in a configuration, if it still is a member.
    pub(crate) fn replica(&self, configuration: u64, index: usize) -> Option<Bytes> {
        let replica = self.chain.get(configuration)?.replicas.get(index)?.to_der();
        has(self.chain.latest(), &replica).then_some(replica)
    }

    /// Whether a configuration has had a replica with this key.
    pub(crate) fn has_had(&self, replica: &Bytes) -> bool {
        (0..).map_while(|number| self.chain.get(number)).any(|configuration| has(configuration, replica))
    }

    /// The steps up to a configuration.
    pub(crate) fn steps(&self, until: u64) -> Vec<Step> {
        let step = |(number, succession): (u64, &Succession)| {
            let configuration = self.chain.get(number).map(Configuration::to_bytes)?;
            Some(Step { configuration, succession: succession.to_bytes() })
        };
        (1..=until).zip(self.chain.successions()).filter_map(step).collect()
    }

    pub(crate) fn name(&self) -> String {
        hex::encode(&self.chain.genesis().group.0)
    }

    pub(crate) fn listing(&self) -> Listing {
        Listing {
            group: self.name(),
            chain: self.steps(u64::MAX),
            cards: self.cards.clone(),
            lies: self.lies().cloned().collect(),
            seal: self.seal.clone(),
            debuts: self.debuts.clone(),
            head: None,
        }
    }

    /// A short name for all that a client needs of it. Members send theirs with each answer.
    pub(crate) fn edition(&self) -> String {
        let cards: Vec<_> = self.members().map(|(index, card)| (index, card.issued_ms)).collect();
        hex::encode(&sha256(&((self.chain.latest().number, self.seal.is_some()), cards).to_bytes())[..8])
    }

    /// A verdict that is later than all genuine ones of former configurations.
    pub(crate) fn sealed(&self) -> Option<Verdict> {
        self.seal.as_ref()?.verdict()
    }

    pub(crate) fn add_seal(&mut self, seal: Seal) {
        let is_earlier = |new: Verdict| self.sealed().is_none_or(|known| new.time_ms < known.time_ms);
        if seal.verdict().is_some_and(is_earlier) && seal.is_of(self.chain.latest(), &self.group) {
            self.seal = Some(seal);
        }
    }

    /// The journals that a member is known to have begun.
    pub(crate) fn debuts(&self, replica: &Bytes) -> impl Iterator<Item = &Debut> {
        self.debuts.iter().filter(move |debut| debut.replica == replica)
    }

    pub(crate) fn add_debut(&mut self, debut: Debut) {
        let is_news =
            self.debuts(&debut.replica).count() < 2 && !self.debuts.iter().any(|known| known.repeats(&debut));
        if is_news && has(self.chain.latest(), &debut.replica) && debut.is_signed(&self.group) {
            self.debuts.push(debut);
        }
    }

    /// Takes from a listing what is new and proven. Looks at no more than a correct one has.
    pub(crate) fn merge(&mut self, Listing { chain, cards, lies, seal, debuts, .. }: Listing) {
        let steps = chain.into_iter().skip(self.chain.successions().len());
        let _ = steps
            .map_while(|step| Succession::from_bytes(step.succession).ok())
            .all(|next| self.extend(next));
        cards.iter().take(4 * MEMBERS_MAX).for_each(|card| self.add_card(card));
        let proofs =
            lies.iter().take(MEMBERS_MAX).filter_map(|lie| MisbehaviourProof::from_bytes(&lie.proof).ok());
        proofs.for_each(|proof| self.add_lie(&proof));
        seal.into_iter().for_each(|seal| self.add_seal(seal));
        debuts.into_iter().take(2 * MEMBERS_MAX).for_each(|debut| self.add_debut(debut));
    }

    /// Adds the next configuration; returns whether the succession proves it.
    pub(crate) fn extend(&mut self, succession: Succession) -> bool {
        let Ok(latest) = self.chain.extend(succession) else { return false };
        self.lies.retain(|lie| has(latest, &lie.replica));
        self.debuts.retain(|debut| has(latest, &debut.replica));
        self.seal = None;
        self.forget_former_members();
        true
    }

    fn forget_former_members(&mut self) {
        let latest = self.chain.latest();
        if self.members().count() == latest.replicas.len() {
            self.cards.retain(|card| has(latest, &card.replica));
        }
    }

    /// Adds a member's card, unless a later one is known. Only the state proves the name of one that is no founder.
    pub(crate) fn add_card(&mut self, card: &Card) {
        let is_later = |known: &Card| known.issued_ms < card.issued_ms && known.name == card.name;
        if self.card(&card.replica).is_none_or(is_later)
            && self.has_had(&card.replica)
            && card.check().is_ok()
        {
            self.cards.retain(|known| known.replica != card.replica);
            self.cards.push(card.clone());
            self.forget_former_members();
        }
    }

    pub(crate) fn add_lie(&mut self, proof: &MisbehaviourProof) {
        let Some(replica) = self.replica(proof.configuration, proof.culprit.index()) else { return };
        let is_news = self.lies.iter().all(|lie| lie.replica != replica);
        if is_news && self.chain.get(proof.configuration).is_some_and(|then| proof.verify(then).is_ok()) {
            self.lies.push(Lie { replica, kind: proof.lie.kind().to_owned(), proof: proof.to_bytes() });
        }
    }
}
