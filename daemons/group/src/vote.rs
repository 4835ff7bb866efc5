//! Who the members are, what they can vote for, and what follows from it.

use crate::{Base, Callers, Card, Charter, Failure, Limits, PublicKey, Voter, text::as_hex, text::sha256};
use bytes::Bytes;
use quorate_formats::{encoded, encoding::Encoded, hex};
use quorate_pbft::{Configuration, crypto, membership::Roster};
use serde::{Deserialize, Serialize};
use std::{collections::HashSet, fmt};

/// The most members of a group, for f = 10.
pub const MEMBERS_MAX: usize = 31;
/// The first version of the rules with a [`Charter`].
pub(crate) const RULES_OF_CHARTER: u32 = 1;

encoded! {
    /// A module and how it runs.
    #[derive(Copy, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct Code {
        /// The module's SHA-256.
        #[serde(with = "as_hex")]
        pub sha256: [u8; 32],
        /// The limits of each call.
        pub limits: Limits,
        /// Whether a module without `migrate` may see entries that a later migration has written.
        pub force: bool,
    }
}

encoded! {
    /// A change of the members. Newcomers take the seats that become free, the lowest first, and then new ones.
    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct Members {
        /// The names of those who leave.
        pub remove: Vec<String>,
        /// The newcomers.
        pub add: Vec<Card>,
    }
}

encoded! {
    /// What a party can vote for.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    #[non_exhaustive]
    pub enum Change {
        /// Another module, or other limits.
        Module(code: Code) = 0,
        /// Other members.
        Members(members: Members) = 1,
        /// Nothing: it withdraws its open vote.
        Withdrawal = 2,
        /// Another key for a party's votes. That party's own vote is enough.
        Voter(voter: Voter) = 3,
        /// Other callers; `None` admits anybody.
        Callers(callers: Option<Callers>) = 4,
        /// The members drop the log before this base. With its vote, a party confirms that it has an export up to there.
        Prune(base: Base) = 5,
    }
}

encoded! {
    /// The payload of a vote.
    pub struct Proposal {
        /// The number of changes so far, so that the vote is void after the next one.
        pub changes: u64,
        /// The number of its party's votes that have counted so far, so that a member can't withhold it until after a later one.
        pub ballot: u64,
        /// What is to change.
        pub change: Change,
        /// The module, if that is to change.
        pub module: Bytes,
    }
}

/// The output of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tally {
    /// The number of equal votes, with this one.
    pub votes: usize,
    /// With so many, the change has taken effect.
    pub needed: usize,
}

encoded! {
    /// A member, as the group's state has it.
    #[non_exhaustive]
    pub struct Seat {
        /// The card with which it has joined, but with the present voter, which the signature may not cover.
        pub card: Card,
        /// The index of its relay among the clients of the replicas. No two members ever have the same.
        pub relay: u32,
        /// Its party's open vote.
        pub vote: Option<Change>,
        /// The number of its party's votes that have counted.
        pub ballots: u64,
        /// Whether it is a founder, or has reported that it has the state and the log.
        pub has_arrived: bool,
        /// How many entries of the log it has archived, by its own report.
        pub archived: u64,
        /// The agreed time of that report; 0 before the first one.
        pub heard_ms: u64,
    }
}

encoded! {
    /// The members that were voted for. The replicas' configuration follows them.
    #[non_exhaustive]
    pub struct Seats {
        /// The members, by the index of their replicas.
        pub all: Vec<Seat>,
        /// How many of them count. Those on new seats count once all of them have arrived, so absent ones block no vote.
        pub counting: u32,
        /// The number of relays so far.
        pub relays: u32,
        /// The number of changes so far.
        pub changes: u64,
    }
}

/// What a group says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Its members and their votes.
    pub seats: Seats,
    /// The SHA-256 of its module.
    pub module: [u8; 32],
    /// The limits of each call.
    pub limits: Limits,
    /// The number of entries in the function's state.
    pub entries: u64,
    /// Their size.
    pub bytes: u64,
    /// `None` while the members have the first version of the rules.
    pub charter: Option<Charter>,
}

/// A missing charter takes no byte, so a status has to be the last value in its bytes.
impl Encoded for Status {
    fn write(&self, to: &mut Vec<u8>) {
        self.seats.write(to);
        ((self.module, self.limits), (self.entries, self.bytes)).write(to);
        self.charter.iter().for_each(|charter| charter.write(to));
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        let (seats, ((module, limits), (entries, bytes))) = Encoded::read(from)?;
        let charter = if from.is_empty() { None } else { Some(Charter::read(from)?) };
        Some(Self { seats, module, limits, entries, bytes, charter })
    }
}

