//! Every input is decoded as a proof of misbehaviour, an order to replace members or a chain of
//! configurations, or is refused. Proofs and orders have a unique encoding, and nobody can be convicted
//! without signatures.

use std::sync::LazyLock;

use quorate_pbft::{
    Configuration, GroupId, MisbehaviourProof,
    crypto::{Identity, SeedRng},
    membership::{Chain, Reconfigure},
};

/// The group, whose keys take seconds to generate.
pub static CONFIGURATION: LazyLock<Configuration> = LazyLock::new(|| {
    let mut rng = SeedRng::new([1; 32]);
    let mut key = || Identity::generate(&mut rng).expect("2048 bits are in range").public_key().clone();
    let mut configuration = Configuration::genesis(GroupId([5; 16]), (0..4).map(|_| key()).collect(), vec![]);
    configuration.operator = Some(key());
    configuration
});

/// Checks one input.
pub fn check(data: &[u8]) {
    if let Ok(mut proof) = MisbehaviourProof::from_bytes(data) {
        assert_eq!(proof.to_bytes(), data, "a proof has one encoding");
        // These changes let the input pass the first checks, so that the signatures are checked.
        (proof.group, proof.configuration) = (CONFIGURATION.group, CONFIGURATION.number);
        proof.verify(&CONFIGURATION).expect_err("nobody signed this");
    }
    if let Ok(order) = Reconfigure::from_bytes(data) {
        assert_eq!(order.to_bytes(), data, "an order has one encoding");
    }
    if let Ok(chain) = Chain::from_abridged_bytes(data) {
        assert_eq!(Chain::from_abridged_bytes(&chain.to_bytes()), Ok(chain));
    }
}
