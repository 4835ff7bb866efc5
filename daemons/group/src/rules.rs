//! The service that a group's replicas execute. The members that relay operations to it are not trusted.
//!
//! The rules, as events:
//!
//! * *upon a call that is invalid, too early or too old*: say so, and change nothing.
//! * *upon a call that is remembered*: repeat its verdict. That holds for refusals, too. Otherwise, a member could keep a
//!   refused transfer, and relay it again when the account has money.
//! * *upon a call whose key the charter does not admit*: say so, and change nothing.
//! * *upon a read*: answer it, and only charge its relay.
//! * *upon any other call*: execute it, log it, and remember its verdict until ten minutes after it expires.
//! * *upon the (2f + 1)th equal vote*: make the change, and void all votes.
//! * *upon a party's vote for another key of its own*: take that key, and void no other party's vote.
//! * *upon a member's report*: note how much of the log it has archived. What 2f + 1 have archived leaves the state.
//! * *upon a ring*: ring and log the alarms that are due by the agreed time.
//!
//! Anything that changes a verdict, an entry or a page needs a new version in [`ENGINES`], and the old code has to stay for
//! audits.
//!
//! Reads are ordered, too, because only ordered operations have receipts, and a client has no other reason to trust a
//! member's response.

mod books;
mod charter;
mod outcomes;
mod votes;

pub(crate) use books::{Books, entries, seats};
pub(crate) use charter::charter;
pub(crate) use outcomes::{QUOTA_BYTES, cost};

use crate::{
    Call, Entry, Error, Event, Failure, GroupFile, NotExecuted, Outcome, Status, Verdict,
    call::{STATUS, WINDOW_S, WITH_CHARTER},
    founding::import,
    text::sha256,
    vote::RULES_OF_CHARTER,
};
use bytes::Bytes;
use outcomes::Account;
use quorate_formats::{encoded, encoding::Encoded, hex, state::read_lines};
use quorate_pbft::{Configuration, Context, Service, State};
use quorate_pods::state::{Bare, Invocation};
use quorate_wasm::Rule;
use std::{io, ops::RangeInclusive, path::Path};

/// For each version of the rules, how the modules that are voted in under it count their fuel. A module keeps its rule.
const ENGINES: [Rule; 2] = [Rule::Second; 2];

/// With so many bytes of the log in the state, only votes are executed, until the members have archived them.
const LOG_BYTES_MAX: u64 = 256 << 20;
/// The most alarms in one operation.
const ALARMS_MAX: usize = 64;

encoded! {
    /// The operations besides calls. A call is its JWS, which begins with a letter.
    pub(crate) enum Duty {
        /// The member has the state and the log, and has archived so many entries.
        Report(archived: u64) = 0,
        /// An alarm seems due, or the member wants to see the state.
        Ring = 1,
    }
}

/// The replicated service of a group.
pub struct Rules {
    pub(crate) file: GroupFile,
    pub(crate) engine: Bare,
}

/// The agreed time and version of an operation.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) time: u64,
    pub(crate) version: u32,
}

impl Moment {
    const FOUNDING: Self = Self { time: 0, version: 0 };

    fn ms(self) -> u64 {
        self.time / 1_000_000
    }
}

pub(crate) fn status(state: &State) -> Status {
    books::status(charter(state), state)
}

impl Rules {
    /// The rules of this group.
    #[must_use]
    pub fn new(file: GroupFile) -> Self {
        Self { engine: Bare::new(hex::encode(file.fingerprint())), file }
    }

    /// The state that the group begins with, from the files that the group file names.
    ///
    /// # Errors
    /// When a file can't be read, or is another one.
    pub fn first_state(&self, module: &Path, exported: Option<&Path>) -> Result<State, Error> {
        let other = |path: &Path, sha256: &[u8; 32]| {
            Error::Invalid(format!(
                "{} is not what the group began with, whose SHA-256 is {}",
                path.display(),
                hex::encode(sha256)
            ))
        };
        let (mut state, content) = (State::default(), &self.file.content);
        if let Some(missing) =
            [module].into_iter().chain(exported).find(|path| matches!(path.try_exists(), Ok(false)))
        {
            return Err(Error::Invalid(format!(
                "{} is missing; for its first start, a founder needs what the group begins with",
                missing.display()
            )));
        }
        if !self.begin(std::fs::read(module).map_err(Error::at(module))?.into(), &mut state) {
            return Err(other(module, &content.module.sha256));
        }
        if let Some((path, expected)) = exported.zip(content.state.as_ref()) {
            let mut fits = true;
            if import(path, |lines| fits &= Self::import(lines, &mut state))? != expected.sha256 {
                return Err(other(path, &expected.sha256));
            }
            if !fits {
                return Err(Error::Invalid(format!("{} is larger than a state can be", path.display())));
            }
        }
        Ok(state)
    }

