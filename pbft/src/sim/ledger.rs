//! The service that simulated clusters run: it counts how often each operation was executed.

use bytes::{BufMut, Bytes, BytesMut};

use crate::group::ClientId;
use crate::service::{Context, NotReadOnly, Service, State};

/// Executes operations of 8 bytes or more; the first 8 name the operation. The result is how often
/// this client's operation of that name was executed, this one included, then all operations so
/// far. An operation that ends in `panic` panics, after it wrote. One that ends in `all?` changes nothing
/// and gives the number of all operations so far; it need not be ordered. Nor need one that ends in `odd?`,
/// which gives 1 when that number is odd, and else 0: so a value can come back.
///
/// An operation that ends in `say` has its name as a remark, and a longer result. Every fourth name is
/// [quick](Service::is_quick).
///
/// Version 0 keeps the number of all operations in 8 bytes. Later versions add their own number to it. Each of
/// them refuses the state of another one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ledger;

impl Ledger {
    /// An operation of at least `size` bytes whose result has at least `result` bytes. A read ends in `all?`.
    #[must_use]
    pub fn sized(name: u64, size: u32, result: u32, is_read: bool) -> Bytes {
        let mut operation = [&name.to_be_bytes()[..], b"long", &result.to_be_bytes()].concat();
        operation.resize((size as usize).saturating_sub(4).max(operation.len()), b'.');
        operation.extend(if is_read { b"all?" } else { b"...." });
        operation.into()
    }

    /// How often an operation was executed.
    #[must_use]
    pub fn count(state: &State, client: ClientId, name: u64) -> u64 {
        number(state.page(page_of(client, name)), name)
    }
}

/// Page 0 contains the total number. Eight names share one of the other pages.
fn page_of(client: ClientId, name: u64) -> u64 {
    1 + u64::from(client.0) * 100_000 + name / 8 % 100_000
}

/// The result of an operation that changes nothing.
fn read(operation: &[u8], state: &State) -> Option<Bytes> {
    let all = number(state.page(0), 0);
    let number = match operation {
        [.., b'a', b'l', b'l', b'?'] => all,
        [.., b'o', b'd', b'd', b'?'] => all % 2,
        _ => return None,
    };
    Some(padded(operation, number.to_be_bytes()[..].into()))
}

/// Gives a result the size that its operation asks for.
fn padded(operation: &[u8], mut result: BytesMut) -> Bytes {
    if let Some(size) = operation.get(8..).and_then(|rest| rest.strip_prefix(b"long")?.first_chunk()) {
        result.resize(result.len().max(u32::from_be_bytes(*size) as usize), 0);
    }
    result.freeze()
}

fn number(page: &[u8], name: u64) -> u64 {
    let at = usize::try_from(name % 8).expect("below 8") * 8;
    page.get(at..at + 8).and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes)
}

/// Writes the number of all operations.
fn write_all(state: &mut State, all: u64, version: u32) {
    match version {
        0 => state.write(0, &all.to_be_bytes()),
        version => state.write(0, &[all.to_be_bytes(), u64::from(version).to_be_bytes()].concat()),
    }
}

impl Service for Ledger {
    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        assert_eq!(number(state.page(0), 1), from.into(), "the state has the version");
        write_all(state, number(state.page(0), 0), to);
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        if let Some(result) = read(operation, state) {
            return result;
        }
        let name = operation.get(..8).and_then(|name| name.try_into().ok()).map_or(0, u64::from_be_bytes);
        let index = page_of(context.client, name);
        let mut page = state.page(index).to_vec();
        page.resize(64, 0);
        let count = number(&page, name) + 1;
        let at = usize::try_from(name % 8).expect("below 8") * 8;
        page[at..at + 8].copy_from_slice(&count.to_be_bytes());
        state.write(index, &page);
        let all = number(state.page(0), 0) + 1;
        if all > 1 {
            assert_eq!(number(state.page(0), 1), context.version.into(), "the state has the version");
        }
        write_all(state, all, context.version);
        assert!(!operation.ends_with(b"panic"), "the operation asked for it");
        let mut result = BytesMut::with_capacity(16);
        result.put_u64(count);
        result.put_u64(all);
        if operation.ends_with(b"say") {
            result.put_bytes(0, 32); // so long that most replicas send only its digest
        }
        padded(operation, result)
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        let remark = operation.get(..8).filter(|_| operation.ends_with(b"say"));
        (self.execute(context, operation, state), Bytes::copy_from_slice(remark.unwrap_or_default()))
    }

    fn is_quick(&self, operation: &[u8]) -> bool {
        operation.get(7).is_some_and(|last| last % 4 == 0)
    }

    fn read(&self, _: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        read(operation, state).ok_or(NotReadOnly)
    }
}
