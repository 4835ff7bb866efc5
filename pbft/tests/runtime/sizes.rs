//! Tests groups that grow, shrink and renew their members under load.

use quorate_pbft::{
    crypto::{Keychain, Principal},
    membership::Roster,
    runtime::{Call, Exclusive, cached_state, generate_identities},
};

use super::*;

/// Leads a group to other members.
struct Operator {
    cluster: Cluster,
    client: Client,
    chain: Chain,
    /// All replicas that the group ever has.
    identities: Vec<Identity>,
    /// The number of the configuration that each replica has joined.
    joined: [u64; 7],
    /// The number of the configuration that has signed the last receipt.
    signed_in: watch::Receiver<u64>,
}

impl Operator {
    /// Gives the orders that lead to the replicas with these identities.
    async fn lead_to(&mut self, replicas: &[usize]) {
        let mut roster = Roster::of(self.chain.latest());
        roster.replicas = replicas.iter().map(|one| self.identities[*one].public_key().clone()).collect();
        while let Some(order) = roster.order(self.chain.latest(), &KEYS.operator).unwrap() {
            self.client.reconfigure(order.clone()).await.unwrap();
            let (mut status, known) = (self.client.status(), self.chain.successions().len());
            let seen = timeout(PATIENCE, status.wait_for(|status| status.successions.len() > known)).await;
            self.chain.extend(seen.unwrap().unwrap().successions[known].clone()).unwrap();
            for (id, _) in order.newcomers() {
                self.start(id.0, self.identities[replicas[id.index()]].clone()).await;
            }
            for index in 0..self.chain.latest().replicas.len() {
                let is_ready = |status: &ReplicaStatus| status.readiness == Readiness::Ready;
                self.cluster
                    .until(index, |status| status.configuration == order.number && is_ready(status))
                    .await;
            }
            self.cluster.replicas.truncate(self.chain.latest().replicas.len());
            // Only replicas that have executed a call can sign its receipt, and another order may leave too few of them.
            timeout(PATIENCE, self.signed_in.wait_for(|latest| *latest == order.number))
                .await
                .unwrap()
                .unwrap();
        }
    }

