//! Cases against replicas: collects accusations and decides when they suffice for a conviction.

use super::witnesses::WitnessReport;
use quorate_engines::store::{Store, StoreError};
use quorate_pbft::{Configuration, Group, MisbehaviourProof, ReplicaId};
use quorate_records::{
    fault::{FailureMode, Fault, FaultProof, PROOFS, Testimony},
    set::{Member, SetRecord},
};
use std::collections::BTreeMap;

/// The kinds of misbehaviour that only a primary can show.
const OF_PRIMARIES: [&str; 4] =
    ["conflicting-pre-prepares", "oversized-batch", "conflicting-new-views", "wrong-new-view"];

/// One case for each accused replica of a group, stored in the store.
#[derive(Debug, Default)]
pub(super) struct Cases(BTreeMap<CaseKey, Fault>);

/// The group, the replica's pod, and the configuration, because another member may get the pod's name.
type CaseKey = (String, String, u64);

fn key(fault: &Fault) -> Option<CaseKey> {
    let lie = fault.lie.as_ref()?;
    Some((lie.group.clone(), fault.pod.clone(), lie.configuration))
}

/// The effect of an accusation.
pub(super) struct AccusationOutcome {
    /// The current state of the case.
    pub(super) fault: Fault,
    /// Whether the case has changed.
    pub(super) news: bool,
    /// Whether this accusation convicts the replica.
    pub(super) convicts: bool,
    /// The proof, if it is the first one of the case.
    pub(super) proof: Option<FaultProof>,
}

impl Cases {
    /// Loads the cases of former admins from the store.
    pub(super) async fn load(store: &dyn Store) -> Result<Self, StoreError> {
        let faults = Fault::table(store).list().await?.readable.into_values();
        Ok(Self(faults.filter_map(|fault| Some((key(&fault)?, fault))).collect()))
    }

    /// Keeps the cases that still matter, by their group, pod and configuration.
    pub(super) fn retain(&mut self, matters: impl Fn(&str, &str, u64) -> bool) {
        self.0.retain(|(group, pod, configuration), _| matters(group, pod, *configuration));
    }

    /// The convictions.
    pub(super) fn convicted(&self) -> impl Iterator<Item = &Fault> {
        self.0.values().filter(|fault| fault.lie.as_ref().is_some_and(|lie| lie.convicted))
    }

    /// Processes an accusation. Returns `None` if it does not concern a member of the witness's set or if the
    /// witness accuses itself.
    pub(super) fn hear(&mut self, set: &SetRecord, report: &WitnessReport) -> Option<AccusationOutcome> {
        let chain = set.chain()?;
        let configuration = chain.latest();
        if report.accusation.configuration != configuration.number {
            return None; // the index belonged to a former member or will belong to a later one
        }
        let culprit = set.replicas.get(usize::try_from(report.accusation.culprit).ok()?)?;
        let witness = set.member(&report.pod)?;
        if witness.pod == culprit.pod {
            return None;
        }
        let proof = proof(configuration, report);
        let fault = self
            .0
            .entry((report.group.clone(), culprit.pod.clone(), configuration.number))
            .or_insert_with(|| open(set, configuration, culprit, report));
        let lie = fault.lie.as_mut().expect("is opened with it");
        let before = lie.clone();
        add(&mut lie.kinds, &report.accusation.kind);
        add(&mut lie.accusers, &witness.pod);
        let mut document = None;
        if let (Some(proof), None) = (proof, &lie.proven_by) {
            lie.proven_by = Some(witness.pod.clone());
            document = Some(FaultProof::new(&set.name, &chain, &proof));
        }
        // The worker never lies, and among f+1 replicas at least one is correct.
        let replicas = lie.accusers.iter().filter(|pod| set.index_of(pod).is_some()).count();
        let worker = lie.accusers.contains(&set.worker.pod);
        lie.convicted = lie.proven_by.is_some() || worker || replicas >= lie.needed as usize;
        let (news, convicts) = (*lie != before, lie.convicted && !before.convicted);
        if OF_PRIMARIES.contains(&report.accusation.kind.as_str()) {
            fault.kind = 2;
        }
        Some(AccusationOutcome { fault: fault.clone(), news, convicts, proof: document })
    }

