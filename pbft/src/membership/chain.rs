//! The configurations of a group with their proofs.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{InvalidSuccession, Succession};
use crate::crypto::PublicKey;
use crate::group::Configuration;

/// The configurations of a group, from a trusted one to the latest known one.
///
/// A chain is always valid: each configuration is proven by the one before. It has one step of a few
/// kilobytes for each order. It usually begins with the genesis, but need not grow for ever ([`Chain::since`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// In an abridged chain, the genesis and its successor.
    head: Option<Box<Chain>>,
    /// At least one.
    configurations: Vec<Configuration>,
    successions: Vec<Succession>,
}

/// The first byte of an abridged chain. The length of its head, the head and the rest follow.
const ABRIDGED: u8 = 3;

/// The first byte of a chain that begins with this configuration. Earlier versions read only chains from the genesis.
fn chain_format(first: &Configuration) -> u8 {
    if first.number == 0 { 1 } else { 2 }
}

impl Chain {
    /// Creates a chain with only the genesis.
    ///
    /// # Panics
    /// When `genesis` is invalid or not a genesis.
    #[must_use]
    pub fn new(genesis: Configuration) -> Self {
        assert_eq!(genesis.number, 0, "a chain begins with the genesis");
        Self::trusting(genesis)
    }

    /// Creates a chain that begins with any configuration. Nothing proves that one, so take it from a chain that you
    /// have verified, or from somebody whom you trust.
    ///
    /// # Panics
    /// When `first` is invalid.
    #[must_use]
    pub fn trusting(first: Configuration) -> Self {
        first.validate_ranges().expect("the caller validates its configuration");
        Self { head: None, configurations: vec![first], successions: Vec::new() }
    }

    /// The part of the chain that begins with this configuration; `None` if the chain does not have it.
    ///
    /// A replica can tell only those clients and peers the way that are in a configuration of its own chain. So begin
    /// the chain of a newcomer with the oldest configuration that one of them may still be in.
    #[must_use]
    pub fn since(&self, number: u64) -> Option<Self> {
        let first = self.place(number)?;
        let (configurations, successions) = (&self.configurations[first..], &self.successions[first..]);
        Some(Self { head: None, configurations: configurations.to_vec(), successions: successions.to_vec() })
    }

    /// As [`Chain::since`], for a verifier who knows only the first replicas' keys and trusts the operator. The chain
    /// keeps its first succession, in which these replicas have signed the operator's key. The operator's signature on
    /// the order after configuration `number` stands in for the steps in between.
    ///
    /// Returns `None` unless the chain has that order, something is left out, and the operator has a key.
    #[must_use]
    pub fn abridged(&self, number: u64) -> Option<Self> {
        let whole = self.head.as_deref().unwrap_or(self);
        let configurations = whole.configurations.get(..2)?.to_vec();
        let head = Self { head: None, configurations, successions: whole.successions[..1].to_vec() };
        self.since(number)?.with_head(head)
    }

    /// Puts a head before the chain, if the operator links the two.
    fn with_head(self, head: Self) -> Option<Self> {
        let (before, after) = (head.latest(), self.genesis());
        let has_key = before.operator.as_ref().is_some_and(|key| *key != PublicKey::NOBODY);
        let is_same = (before.group, &before.operator) == (after.group, &after.operator);
        let is_signed = head.last().is_some() && self.last().is_some();
        (has_key && is_same && is_signed && before.number < after.number)
            .then(|| Self { head: Some(head.into()), ..self })
    }

    fn place(&self, number: u64) -> Option<usize> {
        let place = usize::try_from(number.checked_sub(self.configurations[0].number)?).ok()?;
        (place < self.configurations.len()).then_some(place)
    }

    /// Creates a chain from a genesis and its successions in order.
    ///
    /// # Errors
    /// When a succession is invalid.
    ///
    /// # Panics
    /// As [`Chain::new`].
    pub fn of(
        genesis: Configuration,
        successions: impl IntoIterator<Item = Succession>,
    ) -> Result<Self, InvalidSuccession> {
        let mut chain = Self::new(genesis);
        for succession in successions {
            chain.extend(succession)?;
        }
        Ok(chain)
    }

    /// Verifies and adds the next succession.
    ///
    /// # Errors
    /// When the succession is invalid.
    pub fn extend(&mut self, succession: Succession) -> Result<&Configuration, InvalidSuccession> {
        let next = succession.verify(self.latest())?;
        Ok(self.push(next, succession))
    }

