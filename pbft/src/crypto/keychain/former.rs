//! The session keys of a principal's earlier lives.
//!
//! Epochs come from a clock. If it is set back before a restart, the peers know a later key than the new one, and refuse
//! that. They show the key that they know to its owner, who recognises its own signature and continues after it. So
//! nobody accepts an earlier epoch, and nobody has to believe a peer.

use super::{Domain, Keychain, Kind, Mode, NewKey, PairKeys, Payload, PeerKey, Sessions, Tag};

impl Keychain {
    fn sessions(&self) -> Option<&Sessions> {
        match &self.mode {
            Mode::Real(sessions) => Some(sessions),
            #[cfg(feature = "sim")]
            Mode::Fast => None,
        }
    }

    pub(crate) fn is_signed(&self, key: &NewKey) -> bool {
        let signed = NewKey::signed_bytes(key.epoch, &key.public);
        self.verify(key.sender, Domain::new(Kind::NewKey, 0), &signed, &key.signature).is_ok()
    }

    /// The key of the same peer because of which `claimed` is refused, if there is one.
    pub(crate) fn later_key(&self, claimed: &NewKey) -> Option<&NewKey> {
        let known = &*self.sessions()?.get(claimed.sender)?.announcement;
        (known.excludes(claimed) && self.is_signed(claimed)).then_some(known)
    }

    /// The epoch after `former`, if that is a key of this principal because of which peers refuse its current one.
    pub(crate) fn epoch_after(&self, former: &NewKey) -> Option<u64> {
        let excludes = former.sender == self.me && former.excludes(self.announcement()?);
        former.epoch.checked_add(1).filter(|_| excludes && self.is_signed(former))
    }

    /// The epoch of the next key, if the clock gives this one.
    pub(crate) fn next_epoch(&self, clock: u64) -> u64 {
        self.announcement().map_or(clock, |last| clock.max(last.epoch + 1))
    }

    /// If `tag` over `bytes` was made with the secret of `key`, the tag over them for the other direction. The key need not be
    /// accepted: anybody can repeat that of an earlier life, and accepting it would lock out the present one.
    pub(crate) fn counter_tag(&self, key: &NewKey, domain: Domain, bytes: &[u8], tag: Tag) -> Option<Tag> {
        let (Some(sessions), Payload::Real(payload)) = (self.sessions(), self.payload(domain, bytes)) else {
            return None;
        };
        let theirs = PeerKey { epoch: key.epoch, public: key.public };
        let pair = |own| PairKeys::derive(&self.scope, (self.me, own), (key.sender, &theirs));
        let used =
            sessions.own.iter().filter_map(pair).find(|pair| pair.receive.tag(&payload).matches(tag))?;
        Some(used.send.tag(&payload))
    }
}
