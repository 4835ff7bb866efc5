//! The keys of all principals. Most runs use fast keys without any security, some use real ones.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use super::Setup;
use crate::crypto::{Identity, KeyRefused, Keychain, NewKey, Principal, SeedRng};
use crate::group::{Configuration, ReplicaId};

/// The keys of all principals in a run.
#[derive(Debug)]
pub(super) struct Keys {
    real: bool,
    /// The latest NEW-KEY of each principal. Empty with fast keys.
    announced: BTreeMap<Principal, NewKey>,
}

impl Keys {
    pub(super) fn new(setup: &Setup) -> Self {
        Self { real: setup.real_keys, announced: BTreeMap::new() }
    }

    /// Creates the keys of a new process of `me`, and the NEW-KEY for the others.
    pub(super) fn begin(
        &mut self,
        me: Principal,
        configuration: &Configuration,
    ) -> (Keychain, Option<NewKey>) {
        let (scope, public) = (configuration.scope(), configuration.public_keys());
        if !self.real {
            return (Keychain::fast(scope, public, me), None);
        }
        let mut keychain = Keychain::new(scope, public, me, identity(holder(me, configuration)).clone());
        let new_key = self.renew(&mut keychain);
        self.meet(&mut keychain);
        (keychain, new_key)
    }

    /// Renews the keys of a process. Returns the NEW-KEY for the others, or `None` with fast keys.
    pub(super) fn renew(&mut self, keychain: &mut Keychain) -> Option<NewKey> {
        if !self.real {
            return None;
        }
        let me = keychain.me();
        let epoch = self.announced.get(&me).map_or(1, |new_key| new_key.epoch + 1);
        let new_key = keychain.renew(epoch, secret(me, epoch)).clone();
        self.announced.insert(me, new_key.clone());
        Some(new_key)
    }

    /// Passes the latest NEW-KEYs of all others to a process that starts or changes its configuration.
    pub(super) fn meet(&self, keychain: &mut Keychain) {
        for other in self.announced.values() {
            hear(keychain, other);
        }
    }
}

/// Passes a NEW-KEY to a process.
pub(super) fn hear(keychain: &mut Keychain, new_key: &NewKey) {
    match keychain.accept(new_key) {
        // This is the process's own key, at a client that of another client, or that of a member with a
        // different key in another configuration.
        Ok(_) | Err(KeyRefused::Sender(_) | KeyRefused::Signature(_)) => {}
        Err(refused) => panic!("a NEW-KEY of its owner's is refused: {refused}"),
    }
}

/// Creates keys for verifying signatures only.
pub(crate) fn silent(real: bool, configuration: &Configuration) -> Keychain {
    let (scope, public, me) =
        (configuration.scope(), configuration.public_keys(), Principal::Replica(ReplicaId(0)));
    let mut keychain = if real {
        Keychain::new(scope, public, me, identity(Holder::Member(me, 0)).clone())
    } else {
        Keychain::fast(scope, public, me)
    };
    keychain.set_voters(configuration.n());
    keychain
}

/// The secret of an epoch. It is unique, but the same in every run.
fn secret(me: Principal, epoch: u64) -> [u8; 32] {
    let mut secret = [0x5a; 32];
    secret[..5].copy_from_slice(&me.to_bytes());
    secret[5..13].copy_from_slice(&epoch.to_be_bytes());
    secret
}

/// The owner of an identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    /// A client, or a replica with the number of the configuration in which it became a member.
    Member(Principal, u64),
    /// The operator, who orders replacements of members.
    Operator,
}

/// Returns the owner of the keys of `me` in a process that started in this configuration.
fn holder(me: Principal, configuration: &Configuration) -> Holder {
    match me {
        Principal::Replica(_) => Holder::Member(me, configuration.number),
        Principal::Client(_) => Holder::Member(me, 0),
    }
}

/// The identity of its owner: the same in every process, and cached because generating it takes long.
pub(super) fn identity(holder: Holder) -> &'static Identity {
    static KNOWN: Mutex<BTreeMap<Holder, &'static Identity>> = Mutex::new(BTreeMap::new());
    // A panic in another run leaves no incomplete entry.
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.entry(holder).or_insert_with(|| {
        let mut seed = [0xa5; 32];
        match holder {
            Holder::Member(principal, number) => {
                seed[..5].copy_from_slice(&principal.to_bytes());
                seed[5..13].copy_from_slice(&number.to_be_bytes());
            }
            Holder::Operator => seed[0] = u8::MAX,
        }
        let identity = Identity::generate(&mut SeedRng::new(seed)).expect("2048 bits are in range");
        Box::leak(Box::new(identity)) // there are few, and they are needed until the end
    })
}
