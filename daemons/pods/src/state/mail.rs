//! Where the outbox of a state is, and what the state remembers of the messages that it has received.
//!
//! All of it is in one sorted map, so a saved state carries it as plain records. There are two such maps: one is live, and a
//! restore fills the other one. They are apart from the sides of the entries, because an import of entries keeps the mail.

use super::books::{
    CODE, FAILED_ALARM, MAIL, MAIL_SIDE, SEND_TO, UNREADABLE, bytes_max, failed_alarm_key, mail_side, stored,
};
use bytes::Bytes;
use quorate_formats::{
    encoded,
    encoding::Encoded,
    state::outbox::{ALARMS, Death, Lost, Message, Peer, Place, Response, Shelf},
};
use quorate_pbft::{SortedMap, State};
use std::collections::{BTreeMap, BTreeSet};

/// What begins the keys of each kind of record.
const LANE: u8 = b'l';
const REPLIES: u8 = b'a';
const BIRTH: u8 = b'b';
const RESTORED: u8 = b'r';
const DEPARTURES: u8 = b'd';
/// The key of a reminder by its id, what the reminders of a lane take, and that all delayed messages count as reminders.
const REMINDER: u8 = b'i';
const REMINDER_BYTES: u8 = b'w';
const HAS_REMINDERS: u8 = b'h';
const FAMILIES: u8 = b'f';
/// The shelves, in the order in which operators see them.
const SHELVES: [(u8, Shelf); 3] = [(b'1', Shelf::Dead), (b'2', Shelf::Waiting), (b'3', Shelf::Delayed)];

/// Whether a key and its value are a record of the mail. A saved state with any other one is refused.
pub(super) fn is_record(key: &[u8], value: &[u8]) -> bool {
    fn are<K: Encoded, V: Encoded>(key: &[u8], value: &[u8]) -> bool {
        K::from_slice(key).is_some() && V::from_slice(value).is_some()
    }
    match key.split_first() {
        Some((&LANE, rest)) => are::<String, Lane>(rest, value),
        Some((&DEPARTURES, rest)) => are::<String, Departures>(rest, value),
        Some((&REPLIES, rest)) => are::<(String, u64), Vec<(u64, Response)>>(rest, value),
        Some((&REMINDER, rest)) => are::<[u8; 16], Bytes>(rest, value),
        Some((&REMINDER_BYTES, rest)) => are::<String, u64>(rest, value),
        Some((&HAS_REMINDERS, rest)) => are::<[u8; 0], bool>(rest, value),
        Some((&FAMILIES, rest)) => are::<[u8; 0], Vec<Family>>(rest, value),
        Some((&FAILED_ALARM, _)) => Bytes::from_slice(value).is_some(),
        Some((&BIRTH, rest)) => are::<[u8; 0], [u8; 16]>(rest, value),
        Some((&RESTORED, rest)) => are::<[u8; 0], u64>(rest, value),
        Some((&kind, rest)) if kind == Way::In as u8 || kind == Way::Out as u8 => {
            are::<(String, u64), Mark>(rest, value)
        }
        _ => Shelved::of(key, value).is_some(),
    }
}

/// The most bytes of an outbox: an eighth of the state's limit, within these bounds.
pub(super) fn outbox_bytes_max(state: &State) -> u64 {
    (bytes_max(state) / 8).clamp(1 << 20, 64 << 20)
}

/// The most bytes for one receiver, so that a dead one leaves room for the others.
pub(super) fn lane_bytes_max(state: &State) -> u64 {
    outbox_bytes_max(state) / 4
}

/// The receivers that the current version lists.
pub(super) fn send_to(state: &State) -> Vec<String> {
    CODE.get(state, SEND_TO).map(|listed| stored(&listed)).unwrap_or_default()
}

pub(super) fn set_send_to(receivers: &Vec<String>, state: &mut State) {
    if *receivers != send_to(state) {
        CODE.insert(state, SEND_TO, &receivers.to_bytes());
    }
}

