//! Evidence: correct replicas never accuse each other, and every proof can be verified with nothing but its
//! bytes and the configuration.

use super::Violation;
use crate::evidence::{Evidence, MisbehaviourProof};
use crate::group::{Configuration, ReplicaId};
use crate::sim::keys;

/// Verifies a proof like an uninvolved party that only knows the accuser's configuration.
pub(super) fn check(
    (accuser, configuration): (ReplicaId, &Configuration),
    evidence: &Evidence,
    blameless: bool,
) -> Result<(), Violation> {
    let Some(accused) = evidence.culprit() else { return Ok(()) };
    // Evidence from before the boundary may be reported when the next configuration is already in force.
    if let Evidence::Provable(proof) = evidence
        && proof.configuration == configuration.number
    {
        let keys = keys::silent(false, configuration);
        let read = MisbehaviourProof::from_bytes(&proof.to_bytes());
        let verified = read.and_then(|read| read.verify_by(configuration, &keys));
        verified.map_err(|why| Violation::Unconvincing { accuser, accused, why })?;
    }
    if blameless { Err(Violation::Slander { accuser, accused }) } else { Ok(()) }
}
