//! Real keys that were made beforehand, with `openssl genpkey`. They are public, so they protect nothing.

use std::sync::OnceLock;

use quorate_pbft::{
    Configuration, GroupId, Limits, Permutation,
    crypto::{Identity, Keychain, Principal, PublicKey},
};

/// Four replicas, a client, the operator and a newcomer.
pub fn identities() -> &'static [Identity; 7] {
    static MADE: OnceLock<[Identity; 7]> = OnceLock::new();
    MADE.get_or_init(|| {
        let files: [&[u8]; 7] = [
            include_bytes!("../../keys/0.der"),
            include_bytes!("../../keys/1.der"),
            include_bytes!("../../keys/2.der"),
            include_bytes!("../../keys/3.der"),
            include_bytes!("../../keys/4.der"),
            include_bytes!("../../keys/5.der"),
            include_bytes!("../../keys/6.der"),
        ];
        files.map(|der| Identity::from_pkcs8(der).expect("the file has a key"))
    })
}

/// The group of these keys. Its two clients share one.
pub fn genesis() -> &'static Configuration {
    static MADE: OnceLock<Configuration> = OnceLock::new();
    MADE.get_or_init(|| {
        let [replicas @ .., client, operator, _] =
            identities().each_ref().map(|identity| identity.public_key().clone());
        Configuration {
            operator: Some(operator),
            permutation: Permutation::Identity,
            limits: Limits { checkpoint_period: 2, window: 4, ..Limits::default() },
            ..Configuration::genesis(GroupId([5; 16]), replicas.into(), vec![client; 2])
        }
    })
}

pub(crate) fn identity(key: &PublicKey) -> Option<Identity> {
    identities().iter().find(|identity| identity.public_key() == key).cloned()
}

/// The real keys of a principal, if it has one of the identities.
pub fn real(configuration: &Configuration, who: Principal) -> Option<Keychain> {
    let keys = configuration.public_keys();
    let identity = identity(keys.get(who)?)?;
    Some(Keychain::new(configuration.scope(), keys, who, identity))
}

/// The simulator's keys of a principal.
pub(crate) fn fast(configuration: &Configuration, who: Principal) -> Keychain {
    Keychain::fast(configuration.scope(), configuration.public_keys(), who)
}