encoded! {
    /// The numbers about the messages for one receiver.
    #[derive(Copy, Default)]
    pub(super) struct Lane {
        /// See [`Batch`](quorate_formats::state::outbox::Batch).
        pub(super) peer: Option<Peer>,
        pub(super) answered: Place,
        pub(super) unsure_from: Option<u64>,
        /// The last place that a message has got.
        pub(super) last: Place,
        /// The messages up to this place end as unknown.
        pub(super) given_up: Option<(Place, Reason)>,
        /// The last number that a delayed message or a dead letter has got.
        pub(super) serial: u64,
        /// How many are on each shelf, and what they take.
        pub(super) waiting: u64, pub(super) delayed: u64, pub(super) dead: u64, pub(super) bytes: u64,
        pub(super) is_paused: bool,
    }
}

encoded! {
    /// What a worker has to know about the attempts of its predecessors at one receiver.
    #[derive(Copy, Default)]
    pub(super) struct Departures {
        /// The waiting messages up to this place may have been sent.
        pub(super) inherited: Place,
        /// The delayed messages up to this serial number are from a backup, whose original may send them, too.
        pub(super) copied: u64,
        /// The end of a pause that the receiver has asked for, in milliseconds since 1970.
        pub(super) rest_until_ms: u64,
    }
}

encoded! {
    /// The forks that have followed from one request (`forks`).
    #[derive(Default)]
    pub(super) struct Family {
        pub(super) request: [u8; 16],
        /// Their number in each of the latest generations, in order.
        pub(super) forks: Vec<(u32, u32)>,
        /// The first generation that is stopped.
        pub(super) stopped: Option<u32>,
    }
}

encoded! {
    /// Why a message was given up.
    #[derive(Copy)]
    pub(super) enum Reason {
        Dropped = 0,
        Restored = 1,
        Replaced = 2,
    }
}

/// The direction of the messages that a [`Mark`] counts. It begins the keys of such records.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(super) enum Way {
    In = b'k',
    /// Only restores and recoveries write these, because a lane itself knows its last place in the present epoch.
    Out = b's',
}

encoded! {
    /// How far the messages from or to a partner have got in one epoch of their sender. It never expires, unlike the answers
    /// to calls.
    #[derive(Copy, Default)]
    pub(super) struct Mark {
        /// The last number. A receiver executes no message up to it any more.
        pub(super) last: u64,
        /// The highest one in the states that restores have replaced.
        undone: u64,
        /// How many undone messages before the last one have not come again.
        skipped: u64,
    }
}

impl Mark {
    /// Goes on to a higher number.
    pub(super) fn raise(&mut self, number: u64) {
        self.skipped += self.undone.min(number - 1).saturating_sub(self.last);
        self.last = number;
    }

    /// The highest number in this state and in those that it has replaced.
    pub(super) fn highest(self) -> u64 {
        self.last.max(self.undone)
    }

    /// How many of these messages this state lacks.
    fn lost(self) -> u64 {
        self.skipped + (self.highest() - self.last)
    }
}

/// A message with its key, and with its end if it is a dead letter.
pub(super) struct Shelved {
    pub(super) key: Vec<u8>,
    pub(super) shelf: Shelf,
    pub(super) lane: String,
    pub(super) message: Message,
    pub(super) death: Option<Death>,
}

impl Shelved {
    pub(super) fn of(key: &[u8], value: &[u8]) -> Option<Self> {
        let (_, shelf) = SHELVES.into_iter().find(|(kind, _)| key.first() == Some(kind))?;
        // Delayed messages are sorted by their time first.
        let name = key.get(if shelf == Shelf::Delayed { 1 + size_of::<u64>() } else { 1 }..)?;
        let lane = String::read(&mut Bytes::copy_from_slice(name))?;
        let (message, death) = Encoded::from_slice(value)?;
        Some(Self { key: key.to_vec(), shelf, lane, message, death })
    }

