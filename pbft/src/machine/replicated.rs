//! A machine as a service. The pages are the authority, and the struct is a cache of them under their [`Head`]. A restart, a
//! state transfer and a panic are all a miss, which rebuilds it.

use std::{
    fmt,
    ops::RangeInclusive,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use bytes::Bytes;

use super::{
    Machine, MachineError, Refused,
    codec::{COMMAND, QUERY, REPLY, decode, decode_request, encode, result_and_remark},
    pages::{self, Head},
    shape,
};
use crate::service::{Context, NotReadOnly, Service, State};

/// The default of `Limits::reply_bytes_max`. The replica would undo a longer result, and each retry would cost a rebuilding.
pub(crate) const RESULT_BYTES_MAX: usize = 4 << 20;
/// A snapshot up to this size is encoded twice, which finds a hidden `HashMap`. Every state is that small in its first tests.
const CHECKED_BYTES_MAX: usize = 16 << 10;

/// The [`Service`] of a [`Machine`]. Each replica needs its own, and a clone shares nothing.
pub struct Replicated<M> {
    cache: RwLock<Option<(Head, M)>>,
    upgrade: Option<Upgrade<M>>,
}

/// The step from the former version of a machine ([`Machine::upgrade`]).
pub struct Upgrade<M>(Box<dyn Former<M>>);

impl<M: Machine> Upgrade<M> {
    /// `convert` has to be deterministic. If it panics, the group [keeps the former version](super#upgrades).
    #[must_use]
    pub fn new<F: Machine>(convert: fn(F) -> M) -> Self {
        const {
            assert!(
                F::VERSION + 1 == M::VERSION,
                "`VERSION` has to be one more than that of the former machine"
            )
        };
        Self(Box::new((Replicated::<F>::unchecked(), convert)))
    }
}

/// The former version, without its type.
trait Former<M>: Send + Sync {
    fn service(&self) -> &dyn Service;
    #[cfg(feature = "node")]
    fn warm(&self, state: &State) -> Result<(), MachineError>;
    fn take(&self, version: u32, state: &State) -> Result<M, MachineError>;
    fn shapes(&self) -> Result<Vec<(u32, String)>, MachineError>;
}

impl<F: Machine, M> Former<M> for (Replicated<F>, fn(F) -> M) {
    #[cfg(feature = "node")]
    fn warm(&self, state: &State) -> Result<(), MachineError> {
        self.0.warm(state)
    }

    fn service(&self) -> &dyn Service {
        &self.0
    }

    fn take(&self, version: u32, state: &State) -> Result<M, MachineError> {
        self.0.take(version, state).map(self.1)
    }

    fn shapes(&self) -> Result<Vec<(u32, String)>, MachineError> {
        self.0.shapes()
    }
}

fn rebuild<M: Machine>(head: &Head, state: &State) -> Result<M, MachineError> {
    let mut machine = match &head.snapshot(state)?[..] {
        [] => M::default(),
        snapshot => decode(snapshot)?,
    };
    for stored in head.commands(state, M::VERSION)? {
        let (context, command, reply) = stored?;
        let command = decode(&command)?;
        if caught(|| pages::short_digest(&result_of::<M>(&machine.apply(&context, command)))) != Ok(reply) {
            return Err(MachineError(format!(
                "a command of batch {} has another reply in this build; has the machine's behaviour changed without a new `VERSION`?",
                context.sequence
            )));
        }
    }
    Ok(machine)
}

/// Turns a mistake in the machine into a panic of the service.
pub(super) fn sound<T>(result: Result<T, MachineError>) -> T {
    result.unwrap_or_else(|error| panic!("{error}"))
}

fn caught<T>(call: impl FnOnce() -> T) -> Result<T, Refused> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| {
        let text =
            panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Refused::Panicked(text.unwrap_or_default().into())
    })
}

/// Encodes a struct, and replaces it by the decoded copy. So no snapshot is stored that can't be read, and a replica that has restarted has
/// the same struct as one that has not.
fn snapshot_of<M: Machine>(machine: &mut M) -> Vec<u8> {
    let snapshot = sound(encode(&[], machine));
    let copy = sound(decode(&snapshot));
    assert!(
        snapshot.len() > CHECKED_BYTES_MAX || sound(encode(&[], &copy)) == snapshot,
        "a deserialised copy of the state serialises in another way; does it have a HashMap or a HashSet?"
    );
    *machine = copy;
    snapshot
}

pub(super) fn result_of<M: Machine>(reply: &M::Reply) -> Bytes {
    let result = sound(encode(&[REPLY], reply));
    assert!(
        result.len() <= RESULT_BYTES_MAX,
        "the reply has {} bytes, more than {RESULT_BYTES_MAX}",
        result.len()
    );
    result.into()
}

fn answer<M: Machine>(machine: &M, query: &[u8]) -> Result<Bytes, Refused> {
    let query = decode_request(query).map_err(undecodable::<M>)?;
    caught(|| result_of::<M>(&machine.query(query)))
}

fn undecodable<M: Machine>(reason: String) -> Refused {
    Refused::Undecodable(format!("in version {}: {reason}", M::VERSION))
}

impl<M: Machine> Replicated<M> {
    /// Creates the service.
    ///
    /// # Errors
    /// When one of the machine's types has a `HashMap` or a `HashSet`.
    pub fn new() -> Result<Self, MachineError> {
        let service = Self::unchecked();
        service.shapes()?;
        Ok(service)
    }

    fn unchecked() -> Self {
        Self { cache: RwLock::new(None), upgrade: M::upgrade() }
    }

    /// The struct in some pages, such as those of a [`Backup`](crate::Backup). That of a former version is upgraded.
    ///
    /// # Errors
    /// When this build does not have their version, or behaves differently in it, or they belong to another machine.
    pub fn load(state: &State) -> Result<M, MachineError> {
        Self::unchecked().take(state.version.unwrap_or(0), state)
    }