    /// Starts a newcomer with the shortest chain, and with the pages of the former replica if there is one.
    async fn start(&mut self, index: u32, identity: Identity) {
        let (at, number) = (index as usize, self.chain.latest().number);
        let path = journal_path(self.cluster.journals.as_ref().unwrap().path(), index);
        let mut cache = None;
        if at < self.cluster.replicas.len() {
            self.cluster.stop(at).await;
            cache = Some(
                cached_state(&path, self.chain.get(self.joined[at]).unwrap(), ReplicaId(index)).unwrap(),
            );
            std::fs::remove_dir_all(&path).unwrap();
        } else {
            self.cluster.replicas.push(None);
        }
        let chain = self.chain.since(number - 1).unwrap();
        let mut setup = self.cluster.member_setup(index, identity, chain.successions(), true).await;
        (setup.configuration, setup.state, self.joined[at]) = (chain.genesis().clone(), cache, number);
        self.cluster.replicas[at] = Some(setup.start(Exclusive::new(Adder::default())).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: tests/all slow"]
async fn a_group_grows_shrinks_and_is_renewed_without_a_failed_request() {
    let mut cluster = Cluster::start(true).await;
    let (client, user) = (cluster.client(0), cluster.client(1));
    let more = generate_identities(6, &mut SeedRng::new([6; 32])).unwrap();
    let identities = [&KEYS.replicas[..], &KEYS.newcomers, &more].concat();
    let chain = Chain::new(configuration());
    let (proven, signed_in) = watch::channel(0);
    let mut operator = Operator { cluster, client, chain, identities, joined: [0; 7], signed_in };
    let load = tokio::spawn(async move {
        let mut receipts = Vec::new();
        while !proven.is_closed() {
            let reply = user.call(Call::new(vec![1]).receipt()).await.unwrap();
            let boundaries =
                || user.status().borrow().successions.iter().map(|one| one.start).collect::<Vec<_>>();
            let receipt = reply
                .receipt
                .clone()
                .unwrap_or_else(|| panic!("{reply:?} with the boundaries {:?}", boundaries()));
            assert_eq!(reply.result[..], (receipts.len() as u64 + 1).to_be_bytes());
            proven.send_replace(receipt.configuration);
            receipts.push(receipt);
        }
        receipts
    });
    // Replica 6 stays in a lower place. Then all four are renewed, and three of them again.
    let stages: [&[usize]; 4] = [&[0, 1, 2, 3, 4, 5, 6], &[0, 6, 2, 3], &[7, 8, 9, 10], &[11, 8, 12, 13]];
    for replicas in stages {
        operator.lead_to(replicas).await;
        let backup = operator.cluster.replicas[0].as_ref().unwrap().backup().await.unwrap();
        quorate_pbft::Backup::from_bytes(&operator.chain, &backup.to_bytes()).unwrap();
    }
    drop(operator.signed_in);
    let receipts = load.await.unwrap();
    for receipt in &receipts {
        receipt.verify(operator.chain.get(receipt.configuration).unwrap()).unwrap();
    }
    assert!(receipts.iter().any(|receipt| receipt.signatures.len() >= 5));
    assert_eq!(operator.chain.latest().number, 2 + 2 + 4 + 3);
    check_abridged(&operator.chain);
}

/// Only the operator's signature may bridge the gap in a chain.
fn check_abridged(whole: &Chain) {
    let abridged = whole.abridged(9).unwrap();
    assert_eq!((abridged.genesis(), abridged.latest()), (whole.genesis(), whole.latest()));
    assert_eq!([1, 2, 8, 9].map(|number| abridged.get(number).is_some()), [true, false, false, true]);
    assert_eq!([whole.abridged(1), whole.abridged(11)], [None, None]);
    let bytes = abridged.to_bytes();
    assert_eq!(Chain::from_abridged_bytes(&bytes).as_ref(), Ok(&abridged));
    Chain::from_bytes(&bytes).unwrap_err();
    let head = &bytes[..bytes.len() - whole.since(9).unwrap().to_bytes().len()];
    let unsigned = Chain::trusting(whole.latest().clone()).to_bytes();
    Chain::from_abridged_bytes(&[head, &unsigned].concat()).unwrap_err();
    // The genesis names another operator, or no replica has signed it.
    let other = Configuration { operator: Some(KEYS.clients[0].public_key().clone()), ..configuration() };
    for genesis in [configuration(), other].map(|genesis| Chain::new(genesis).to_bytes()) {
        let length = u32::try_from(genesis.len()).unwrap().to_be_bytes();
        Chain::from_abridged_bytes(&[&head[..1], &length, &genesis, &bytes[head.len()..]].concat())
            .unwrap_err();
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_thief_who_announces_the_highest_epoch_does_not_lock_out_the_renewed_replica() {
    let (genesis, stolen) = (configuration(), Principal::Replica(ReplicaId(3)));
    let mut next = Configuration { number: 1, start: Sequence(16), ..genesis.clone() };
    next.replicas[3] = KEYS.newcomers[0].public_key().clone();
    let keys = |of: &Configuration, me, identity: &Identity| {
        Keychain::new(of.scope(), of.public_keys(), me, identity.clone())
    };
    let mut peer = keys(&genesis, Principal::Replica(ReplicaId(0)), &KEYS.replicas[0]);
    let highest = keys(&genesis, stolen, &KEYS.replicas[3]).renew(u64::MAX, [1; 32]).clone();
    assert_eq!(peer.accept(&highest), Ok(true));
    peer.succeed(next.scope(), next.public_keys());
    peer.accept(&highest).unwrap_err();
    assert_eq!(peer.accept(keys(&next, stolen, &KEYS.newcomers[0]).renew(1, [2; 32])), Ok(true));
}