    /// The place of a waiting message. For the others, only the number has a meaning: it is their serial number.
    pub(super) fn place(&self) -> Place {
        Place::from_slice(&self.key[self.key.len().saturating_sub(2 * size_of::<u64>())..])
            .unwrap_or_default()
    }

    fn bytes(&self) -> u64 {
        self.message.bytes() + self.death.as_ref().map_or(0, Death::bytes)
    }
}

fn key(kind: u8, name: &str, rest: &impl Encoded) -> Vec<u8> {
    let mut key = vec![kind];
    name.to_owned().write(&mut key);
    rest.write(&mut key);
    key
}

fn reminder_key(id: [u8; 16]) -> Vec<u8> {
    [&[REMINDER], &id[..]].concat()
}

const fn kind_of(shelf: Shelf) -> u8 {
    SHELVES[shelf as usize].0
}

impl Lane {
    const fn count(&mut self, shelf: Shelf) -> &mut u64 {
        match shelf {
            Shelf::Dead => &mut self.dead,
            Shelf::Waiting => &mut self.waiting,
            Shelf::Delayed => &mut self.delayed,
        }
    }

    /// Why the message at a place was given up, if it was.
    pub(super) fn reason_for(&self, place: Place) -> Option<Reason> {
        self.given_up.filter(|(until, _)| place <= *until).map(|(_, reason)| reason)
    }
}

/// One of the two maps.
#[derive(Clone, Copy)]
pub(super) struct Mail(SortedMap);

impl Mail {
    pub(super) fn live(state: &State) -> Self {
        Self(MAIL[mail_side(state)])
    }

    pub(super) fn spare(state: &State) -> Self {
        Self(MAIL[1 - mail_side(state)])
    }

    /// Makes the spare map the live one.
    pub(super) fn swap(state: &mut State) {
        state.write(MAIL_SIDE, &[u8::from(state.page(MAIL_SIDE) != [1])]);
    }

    /// All its records, for a saved state.
    pub(super) fn records(self, state: &State) -> impl Iterator<Item = (Bytes, Bytes)> {
        let records = self.0.range(state, ..);
        records.map(|record| (Bytes::copy_from_slice(record.key()), record.value().into_owned().into()))
    }

    pub(super) fn stage(self, records: &[(Bytes, Bytes)], state: &mut State) {
        records.iter().for_each(|(key, value)| self.0.insert(state, key, value));
    }

    pub(super) fn is_empty(self, state: &State) -> bool {
        self.0.after(state, &[]).is_none()
    }

    /// Removes at most this number of records.
    pub(super) fn clear_some(self, most: usize, state: &mut State) {
        let keys: Vec<_> = self.0.range(state, ..).take(most).map(|record| record.key().to_vec()).collect();
        keys.iter().for_each(|key| _ = self.0.remove(state, key));
    }

    fn get<T: Encoded>(self, key: &[u8], state: &State) -> Option<T> {
        self.0.get(state, key).map(|value| stored(&value))
    }

    /// The records of a kind, each with the rest of its key.
    fn all<K: Encoded, V: Encoded>(self, kind: u8, state: &State) -> Vec<(K, V)> {
        let records = self.0.range(state, &[kind][..]..&[kind + 1][..]);
        records.map(|one| (stored(&one.key()[1..]), stored(&one.value()))).collect()
    }

    pub(super) fn lane(self, name: &str, state: &State) -> Lane {
        self.get(&key(LANE, name, &[]), state).unwrap_or_default()
    }

    pub(super) fn lanes(self, state: &State) -> Vec<(String, Lane)> {
        self.all(LANE, state)
    }