    /// Begins an empty state; returns whether this is the module in the group file.
    pub(crate) fn begin(&self, module: Bytes, state: &mut State) -> bool {
        let GroupFile { content, seats, rule, .. } = &self.file;
        let how = (*rule, content.limits.of_function());
        if sha256(&module) != content.module.sha256
            || self.engine.install(0, module.clone(), how, false, state).is_err()
        {
            return false;
        }
        books::seat(seats, state);
        let mut books = Books::new(*self.file.fingerprint());
        books.log(Moment::FOUNDING, Event::Begin(module), Outcome::Output(Bytes::new()), state);
        true
    }

    /// Adds lines of an exported state; returns whether they are valid and have room.
    pub(crate) fn import(lines: Bytes, state: &mut State) -> bool {
        let full = || io::ErrorKind::StorageFull.into();
        let added = read_lines(&lines[..], |line| Bare::import(line, state).then_some(()).ok_or_else(full));
        Books::of(state).log(Moment::FOUNDING, Event::Import(lines), Outcome::Output(Bytes::new()), state);
        added.is_ok()
    }

    /// The encoded verdict on a call. An audit has no relay, and so no quota.
    pub(crate) fn call(
        &self,
        now: Moment,
        relay: Option<u32>,
        call: Option<Call>,
        state: &mut State,
    ) -> Bytes {
        let mut books = Books::of(state);
        let verdict = |head, outcome, state: &State| {
            Verdict { time_ms: now.ms(), module: books::module(state), head, outcome }.to_bytes()
        };
        let not = |why| verdict(books.head, Outcome::NotExecuted(why), state);
        let Some(call) = call else { return not(NotExecuted::Invalid) };
        let (now_s, is_vote) = (now.ms() / 1000, call.request.is_vote());
        if call.expires > now_s + WINDOW_S {
            return not(NotExecuted::TooEarly);
        }
        if call.expires + WINDOW_S < now_s {
            return not(NotExecuted::Forgotten);
        }
        if let Some(verdict) = outcomes::recall(&call, state) {
            return verdict;
        }
        if call.expires < now_s {
            return not(NotExecuted::Expired);
        }
        if !is_vote && !charter::admits(&call, state) {
            return not(NotExecuted::NoCaller);
        }
        if call.request.is_read {
            let is_charged = now.version >= RULES_OF_CHARTER && !call.request.is_status();
            let account = relay.filter(|_| is_charged).map(Account::Relay);
            if account.is_some_and(|account| account.is_full(state)) {
                return not(NotExecuted::Busy);
            }
            let verdict = verdict(books.head, self.invoke(now, &call, state).into(), state);
            if let Some(account) = account {
                outcomes::charge_read(account, cost(&call, &verdict), now_s, state);
            }
            return verdict;
        }
        let voter =
            is_vote.then(|| books::seats(state)).and_then(|seats| Some((seats.of_voter(&call.key)?, seats)));
        let account = match &voter {
            Some((index, seats)) => Account::Voter(seats.all[*index].relay),
            None if is_vote => return not(NotExecuted::NoVoter),
            None => Account::Relay(relay.unwrap_or_default()),
        };
        if relay.is_some() && (account.is_full(state) || (!is_vote && books.log_bytes > LOG_BYTES_MAX)) {
            return not(NotExecuted::Busy);
        }
        let outcome = Outcome::from(match voter {
            Some((index, seats)) => self.vote(now, &call, (index, seats), state),
            None => self.invoke(now, &call, state),
        });
        books.log(now, Event::Call(call.signed.clone()), outcome.clone(), state);
        let verdict = verdict(books.head, outcome, state);
        outcomes::keep(&call, account, &verdict, state);
        verdict
    }

    /// Whether a call is worth ordering. A caller who is no longer admitted may still ask for the verdict on an earlier one.
    pub(crate) fn would_answer(call: &Call, state: &State) -> bool {
        charter::admits(call, state) || outcomes::recall(call, state).is_some()
    }