    /// As [`Chain::extend`], with the latest configuration's signatures in a form that `keys` can check.
    pub(crate) fn extend_by(
        &mut self,
        succession: Succession,
        keys: &impl crate::message::Signatures,
    ) -> Result<&Configuration, InvalidSuccession> {
        let next = succession.verify_by(self.latest(), keys)?;
        Ok(self.push(next, succession))
    }

    fn push(&mut self, next: Configuration, succession: Succession) -> &Configuration {
        self.configurations.push(next);
        self.successions.push(succession);
        self.latest()
    }

    /// The first configuration, which is the genesis unless the chain begins later.
    #[must_use]
    pub fn genesis(&self) -> &Configuration {
        &self.head.as_deref().unwrap_or(self).configurations[0]
    }

    /// The latest known configuration.
    #[must_use]
    pub fn latest(&self) -> &Configuration {
        self.configurations.last().expect("a chain has the genesis at least")
    }

    /// The configuration with this number, if it is known. Use it to verify receipts of this configuration.
    #[must_use]
    pub fn get(&self, number: u64) -> Option<&Configuration> {
        self.place(number)
            .map(|place| &self.configurations[place])
            .or_else(|| self.head.as_ref()?.get(number))
    }

    /// The proof of the latest configuration; `None` if it is the first one.
    #[must_use]
    pub fn last(&self) -> Option<&Succession> {
        self.successions.last()
    }

    /// All proofs in order; in an abridged chain, those after the gap.
    #[must_use]
    pub fn successions(&self) -> &[Succession] {
        &self.successions
    }

    /// The stable encoding.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::new();
        if let Some(head) = self.head.as_deref().map(Self::to_bytes) {
            out.put_u8(ABRIDGED);
            out.put_u32(u32::try_from(head.len()).expect("a configuration is far below 4 GiB"));
            out.put_slice(&head);
        }
        out.put_u8(chain_format(&self.configurations[0]));
        let genesis = self.configurations[0].to_bytes();
        let parts = self.successions.iter().map(Succession::to_bytes);
        for part in std::iter::once(genesis).chain(parts) {
            out.put_u32(u32::try_from(part.len()).expect("a configuration is far below 4 GiB"));
            out.put_slice(&part);
        }
        out.into()
    }

    /// As [`Chain::from_bytes`], but also accepts an [abridged](Chain::abridged) chain, whose later members the operator
    /// alone could have invented.
    ///
    /// # Errors
    /// As [`Chain::from_bytes`].
    pub fn from_abridged_bytes(bytes: &[u8]) -> Result<Self, InvalidSuccession> {
        let Some((&ABRIDGED, mut rest)) = bytes.split_first() else { return Self::from_bytes(bytes) };
        let malformed = || InvalidSuccession::Malformed { field: "head" };
        let length = rest.try_get_u32().map_err(|_| malformed())?;
        let (head, rest) = rest.split_at_checked(length as usize).ok_or_else(malformed)?;
        Self::from_bytes(rest)?.with_head(Self::from_bytes(head)?).ok_or_else(malformed)
    }

    /// Reads and verifies the output of [`Chain::to_bytes`]. The bytes can begin with any configuration, so
    /// compare [`Chain::genesis`] with the one that you trust.
    ///
    /// # Errors
    /// When the bytes are malformed, or a succession is invalid.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self, InvalidSuccession> {
        let malformed = |field| InvalidSuccession::Malformed { field };
        let format = bytes.try_get_u8().ok().filter(|format| (1..=2).contains(format));
        let format = format.ok_or_else(|| malformed("format"))?;
        let mut parts = Vec::new();
        while !bytes.is_empty() {
            let length = bytes.try_get_u32().map_err(|_| malformed("length"))?;
            let length = usize::try_from(length).map_err(|_| malformed("length"))?;
            let (part, rest) = bytes.split_at_checked(length).ok_or_else(|| malformed("part"))?;
            parts.push(part);
            bytes = rest;
        }
        let mut parts = parts.into_iter();
        let genesis = parts.next().and_then(|part| Configuration::from_bytes(part).ok());
        let genesis =
            genesis.filter(|first| chain_format(first) == format).ok_or_else(|| malformed("genesis"))?;
        let mut chain = Self::trusting(genesis);
        for part in parts {
            chain.extend(Succession::from_bytes(Bytes::copy_from_slice(part))?)?;
        }
        Ok(chain)
    }
}