    /// Updates a case.
    pub(super) fn update(&mut self, fault: &Fault) {
        if let Some(key) = key(fault) {
            self.0.insert(key, fault.clone());
        }
    }
}

/// The key of a fault's proof in the store.
pub(super) fn proof_key(fault: &Fault) -> String {
    format!("{PROOFS}{}", fault.id)
}

fn open(set: &SetRecord, configuration: &Configuration, culprit: &Member, report: &WitnessReport) -> Fault {
    Fault {
        id: uuid::Uuid::now_v7(),
        // A backup, unless its misbehaviour or the current view shows that it was the primary.
        kind: 3,
        set: set.name.clone(),
        pod: culprit.pod.clone(),
        incarnation: culprit.incarnation,
        seen: report.accusation.detail.clone(),
        how: FailureMode::Lying,
        lie: Some(Testimony {
            group: report.group.clone(),
            configuration: configuration.number,
            kinds: Vec::new(),
            accusers: Vec::new(),
            needed: Group::new(configuration).weak_quorum(),
            proven_by: None,
            convicted: false,
        }),
        replaced_ms: None,
        repair: None,
    }
}

/// The bytes of the accusation's proof, if it is valid. An accusation with an invalid proof counts like one
/// without a proof.
fn proof(configuration: &Configuration, report: &WitnessReport) -> Option<bytes::Bytes> {
    let bytes = &report.accusation.proof;
    if bytes.is_empty() {
        return None;
    }
    let verified = MisbehaviourProof::from_bytes(bytes).and_then(|proof| proof.verify(configuration));
    match verified {
        Ok(culprit) if culprit == ReplicaId(report.accusation.culprit) => Some(bytes.clone()),
        Ok(culprit) => {
            tracing::warn!(pod = %report.pod, %culprit, "ignored a proof: it convicts another replica than the accused one");
            None
        }
        Err(error) => {
            tracing::warn!(pod = %report.pod, %error, "ignored an invalid proof");
            None
        }
    }
}