    fn invoke(&self, now: Moment, call: &Call, state: &mut State) -> Result<Bytes, Failure> {
        let request = &call.request;
        if request.module.is_some_and(|module| module != books::module(state)) {
            return Err(Failure::new("other-module", ""));
        }
        if request.function == STATUS && request.is_read {
            let (status, is_whole) =
                (status(state), now.version >= RULES_OF_CHARTER && request.input == WITH_CHARTER);
            return Ok(if is_whole { status } else { status.in_first_form() }.to_bytes());
        }
        let invocation = Invocation {
            id: *call.id.first_chunk().expect("a digest is longer"),
            caller: call.key.thumbprint(),
            function: &request.function,
            input: &request.input,
            is_read: request.is_read,
        };
        let (outcome, log) = self.engine.call(now.time, invocation, state);
        if !log.is_empty() {
            tracing::debug!(function = ?request.function, log = ?String::from_utf8_lossy(&log), "a call has written to its log");
        }
        outcome
    }

    /// Rings at most so many alarms.
    pub(crate) fn ring(&self, now: Moment, most: usize, state: &mut State) {
        let mut books = Books::of(state);
        let round = books.head.length;
        for _ in 0..most {
            let Some((name, failure)) = self.engine.ring(now.time, round, state) else { break };
            books.log(
                now,
                Event::Alarm(name),
                failure.map_or(Outcome::Output(Bytes::new()), Outcome::Failure),
                state,
            );
        }
    }

    fn report(now: Moment, relay: u32, archived: u64, state: &mut State) {
        let mut seats = books::seats(state);
        let Some(seat) = seats.all.iter_mut().find(|seat| seat.relay == relay) else { return };
        (seat.has_arrived, seat.archived, seat.heard_ms) = (true, archived, now.ms());
        books::write_seats(&seats, state);
        // At least f + 1 correct members have the entries up to there.
        let mut archived: Vec<_> = seats.counted().iter().map(|seat| seat.archived).collect();
        archived.sort_unstable_by(|one, other| other.cmp(one));
        Self::tidy(now, archived[seats.quorum() - 1], state);
        if seats.all[seats.counted().len()..].iter().all(|seat| seat.has_arrived) {
            Self::grow(now, state);
        }
    }

    /// Removes the entries below an index, and the verdicts that nobody can ask for any more.
    pub(crate) fn tidy(now: Moment, archived: u64, state: &mut State) {
        Books::of(state).trim(archived, state);
        outcomes::forget(now.ms() / 1000, state);
    }

    /// Lets the members on new seats count, if there are some.
    pub(crate) fn grow(now: Moment, state: &mut State) {
        let mut seats = books::seats(state);
        if seats.counted().len() < seats.all.len() {
            seats.count_all();
            books::write_seats(&seats, state);
            Books::of(state).log(now, Event::Growth, Outcome::Output(Bytes::new()), state);
        }
    }

    /// Executes an operation. `verify` reads a call and checks its signature.
    pub(crate) fn operate(
        &self,
        context: &Context,
        operation: &[u8],
        verify: impl FnOnce(Bytes) -> Option<Call>,
        state: &mut State,
    ) -> Bytes {
        let (now, operation) =
            (Moment { time: context.time, version: context.version }, Bytes::copy_from_slice(operation));
        match Duty::from_bytes(operation.clone()) {
            Some(Duty::Report(archived)) => Self::report(now, context.client.0, archived, state),
            Some(Duty::Ring) => self.ring(now, ALARMS_MAX, state),
            None => return self.call(now, Some(context.client.0), verify(operation), state),
        }
        Bytes::new()
    }

    /// The entries that are still in a state, from an index on.
    pub fn entries(state: &State, from: u64) -> impl Iterator<Item = Entry> {
        books::entries(state, from).filter_map(Entry::from_bytes)
    }
}

impl Service for Rules {
    fn versions(&self) -> RangeInclusive<u32> {
        0..=u32::try_from(ENGINES.len() - 1).expect("there are few versions")
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.operate(context, operation, |signed| Call::verify(signed, self.file.fingerprint()).ok(), state)
    }

    fn permits(&self, _: &Context, current: &Configuration, next: &Configuration, state: &State) -> bool {
        books::seats(state).permit(current, next)
    }
}