    /// The names of the receivers that have a lane, or that the current version lists.
    pub(super) fn lane_names(self, state: &State) -> BTreeSet<String> {
        let names = self.lanes(state).into_iter().map(|(name, _)| name);
        names.filter(|name| name != ALARMS).chain(send_to(state)).collect()
    }

    pub(super) fn change_lane<T>(
        self,
        name: &str,
        state: &mut State,
        change: impl FnOnce(&mut Lane) -> T,
    ) -> T {
        let mut lane = self.lane(name, state);
        let changed = change(&mut lane);
        self.0.insert(state, &key(LANE, name, &[]), &lane.to_bytes());
        changed
    }

    pub(super) fn departures(self, name: &str, state: &State) -> Departures {
        self.get(&key(DEPARTURES, name, &[]), state).unwrap_or_default()
    }

    /// Writes nothing if they stay the same, as they do in all versions of the service without them.
    pub(super) fn change_departures(
        self,
        name: &str,
        state: &mut State,
        change: impl FnOnce(&mut Departures),
    ) {
        let before = self.departures(name, state);
        let mut after = before;
        change(&mut after);
        if after != before {
            self.0.insert(state, &key(DEPARTURES, name, &[]), &after.to_bytes());
        }
    }

    /// Puts a message on a shelf of its lane. A waiting one gets the next place in this epoch, and a dead letter follows the
    /// earlier ones.
    pub(super) fn put(
        self,
        (name, shelf): (&str, Shelf),
        record: (Message, Option<Death>),
        epoch: u64,
        state: &mut State,
    ) -> Shelved {
        let (message, kind) = (&record.0, kind_of(shelf));
        let key = self.change_lane(name, state, |lane| {
            *lane.count(shelf) += 1;
            lane.bytes += message.bytes() + record.1.as_ref().map_or(0, Death::bytes);
            match shelf {
                Shelf::Dead => {
                    lane.serial += 1;
                    key(kind, name, &Place { epoch: 0, number: lane.serial })
                }
                Shelf::Waiting => {
                    let before = if lane.last.epoch == epoch { lane.last.number } else { 0 };
                    lane.last = Place { epoch, number: before + 1 };
                    key(kind, name, &lane.last)
                }
                Shelf::Delayed => {
                    lane.serial += 1;
                    [&[kind], &message.due_ms.to_be_bytes()[..], &key(kind, name, &lane.serial)[1..]].concat()
                }
            }
        });
        self.0.insert(state, &key, &record.to_bytes());
        if name == ALARMS {
            self.0.insert(state, &failed_alarm_key(&message.tag), &Bytes::from(key.clone()).to_bytes());
        }
        Shelved { key, shelf, lane: name.to_owned(), message: record.0, death: record.1 }
    }

    pub(super) fn remove(self, shelved: &Shelved, state: &mut State) {
        self.0.remove(state, &shelved.key);
        self.change_lane(&shelved.lane, state, |lane| {
            *lane.count(shelved.shelf) = lane.count(shelved.shelf).saturating_sub(1);
            lane.bytes = lane.bytes.saturating_sub(shelved.bytes());
        });
        if shelved.lane == ALARMS {
            self.0.remove(state, &failed_alarm_key(&shelved.message.tag));
        } else if self.is_reminder(shelved, state) {
            self.0.remove(state, &reminder_key(shelved.message.id));
            self.change_reminder_bytes(&shelved.lane, state, |bytes| bytes.saturating_sub(shelved.bytes()));
        }
    }

    /// Changes a dead letter in its place.
    pub(super) fn amend(self, dead: &mut Shelved, state: &mut State, change: impl FnOnce(&mut Message)) {
        let before = dead.bytes();
        change(&mut dead.message);
        self.change_lane(&dead.lane, state, |lane| {
            lane.bytes = (lane.bytes + dead.bytes()).saturating_sub(before)
        });
        self.0.insert(state, &dead.key, &(dead.message.clone(), dead.death.clone()).to_bytes());
    }

