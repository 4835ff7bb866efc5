//! An operator's change of one entry.
//!
//! It travels as a call of a function that the replicas execute themselves, so it is ordered, deduplicated and proven like
//! any other. No module can export these functions, because their names begin with `_`.

const INSERT: &str = "_insert";
const REPLACE: &str = "_replace";
const DELETE: &str = "_delete";

/// A change of an entry, on the condition that it has the expected value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edit<'a> {
    /// The entry's key.
    pub key: &'a [u8],
    /// The value that it must have; `None` if it must not exist.
    pub old: Option<&'a [u8]>,
    /// Its new value; `None` deletes it.
    pub value: Option<&'a [u8]>,
}

impl<'a> Edit<'a> {
    /// Whether this is the function of an edit.
    #[must_use]
    pub fn is_export(export: &str) -> bool {
        [INSERT, REPLACE, DELETE].contains(&export)
    }

    /// The function that makes this edit; `None` if it would delete an entry that must not exist.
    #[must_use]
    pub const fn export(&self) -> Option<&'static str> {
        match (self.old, self.value) {
            (None, Some(_)) => Some(INSERT),
            (Some(_), Some(_)) => Some(REPLACE),
            (Some(_), None) => Some(DELETE),
            (None, None) => None,
        }
    }

    /// The operands of that function, with their names.
    pub fn operands(&self) -> impl Iterator<Item = (&'static str, &'a [u8])> {
        let all = [("key", Some(self.key)), ("old", self.old), ("value", self.value)];
        all.into_iter().filter_map(|(name, operand)| Some((name, operand?)))
    }

    /// The edit that a call stands for.
    #[must_use]
    pub fn of_call(export: &str, operands: &[&'a [u8]]) -> Option<Self> {
        match (export, operands) {
            (INSERT, [key, value]) => Some(Self { key, old: None, value: Some(value) }),
            (REPLACE, [key, old, value]) => Some(Self { key, old: Some(old), value: Some(value) }),
            (DELETE, [key, old]) => Some(Self { key, old: Some(old), value: None }),
            _ => None,
        }
    }
}
