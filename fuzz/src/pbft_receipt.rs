//! Every input is decoded as a receipt or refused. Receipts have a unique encoding, and only the group's
//! replicas can create valid ones.

use std::sync::LazyLock;

use quorate_pbft::{
    Configuration, GroupId, Permutation,
    crypto::{Identity, SeedRng},
    receipt::Receipt,
};

/// The group, whose keys take seconds to generate.
pub static CONFIGURATION: LazyLock<Configuration> = LazyLock::new(|| {
    let mut rng = SeedRng::new([1; 32]);
    let replicas = (0..4).map(|_| Identity::generate(&mut rng).expect("2048 bits are in range"));
    Configuration {
        permutation: Permutation::Identity,
        ..Configuration::genesis(
            GroupId([5; 16]),
            replicas.map(|identity| identity.public_key().clone()).collect(),
            vec![],
        )
    }
});

/// Checks one input.
pub fn check(data: &[u8]) {
    let Ok(mut receipt) = Receipt::from_bytes(data) else { return };
    assert_eq!(receipt.to_bytes(), data, "a receipt has one encoding");
    let _ = receipt.signers();
    // These changes let the input pass the first checks, so that the path and the signatures are checked.
    receipt.group = CONFIGURATION.group;
    receipt.configuration = CONFIGURATION.number;
    receipt.verify(&CONFIGURATION).expect_err("nobody signed this");
}