    /// Whether both maps have a message in the same place and form.
    pub(super) fn shares(self, other: Self, shelved: &Shelved, state: &State) -> bool {
        self.0.get(state, &shelved.key) == other.0.get(state, &shelved.key)
    }

    pub(super) fn dead_letters(self, state: &State) -> impl Iterator<Item = Shelved> {
        self.messages(&[kind_of(Shelf::Dead)], state).take_while(|one| one.shelf == Shelf::Dead)
    }

    pub(super) fn has(self, shelved: &Shelved, state: &State) -> bool {
        self.0.get(state, &shelved.key).is_some()
    }

    /// The message whose key is the value of another record.
    fn pointed_to(self, pointer: &[u8], state: &State) -> Option<Shelved> {
        let key: Bytes = self.get(pointer, state)?;
        self.0.get(state, &key).map(|value| Shelved::of(&key, &value).expect(UNREADABLE))
    }

    /// Removes the dead letter of an alarm, if it has one.
    pub(super) fn forget_failed_alarm(self, name: &str, state: &mut State) {
        if let Some(dead) = self.pointed_to(&failed_alarm_key(name), state) {
            self.remove(&dead, state);
        }
    }

    /// Whether a message takes its room from the budget for reminders. It does so until it ends.
    pub(super) fn is_reminder(self, shelved: &Shelved, state: &State) -> bool {
        self.get::<Bytes>(&reminder_key(shelved.message.id), state).is_some_and(|key| key == shelved.key)
    }

    pub(super) fn note_reminder(self, shelved: &Shelved, state: &mut State) {
        self.0.insert(state, &reminder_key(shelved.message.id), &Bytes::from(shelved.key.clone()).to_bytes());
        self.change_reminder_bytes(&shelved.lane, state, |bytes| bytes + shelved.bytes());
    }

    /// Makes reminders of the delayed messages from earlier versions of the service, once.
    pub(super) fn adopt_reminders(self, state: &mut State) {
        if self.0.get(state, &[HAS_REMINDERS]).is_none() {
            let before = state.clone();
            self.messages(&[kind_of(Shelf::Delayed)], &before)
                .for_each(|one| self.note_reminder(&one, state));
            self.0.insert(state, &[HAS_REMINDERS], &true.to_bytes());
        }
    }

    /// The reminder with an id, while it is delayed.
    pub(super) fn delayed(self, id: [u8; 16], state: &State) -> Option<Shelved> {
        self.pointed_to(&reminder_key(id), state).filter(|reminder| reminder.shelf == Shelf::Delayed)
    }

    pub(super) fn reminder_bytes(self, state: &State) -> Vec<(String, u64)> {
        self.all(REMINDER_BYTES, state)
    }

    fn change_reminder_bytes(self, name: &str, state: &mut State, change: impl FnOnce(u64) -> u64) {
        let key = key(REMINDER_BYTES, name, &[]);
        match change(self.get(&key, state).unwrap_or(0)) {
            0 => _ = self.0.remove(state, &key),
            bytes => self.0.insert(state, &key, &bytes.to_bytes()),
        }
    }

    /// The requests whose messages have forked last, the latest first.
    pub(super) fn families(self, state: &State) -> Vec<Family> {
        self.get(&[FAMILIES], state).unwrap_or_default()
    }

    pub(super) fn set_families(self, families: &Vec<Family>, state: &mut State) {
        self.0.insert(state, &[FAMILIES], &families.to_bytes());
    }