impl Change {
    /// The first version of the rules that knows it.
    pub(crate) fn version(&self) -> u32 {
        match self {
            Self::Module(_) | Self::Members(_) | Self::Withdrawal => 0,
            Self::Voter(_) | Self::Callers(_) | Self::Prune(_) => RULES_OF_CHARTER,
        }
    }

    /// The change of these members. Their order does not matter.
    #[must_use]
    pub fn members(mut remove: Vec<String>, mut add: Vec<Card>) -> Self {
        remove.sort();
        remove.dedup();
        add.sort_by(|one, other| one.name.cmp(&other.name));
        add.dedup();
        Self::Members(Members { remove, add })
    }

    /// A short name that equal changes share, for people to compare.
    #[must_use]
    pub fn id(&self) -> String {
        hex::encode(&sha256(&self.to_bytes())[..8])
    }
}

impl fmt::Display for Change {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Module(Code { sha256, limits: Limits { fuel, memory }, force }) => {
                let (module, forced) = (hex::encode(sha256), if *force { ", by force" } else { "" });
                write!(
                    to,
                    "run the module {module} with {fuel} units of fuel and {memory} bytes of memory{forced}"
                )
            }
            Self::Members(Members { remove, add }) => {
                let removed = remove.iter().map(|name| format!("remove {name}"));
                let added = add
                    .iter()
                    .map(|card| format!("add {} at {} (card {})", card.name, card.address, card.id()));
                to.write_str(&removed.chain(added).collect::<Vec<_>>().join(", "))
            }
            Self::Withdrawal => to.write_str("withdraw the open vote"),
            Self::Voter(Voter { member, key }) => {
                write!(to, "let the key {} vote for {member}", key.thumbprint())
            }
            Self::Callers(None) => to.write_str("admit any caller"),
            Self::Callers(Some(callers)) => write!(to, "admit only these callers: {callers}"),
            Self::Prune(Base { log, state, .. }) => {
                let [hash, state] = [log, state].map(|head| hex::encode(&head.hash[..8]));
                write!(to, "prune the entries before index {} (hash {hash}, state {state})", log.length)
            }
        }
    }
}

impl Status {
    /// Whether the group already is as a change would make it.
    #[must_use]
    pub fn has(&self, change: &Change) -> bool {
        let cards = || self.seats.all.iter().map(|seat| &seat.card);
        match change {
            Change::Module(code) => (code.sha256, code.limits) == (self.module, self.limits),
            Change::Members(Members { remove, add }) => {
                let is_added = |card: &Card| add.iter().any(|added| added.replica == card.replica);
                cards().filter(|card| is_added(card)).count() == add.len()
                    && cards().all(|card| is_added(card) || !remove.contains(&card.name))
            }
            Change::Withdrawal => false,
            Change::Voter(Voter { member, key }) => {
                cards().any(|card| (&card.name, &card.voter) == (member, key))
            }
            Change::Callers(callers) => {
                self.charter.as_ref().is_some_and(|charter| charter.callers == *callers)
            }
            Change::Prune(base) => self.base() == Some(*base),
        }
    }

    /// Where the members' log begins, if it was pruned.
    #[must_use]
    pub fn base(&self) -> Option<Base> {
        self.charter.as_ref()?.base
    }

    /// Leaves out what clients of the first version of the rules could not read.
    pub(crate) fn in_first_form(mut self) -> Self {
        self.seats.all.iter_mut().for_each(|seat| _ = seat.vote.take_if(|vote| vote.version() > 0));
        Self { charter: None, ..self }
    }
}

impl Seats {
    /// The founders, in the order of their cards.
    pub(crate) fn founding(cards: &[Card]) -> Result<Self, String> {
        let none = Self { all: Vec::new(), counting: 0, relays: 0, changes: 0 };
        let mut seats = none.after(&Members { remove: Vec::new(), add: cards.to_vec() })?;
        seats.all.iter_mut().for_each(|seat| seat.has_arrived = true);
        seats.count_all();
        Ok(seats)
    }

    /// The members that count.
    #[must_use]
    pub fn counted(&self) -> &[Seat] {
        &self.all[..self.all.len().min(self.counting as usize)]
    }

