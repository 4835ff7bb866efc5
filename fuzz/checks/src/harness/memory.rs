//! The most memory that each decoder may use.
//!
//! The peak is that of the heap while the decoder runs, with its result and without its input. A list that grows counts with its
//! former and its new memory. The tests of the corpora keep each bound within twice what valid seeds need.

use std::{cell::RefCell, collections::BTreeMap, hint::black_box};

/// A constant plus a multiple of the input's length, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bound {
    name: &'static str,
    constant: u64,
    multiple: u64,
    /// What a refusal may need besides, for each byte.
    refused: u64,
}

/// What a refusal may need besides, for its error.
const ERROR_BYTES: u64 = 512;

/// In a shorter input, the constant could pass for a multiple.
const LONG_BYTES: u64 = 80;

macro_rules! bounds {
    ($($name:ident: $constant:literal + $multiple:literal * length $(, refused + $refused:literal * length)?;)*) => {
        $(pub(crate) const $name: Bound = Bound { name: stringify!($name), constant: $constant, multiple: $multiple, refused: 0 $(+ $refused)? };)*
    };
}

bounds! {
    MESSAGE: 48 + 260 * length;
    RECORD: 48 + 180 * length;
    BATCH: 800 + 90 * length;
    NEW_KEY: 48 + 0 * length;
    ADDED_FIELDS: 96 + 44 * length;
    SUMMARY: 64 + 18 * length;
    CLIENT_TABLE: 0 + 400 * length;
    FRAMES: 8000 + 260 * length;
    SEGMENT: 200 + 170 * length;
    PAGE_FILES: 20000 + 290 * length;
    BACKUP: 20000 + 170 * length;
    RECEIPT: 0 + 30 * length;
    EVIDENCE: 200 + 55 * length;
    CONFIGURATION: 500 + 18 * length;
    ORDER: 2600 + 18 * length;
    CHAIN: 200 + 18 * length;
    QUESTION: 0 + 0 * length;
    ANSWER: 80 + 1 * length;
    LOG: 400 + 10 * length;
    // The crate `toml` builds a table for each dot of a key before anything can refuse that key.
    GROUP_FILE: 30000 + 300 * length, refused + 1200 * length;
    PRIVATE_KEY: 16000 + 6 * length;
    BACKUP_FILE: 40000 + 80 * length;
    MACHINE_REPLY: 64 + 44 * length;
    MACHINE_PAGES: 8000 + 34 * length;
    EXPRESSION: 350 + 120 * length;
    VALUE: 96 + 5 * length;
    SNAPSHOT: 1100 + 5 * length;
    RECORDING: 254_000_000 + 120 * length;
    POLICY_STATE: 64 + 20 * length;
}

thread_local! {
    /// While somebody asks: the length and the peak of each valid input.
    static NEEDS: RefCell<Option<BTreeMap<Bound, Vec<(u64, u64)>>>> = const { RefCell::new(None) };
}

impl Bound {
    /// Runs a decoder on an input of this length.
    pub(crate) fn check<T>(self, length: usize, decode: impl FnOnce() -> Option<T>) -> Option<T> {
        let (mut decoded, length) = (None, length as u64);
        let peak = allocation_counter::measure(|| decoded = black_box(decode())).bytes_max;
        let error = if decoded.is_some() { 0 } else { ERROR_BYTES + self.refused * length };
        assert!(
            peak <= self.constant + self.multiple * length + error,
            "{length} bytes need {peak} of memory, above {self:?}"
        );
        NEEDS.with_borrow_mut(|needs| {
            let Some(needs) = needs else { return };
            needs.entry(self).or_default().extend(decoded.as_ref().map(|_| (length, peak)));
        });
        decoded
    }

    /// The same for a decoder whose result encodes the value again. That encoding has to survive another round.
    pub(crate) fn check_round_trip<E: Fn() -> Vec<u8>>(
        self,
        bytes: &[u8],
        decode: impl Fn(&[u8]) -> Option<E>,
    ) {
        let Some(encoded) = self.check(bytes.len(), || decode(bytes)).map(|encode| encode()) else { return };
        assert_eq!(decode(&encoded).map(|encode| encode()), Some(encoded), "{}", self.name);
    }

    /// Whether a valid input needs half of each term: the constant beyond what its length explains, or as the shortest input.
    fn is_tight(self, needs: &[(u64, u64)]) -> bool {
        let Self { constant, multiple, .. } = self;
        let shortest = needs.iter().map(|(length, _)| *length).min();
        let explained = |length| if Some(length) == shortest { 0 } else { multiple * length };
        needs.iter().any(|&(length, peak)| 2 * peak >= constant + explained(length))
            && (multiple == 0
                || needs.iter().any(|&(length, peak)| length >= LONG_BYTES && 2 * peak >= multiple * length))
    }
}

/// Runs some inputs, and returns the bounds that are more than twice what the valid ones need.
pub fn loose_bounds(run: impl FnOnce()) -> Vec<&'static str> {
    NEEDS.set(Some(BTreeMap::new()));
    run();
    let needs = NEEDS.take().into_iter().flatten();
    needs.filter(|(bound, needs)| !bound.is_tight(needs)).map(|(bound, _)| bound.name).collect()
}
