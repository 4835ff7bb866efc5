//! Configurations and orders have one encoding, and a chain grows only with the signatures of a quorum.
//!
//! The first byte chooses the decoder. For the last one, the next byte has the replicas that sign, and each part is a succession.

use bytes::Bytes;
use quorate_pbft::{
    Configuration, Group,
    membership::{Chain, Reconfigure, Succession},
};

use crate::harness::{
    forger::Forger,
    input::parts,
    keys::genesis,
    memory::{CHAIN, CONFIGURATION, ORDER},
};

/// The chain of the successions in an input, as far as they are valid once these replicas have signed them.
pub fn signed(signers: u8, input: &[u8]) -> Chain {
    let mut chain = Chain::new(genesis().clone());
    for mut succession in
        parts(input).take(4).map_while(|part| Succession::from_bytes(Bytes::copy_from_slice(part)).ok())
    {
        Forger::real(chain.latest(), signers).succession(&mut succession);
        if chain.extend(succession).is_err() {
            break;
        }
        assert!((signers % 16).count_ones() >= 3, "no quorum has signed");
        assert_eq!(chain.latest().validate(), Ok(()));
    }
    chain
}

fn read_chain(bytes: &[u8]) -> Option<Chain> {
    CHAIN.check(bytes.len(), || Chain::from_abridged_bytes(bytes).ok())
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let Some((decoder, bytes)) = input.split_first() else { return };
    match (decoder % 4, bytes) {
        (0, _) => {
            let Some(read) = CONFIGURATION.check(bytes.len(), || Configuration::from_bytes(bytes).ok())
            else {
                return;
            };
            assert_eq!(read.to_bytes(), bytes, "a configuration has one encoding");
            assert!(
                Group::new(&read).n() as usize <= read.replicas.len() && read.message_bytes_max() < 1 << 32
            );
        }
        (1, _) => {
            let _ = Reconfigure::outcome(bytes);
            let Some(order) = ORDER.check(bytes.len(), || Reconfigure::from_bytes(bytes).ok()) else {
                return;
            };
            assert_eq!(order.to_bytes(), bytes, "an order has one encoding");
        }
        (3, [signers, successions @ ..]) => {
            let whole = signed(*signers, successions);
            for chain in whole.abridged(2).into_iter().chain([whole]) {
                assert_eq!(read_chain(&chain.to_bytes()), Some(chain));
            }
        }
        _ => read_chain(bytes)
            .into_iter()
            .for_each(|chain| assert_eq!(read_chain(&chain.to_bytes()), Some(chain))),
    }
}