    /// 2f + 1 of them.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.counted().len() / 3 * 2 + 1
    }

    pub(crate) fn count_all(&mut self) {
        self.counting = u32::try_from(self.all.len()).expect("there are few members");
    }

    /// The index of the seat for which a key votes.
    pub(crate) fn of_voter(&self, key: &PublicKey) -> Option<usize> {
        self.counted().iter().position(|seat| seat.card.voter == *key)
    }

    fn names(&self) -> String {
        self.all.iter().map(|seat| &*seat.card.name).collect::<Vec<_>>().join(", ")
    }

    /// The index of the seat that gets another voter, or what is wrong with that. Replicas have to agree on these words.
    pub(crate) fn for_voter(&self, Voter { member, key }: &Voter) -> Result<usize, String> {
        if let Some(seat) = self.all.iter().find(|seat| seat.card.voter == *key) {
            return Err(format!("that key already votes for {}", seat.card.name));
        }
        let index = self.all.iter().position(|seat| seat.card.name == *member);
        index.ok_or_else(|| format!("only members have a voter, and these are {}", self.names()))
    }

    /// The seats after a change, or what is wrong with it. Replicas have to agree on these words.
    pub(crate) fn after(&self, Members { remove, add }: &Members) -> Result<Self, String> {
        let size = (self.all.len() + add.len()).saturating_sub(remove.len());
        let leaves = |seat: &Seat| remove.contains(&seat.card.name);
        if self.all.iter().filter(|seat| leaves(seat)).count() != remove.len() {
            return Err(format!("only members can be removed, and these are {}", self.names()));
        }
        if size % 3 != 1 || !(4..=MEMBERS_MAX).contains(&size) {
            return Err(format!("a group has 4, 7, 10 and so on up to {MEMBERS_MAX} members, not {size}"));
        }
        // The replicas of a smaller group are the lowest ones. They may not be those who are to go, for they may be gone.
        if let Some(Seat { card, .. }) = self.all.iter().skip(size).find(|seat| !leaves(seat)) {
            return Err(format!(
                "a group shrinks by its last seats, and {0} has one of them; first let a new card of {0} replace one who leaves",
                card.name
            ));
        }
        add.iter().try_for_each(Card::check)?;
        let mut newcomers = add.iter().cloned().zip(self.relays..).map(|(card, relay)| Seat {
            card,
            relay,
            vote: None,
            ballots: 0,
            has_arrived: false,
            archived: 0,
            heard_ms: 0,
        });
        let seat =
            |index| self.all.get(index).filter(|seat| !leaves(seat)).cloned().or_else(|| newcomers.next());
        let all: Vec<_> = (0..size).filter_map(seat).collect();
        let mut known = HashSet::new();
        for Card { name, address, peer_address, replica, relay, voter, .. } in
            all.iter().map(|seat| &seat.card)
        {
            let parts = [
                ("name", name.as_bytes()),
                ("address", address.as_bytes()),
                ("address", peer_address.as_bytes()),
                ("key", replica),
                ("key", relay),
                ("voter", &voter.to_bytes()),
            ];
            if let Some((what, _)) =
                parts.into_iter().find(|(what, part)| !known.insert((*what, part.to_vec())))
            {
                return Err(format!("{name} has the same {what} as another member"));
            }
        }
        let count = |count: usize| u32::try_from(count).expect("there are few members");
        Ok(Self {
            all,
            counting: self.counting.min(count(size)),
            relays: self.relays + count(add.len()),
            ..*self
        })
    }

    /// Refuses a vote for the seat with this index that can't count.
    pub(crate) fn check(
        &self,
        voter: usize,
        Proposal { changes, ballot, change, module }: &Proposal,
    ) -> Result<(), Failure> {
        let invalid = |why: String| Failure::new("invalid-vote", why);
        match change {
            _ if (*changes, *ballot) != (self.changes, self.all[voter].ballots) => {
                Err(Failure::new("outdated-vote", ""))
            }
            Change::Module(code) if sha256(module) == code.sha256 => code.limits.check().map_err(invalid),
            Change::Members(members) if module.is_empty() => self.after(members).map(drop).map_err(invalid),
            Change::Voter(new) if module.is_empty() => self.for_voter(new).map(drop).map_err(invalid),
            Change::Callers(callers) if module.is_empty() => {
                callers.iter().try_for_each(Callers::check).map_err(invalid)
            }
            Change::Withdrawal | Change::Prune(_) if module.is_empty() => Ok(()),
            _ => Err(invalid("the vote has another module than it names".into())),
        }
    }

    /// The keys that the replicas' configuration shall have.
    pub(crate) fn roster(&self, current: &Configuration) -> Roster {
        let mut roster = Roster::of(current);
        (roster.replicas, roster.clients) =
            (Vec::new(), vec![crypto::PublicKey::NOBODY; self.relays as usize]);
        for seat in &self.all {
            let [replica, relay] = seat.card.keys();
            roster.replicas.push(replica);
            roster.clients[seat.relay as usize] = relay;
        }
        roster
    }

    /// Whether a configuration is the next step towards these members, and has a quorum without those who have not arrived.
    pub(crate) fn permit(&self, current: &Configuration, next: &Configuration) -> bool {
        let is_absent = |(seat, key): &(&Seat, &crypto::PublicKey)| {
            !seat.has_arrived && seat.card.replica == key.to_der()
        };
        self.roster(current).leads_through(current, next)
            && (next.f <= current.f || self.counted().len() == self.all.len())
            && self.all.iter().zip(next.voters()).filter(is_absent).count() <= next.f as usize
    }
}