    /// For each version, a line for each field and variant of its types.
    pub(crate) fn shapes(&self) -> Result<Vec<(u32, String)>, MachineError> {
        let mut shapes = self.upgrade.as_ref().map_or(Ok(Vec::new()), |upgrade| upgrade.0.shapes())?;
        shapes.push((M::VERSION, shape::of::<M>()?));
        Ok(shapes)
    }

    /// Rebuilds the struct of these pages, in their own version.
    #[cfg(feature = "node")]
    pub(crate) fn warm(&self, state: &State) -> Result<(), MachineError> {
        match &self.upgrade {
            Some(upgrade) if state.version < Some(M::VERSION) => upgrade.0.warm(state),
            _ => self.inspect(state, |_| ()),
        }
    }

    /// Looks at the struct of these pages, or at a later one.
    #[cfg(feature = "node")]
    pub(crate) fn inspect<T>(&self, state: &State, look: impl FnOnce(&M) -> T) -> Result<T, MachineError> {
        if state.version.unwrap_or(0) != M::VERSION {
            return Ok(look(&Self::load(state)?));
        }
        let head = Head::of(state);
        let mut cache = self.exclusive();
        match &*cache {
            Some((known, machine)) if *known == head || known.changes > head.changes => Ok(look(machine)),
            _ => Ok(look(&cache.insert((head, rebuild(&head, state)?)).1)),
        }
    }

    fn shared(&self) -> RwLockReadGuard<'_, Option<(Head, M)>> {
        self.cache.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The struct is taken out while it changes, so no panic leaves a wrong one.
    fn exclusive(&self) -> RwLockWriteGuard<'_, Option<(Head, M)>> {
        self.cache.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn take_from(cache: &mut Option<(Head, M)>, state: &State) -> Result<(Head, M), MachineError> {
        let head = Head::of(state);
        cache
            .take()
            .filter(|(known, _)| *known == head)
            .map_or_else(|| Ok((head, rebuild(&head, state)?)), Ok)
    }

    fn take(&self, version: u32, state: &State) -> Result<M, MachineError> {
        match &self.upgrade {
            _ if version == M::VERSION || state.bytes() == 0 => {
                Ok(Self::take_from(&mut self.exclusive(), state)?.1)
            }
            Some(upgrade) => upgrade.0.take(version, state),
            None => Err(MachineError(format!(
                "the state has version {version} of the machine, which this build lacks"
            ))),
        }
    }

    fn former(&self, version: u32) -> Option<&dyn Service> {
        self.upgrade.as_ref().filter(|_| version < M::VERSION).map(|upgrade| upgrade.0.service())
    }

    fn apply(&self, context: &Context, encoded: &[u8], state: &mut State) -> Result<Bytes, Refused> {
        let command = decode_request(encoded).map_err(undecodable::<M>)?;
        if pages::has_panicked(state, context, encoded) {
            return Err(Refused::Panicked(
                "this command did so less than a minute ago, and was not run again".into(),
            ));
        }
        let mut cache = self.exclusive();
        let (mut head, mut machine) = sound(Self::take_from(&mut cache, state));
        let applied = caught(|| result_of::<M>(&machine.apply(context, command)));
        let result = applied.inspect_err(|_| pages::note_panic(state, context, encoded))?;
        match head
            .is_snapshot_due()
            .then(|| caught(|| snapshot_of(&mut machine)).inspect_err(|_| head.postpone_snapshot()))
        {
            Some(Ok(snapshot)) => head.write_snapshot(state, &snapshot),
            _ => head.write_command(state, context, encoded, &result),
        }
        *cache = Some((head, machine));
        Ok(result)
    }
}

impl<M: Machine> Service for Replicated<M> {
    fn versions(&self) -> RangeInclusive<u32> {
        self.former(0).map_or(M::VERSION, |former| *former.versions().start())..=M::VERSION
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        if let Some(former) = self.former(to) {
            return former.migrate(from, to, state);
        }
        let mut machine = sound(self.take(from, state));
        let mut head = Head::of(state);
        head.write_snapshot(state, &snapshot_of(&mut machine));
        *self.exclusive() = Some((head, machine));
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.execute_with_remark(context, operation, state).0
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        if let Some(former) = self.former(context.version) {
            return former.execute_with_remark(context, operation, state);
        }
        result_and_remark(match operation {
            [COMMAND, command @ ..] => self.apply(context, command, state),
            [QUERY, query @ ..] => {
                let mut cache = self.exclusive();
                let current = sound(Self::take_from(&mut cache, state));
                answer(&cache.insert(current).1, query)
            }
            _ => Err(undecodable::<M>("it is neither a command nor a query".into())),
        })
    }

    fn read(&self, context: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        Ok(self.read_with_remark(context, operation, state)?.0)
    }

    /// Refuses a read of any other state than the cached one, because ordering it costs less than a rebuilding.
    fn read_with_remark(
        &self,
        context: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        if let Some(former) = self.former(context.version) {
            return former.read_with_remark(context, operation, state);
        }
        match (operation, &*self.shared()) {
            ([QUERY, query @ ..], Some((known, machine))) if *known == Head::of(state) => {
                Ok(result_and_remark(answer(machine, query)))
            }
            _ => Err(NotReadOnly),
        }
    }
}

impl<M: Machine> Clone for Replicated<M> {
    fn clone(&self) -> Self {
        Self::unchecked()
    }
}

impl<M> fmt::Debug for Replicated<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Replicated").finish_non_exhaustive()
    }
}

impl<M> fmt::Debug for Upgrade<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Upgrade").finish_non_exhaustive()
    }
}