    /// The messages from a key on, shelf after shelf.
    pub(super) fn messages<'a>(
        self,
        from: &[u8],
        state: &'a State,
    ) -> impl Iterator<Item = Shelved> + use<'a> {
        let is_shelved = |key: &[u8]| SHELVES.iter().any(|(kind, _)| key.first() == Some(kind));
        let records = self.0.range(state, from..).take_while(move |record| is_shelved(record.key()));
        records.map(|record| Shelved::of(record.key(), &record.value()).expect(UNREADABLE))
    }

    /// The waiting messages of a lane after a place.
    pub(super) fn waiting<'a>(
        self,
        name: &'a str,
        after: Place,
        state: &'a State,
    ) -> impl Iterator<Item = Shelved> + use<'a> {
        let from = key(kind_of(Shelf::Waiting), name, &(after, 0u8));
        self.messages(&from, state).take_while(move |one| one.shelf == Shelf::Waiting && one.lane == name)
    }

    pub(super) fn waiting_at(self, name: &str, place: Place, state: &State) -> Option<Shelved> {
        let key = key(kind_of(Shelf::Waiting), name, &place);
        self.0.get(state, &key).map(|value| Shelved::of(&key, &value).expect(UNREADABLE))
    }

    pub(super) fn earliest_delayed(self, state: &State) -> Option<Shelved> {
        self.messages(&[kind_of(Shelf::Delayed)], state).next()
    }

    pub(super) fn mark(self, way: Way, (partner, epoch): (&str, u64), state: &State) -> Mark {
        self.get(&key(way as u8, partner, &epoch), state).unwrap_or_default()
    }

    pub(super) fn marks(self, way: Way, state: &State) -> Vec<((String, u64), Mark)> {
        self.all(way as u8, state)
    }

    pub(super) fn set_mark(self, way: Way, (partner, epoch): (&str, u64), mark: &Mark, state: &mut State) {
        self.0.insert(state, &key(way as u8, partner, &epoch), &mark.to_bytes());
    }

    /// Notes that the messages from or to a partner have once reached a place, perhaps in a state that was replaced.
    pub(super) fn note_reached(
        self,
        way: Way,
        partner: &str,
        Place { epoch, number }: Place,
        state: &mut State,
    ) {
        let mark = self.mark(way, (partner, epoch), state);
        if number > mark.highest() {
            self.set_mark(way, (partner, epoch), &Mark { undone: number, ..mark }, state);
        }
    }

    /// The messages that this state lacks because of restores, by partner.
    pub(super) fn lost(self, state: &State) -> Vec<(String, Lost)> {
        let mut all = BTreeMap::<String, Lost>::new();
        for ((partner, _), mark) in self.marks(Way::In, state) {
            all.entry(partner).or_default().received += mark.lost();
        }
        for ((partner, _), mark) in self.marks(Way::Out, state) {
            all.entry(partner).or_default().sent += mark.lost();
        }
        all.into_iter().filter(|(_, lost)| *lost != Lost::default()).collect()
    }

    /// The replies that a sender may still ask for, by the numbers of their messages.
    pub(super) fn replies(self, (sender, epoch): (&str, u64), state: &State) -> Vec<(u64, Response)> {
        self.get(&key(REPLIES, sender, &epoch), state).unwrap_or_default()
    }

    pub(super) fn set_replies(
        self,
        (sender, epoch): (&str, u64),
        replies: &Vec<(u64, Response)>,
        state: &mut State,
    ) {
        self.0.insert(state, &key(REPLIES, sender, &epoch), &replies.to_bytes());
    }

    /// The birth of a state that has lost its marks; that of any other one is its id.
    pub(super) fn birth(self, state: &State) -> Option<[u8; 16]> {
        self.get(&[BIRTH], state)
    }

    pub(super) fn set_birth(self, birth: [u8; 16], state: &mut State) {
        self.0.insert(state, &[BIRTH], &birth);
    }

    /// The time of the last restore. The state that it has replaced may have sent all messages that were due by then.
    pub(super) fn restored_ms(self, state: &State) -> u64 {
        self.get(&[RESTORED], state).unwrap_or(0)
    }

    pub(super) fn set_restored_ms(self, time_ms: u64, state: &mut State) {
        self.0.insert(state, &[RESTORED], &time_ms.to_bytes());
    }
}
