//! Tests that the operator changes clients' keys while the group runs.

use quorate_pbft::membership::ReconfigureRefused;

use super::*;

impl Cluster {
    /// Connects a client that the operator registered after the start.
    pub(super) fn late_client(
        &mut self,
        chain: &Chain,
        index: u32,
        identity: &Identity,
    ) -> Result<Client, ClientFailed> {
        let (peers, seed) = (self.book.subscribe(), self.rng.next_seed());
        let (configuration, id) = (chain.latest().clone(), ClientId(index));
        Client::connect(ClientSetup::new(configuration, id, identity.clone(), Incarnation(1), peers, seed))
    }
}

pub(super) fn with_keys(chain: &Chain, keys: &[(u32, &Identity)]) -> Result<Reconfigure, ReconfigureRefused> {
    let key = |(index, identity): &(u32, &Identity)| (ClientId(*index), identity.public_key().clone());
    Reconfigure::sign_clients(chain.latest(), keys.iter().map(key).collect(), &KEYS.operator)
}

#[tokio::test]
async fn clients_are_added_replaced_and_removed_while_the_group_runs() {
    let mut cluster = Cluster::start(true).await;
    let (first, former) = (cluster.client(0), cluster.client(1));
    assert_eq!(add(&former, 1).await, 1);
    let mut chain = Chain::new(configuration());
    let [next, added] = [&KEYS.newcomers[0], &KEYS.newcomers[1]];

    let order = with_keys(&chain, &[(1, next), (2, added)]).unwrap();
    follow(&first, &mut chain, order).await;
    let stale = timeout(PATIENCE, former.call(vec![1])).await.unwrap();
    assert!(matches!(stale, Err(ClientFailed::Ended)), "{stale:?}");
    let second = cluster.late_client(&chain, 1, next).unwrap();
    let third = cluster.late_client(&chain, 2, added).unwrap();
    assert_eq!(add(&second, 2).await, 3);
    assert_eq!(add(&third, 3).await, 6);

    // The replicas know the new clients from their journals.
    for index in 0..4 {
        cluster.stop(index).await;
    }
    for index in 0..4 {
        cluster.start_replica(index, false).await;
    }
    assert_eq!(add(&third, 4).await, 10);
    assert_eq!(add(&second, 5).await, 15);

    let order = with_keys(&chain, &[(1, &KEYS.operator)]).unwrap();
    follow(&first, &mut chain, order).await;
    let removed = timeout(PATIENCE, second.call(vec![1])).await.unwrap();
    assert!(matches!(removed, Err(ClientFailed::Ended)), "{removed:?}");
    assert!(matches!(cluster.late_client(&chain, 1, next), Err(ClientFailed::Identity(ClientId(1)))));
    assert_eq!(add(&third, 6).await, 21);
}

#[test]
fn an_order_with_wrong_clients_is_refused() {
    let chain = Chain::new(configuration());
    let [one, two] = [&KEYS.newcomers[0], &KEYS.newcomers[1]];
    for (keys, why) in [
        (&[][..], ReconfigureRefused::Count),
        (&[(3, one)], ReconfigureRefused::Index),
        (&[(1, one), (0, two)], ReconfigureRefused::Index),
        (&[(2, one), (2, two)], ReconfigureRefused::Index),
        (&[(1, one), (2, one)], ReconfigureRefused::KnownKey),
        (&[(1, &KEYS.clients[0])], ReconfigureRefused::KnownKey),
        (&[(1, &KEYS.replicas[0])], ReconfigureRefused::KnownKey),
    ] {
        assert_eq!(with_keys(&chain, keys), Err(why));
    }
    assert!(with_keys(&chain, &[(1, one), (2, two)]).is_ok());
}

#[tokio::test]
async fn a_client_can_run_on_the_thread_of_its_caller() {
    let mut cluster = Cluster::start(false).await;
    let setup = cluster.client_setup(0);
    let sum = async { add(&Client::connect_local(setup).unwrap(), 1).await };
    assert_eq!(tokio::task::LocalSet::new().run_until(sum).await, 1);
}