fn add(list: &mut Vec<String>, one: &str) {
    if !list.iter().any(|known| known == one) {
        list.push(one.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_config::Replication;
    use quorate_dag::BuiltIn;
    use quorate_formats::hex;
    use quorate_pbft::{
        GroupId, Sequence,
        crypto::{Digest, Domain, Identity, Keychain, Kind, Principal, SeedRng},
        evidence::{Lie, SignedState},
        message::state_statement,
    };
    use quorate_records::set::SetState;
    use quorate_transport::proto::Accusation;

    struct Fixture {
        set: SetRecord,
        keychains: Vec<Keychain>,
        cases: Cases,
    }

    impl Fixture {
        fn new() -> Self {
            let mut rng = SeedRng::new([3; 32]);
            let identities: Vec<_> = (0..4).map(|_| Identity::generate(&mut rng).unwrap()).collect();
            let genesis = Configuration::genesis(
                GroupId([7; 16]),
                identities.iter().map(|identity| identity.public_key().clone()).collect(),
                vec![],
            );
            let keychains = (0..).zip(identities).map(|(index, identity)| {
                let me = Principal::Replica(ReplicaId(index));
                Keychain::new(genesis.scope(), genesis.public_keys(), me, identity)
            });
            let set = SetRecord {
                state: SetState::Ready,
                genesis: Some(hex::encode(&genesis.to_bytes())),
                ..SetRecord::new("add-0", BuiltIn::Add.into(), Replication::Byzantine { f: 1 })
            };
            Self { set, keychains: keychains.collect(), cases: Cases::default() }
        }

        /// Processes an accusation of a replica by a witness.
        fn hear(
            &mut self,
            witness: &str,
            culprit: u32,
            kind: &str,
            proof: bytes::Bytes,
        ) -> Option<AccusationOutcome> {
            self.hear_of(0, (witness, culprit), kind, proof)
        }

        /// Processes an accusation of a member of the given configuration.
        fn hear_of(
            &mut self,
            configuration: u64,
            (witness, culprit): (&str, u32),
            kind: &str,
            proof: bytes::Bytes,
        ) -> Option<AccusationOutcome> {
            let detail = "it lied".into();
            let accusation = Accusation { culprit, kind: kind.into(), detail, proof, configuration };
            let report = WitnessReport {
                set: "add-0".into(),
                group: self.set.group().unwrap(),
                pod: format!("add-0-{witness}"),
                accusation,
            };
            self.cases.hear(&self.set, &report)
        }

        fn word(&mut self, witness: &str, culprit: u32) -> Option<AccusationOutcome> {
            self.hear(witness, culprit, "conflicting-votes", bytes::Bytes::new())
        }

        /// A proof that a replica signed two different states.
        fn proof(&self, culprit: u32) -> bytes::Bytes {
            let both = [1, 2].map(|byte| {
                let state = Digest([byte; 32]);
                let statement = state_statement(Sequence(128), &state);
                let keys = &self.keychains[culprit as usize];
                SignedState { state, signature: keys.sign(Domain::new(Kind::Checkpoint, 0), &statement) }
            });
            let lie = Lie::ConflictingStates { sequence: Sequence(128), both };
            let (group, culprit) = (GroupId([7; 16]), ReplicaId(culprit));
            MisbehaviourProof { group, configuration: 0, culprit, lie }.to_bytes()
        }
    }

    #[test]
    fn f_plus_1_accusers_convict_a_replica_and_fewer_do_not() {
        let mut court = Fixture::new();
        let first = court.word("replica-1", 3).unwrap();
        assert!(first.news && !first.convicts);
        let again = court.word("replica-1", 3).unwrap();
        assert!(!again.news && !again.convicts, "nobody counts twice");
        let more = court.hear("replica-1", 3, "wrong-pages", bytes::Bytes::new()).unwrap();
        assert!(more.news && !more.convicts, "nor with something else");
        assert!(!court.word("replica-3", 1).unwrap().convicts, "another case");
        let second = court.word("replica-2", 3).unwrap();
        assert!(second.convicts);
        let lie = second.fault.lie.unwrap();
        assert_eq!(lie.accusers, ["add-0-replica-1", "add-0-replica-2"]);
        assert_eq!(lie.kinds, ["conflicting-votes", "wrong-pages"]);
        assert!(!court.word("replica-0", 3).unwrap().convicts, "once is enough");
    }

    #[test]
    fn an_accusation_by_the_worker_convicts() {
        let mut court = Fixture::new();
        assert!(court.word("worker", 0).unwrap().convicts);
    }

    #[test]
    fn a_valid_proof_convicts_regardless_of_the_witness() {
        let mut court = Fixture::new();
        let proof = court.proof(3);
        let outcome = court.hear("replica-1", 3, "conflicting-states", proof.clone()).unwrap();
        assert!(outcome.convicts);
        assert_eq!(outcome.proof.unwrap().verify(None).unwrap().replica, 3);
        let again = court.hear("replica-2", 3, "conflicting-states", proof).unwrap();
        assert!(again.proof.is_none(), "the first one is kept");
    }

    #[test]
    fn an_invalid_proof_counts_as_an_accusation_without_a_proof() {
        let mut court = Fixture::new();
        for wrong in [court.proof(2), bytes::Bytes::from_static(b"proof"), court.proof(3).slice(..40)] {
            let outcome = court.hear("replica-1", 3, "conflicting-states", wrong).unwrap();
            assert!(!outcome.convicts && outcome.proof.is_none());
        }
    }

    #[test]
    fn accusations_by_strangers_and_against_oneself_are_ignored() {
        let mut court = Fixture::new();
        assert!(court.word("replica-3", 3).is_none());
        assert!(court.word("replica-9", 3).is_none());
        assert!(court.word("replica-1", 4).is_none());
    }

    #[test]
    fn an_accusation_does_not_affect_the_member_of_another_configuration() {
        let mut court = Fixture::new();
        let proof = court.proof(3);
        let of_another = court.hear_of(1, ("replica-1", 3), "conflicting-states", proof.clone());
        assert!(of_another.is_none());
        assert!(court.hear("replica-1", 3, "conflicting-states", proof).unwrap().convicts);
    }

    #[test]
    fn misbehaviour_that_needs_a_primary_is_fault_2() {
        let mut court = Fixture::new();
        let outcome = court.hear("replica-1", 0, "conflicting-pre-prepares", bytes::Bytes::new());
        assert_eq!(outcome.unwrap().fault.kind, 2);
        assert_eq!(court.word("replica-1", 2).unwrap().fault.kind, 3);
    }
}
