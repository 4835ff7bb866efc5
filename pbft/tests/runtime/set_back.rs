//! Tests clients and replicas whose peers know session keys from the future: what is left of an earlier life when the
//! clock was set back.

use quorate_pbft::{
    crypto::{Keychain, Principal},
    message::wire,
};

use super::{
    strangers::{Greeted, receive, send, tomorrow},
    *,
};

/// The encoded key of an earlier life.
pub(super) fn former_key(me: Principal, identity: &Identity, epoch: u64) -> Bytes {
    let configuration = configuration();
    let mut keychain =
        Keychain::new(configuration.scope(), configuration.public_keys(), me, identity.clone());
    wire::encode_new_key(keychain.renew(epoch, [9; 32]))
}

impl Cluster {
    /// A life of client 0 joins a replica with a key of this epoch, and ends.
    async fn knows_epoch(&self, index: u32, epoch: u64) {
        let before = self.status(index as usize).borrow().clients;
        let life = Greeted::new(self.address(index), Principal::Client(ClientId(0)), &KEYS.clients[0]).await;
        let life = life.join(index, epoch).await;
        self.until(index as usize, |status| status.clients > before).await;
        drop(life);
        self.until(index as usize, |status| status.clients == before).await;
    }

    pub(super) async fn all_have_clients(&self, count: usize) {
        for index in 0..4 {
            self.until(index, |status| status.clients == count).await;
        }
    }
}

/// Replicas that restarted know no key, and those that were away know that of another life.
#[tokio::test]
async fn a_client_joins_all_replicas_whichever_later_keys_they_know() {
    let (later, none) = (Some, None);
    for known in [[later(0); 4], [none, none, none, later(0)], [later(0), later(1), later(2), none]] {
        let (mut cluster, epoch) = (Cluster::start(false).await, tomorrow());
        for (index, offset) in (0..).zip(known) {
            if let Some(offset) = offset {
                cluster.knows_epoch(index, epoch + offset).await;
            }
        }
        let client = cluster.client(0);
        cluster.all_have_clients(1).await;
        cluster.stop(1).await;
        assert_eq!(add(&client, 1).await, 1, "{known:?}");
    }
}

/// The client continues with the epoch after the one of replica 0, which replica 3 knows from another life.
#[tokio::test]
async fn a_client_joins_a_late_replica_that_knows_another_key_of_its_epoch() {
    let (mut cluster, epoch) = (Cluster::start(false).await, tomorrow());
    cluster.knows_epoch(0, epoch).await;
    cluster.knows_epoch(3, epoch + 1).await;
    let (book, peers) = watch::channel(cluster.book.borrow().clone());
    book.send_modify(|book| book.remove(ReplicaId(3)));
    let client = Client::connect(ClientSetup { peers, ..cluster.client_setup(0) }).unwrap();
    assert_eq!(add(&client, 1).await, 1);
    book.send_modify(|book| book.set(ReplicaId(3), cluster.address(3)));
    cluster.all_have_clients(1).await;
    cluster.stop(1).await;
    assert_eq!(add(&client, 1).await, 2);
}

#[tokio::test]
async fn a_client_with_an_earlier_key_does_not_disturb_the_others_of_its_link() {
    let mut cluster = Cluster::start(false).await;
    for index in 0..4 {
        cluster.knows_epoch(index, tomorrow()).await;
    }
    let ClientSetup { configuration, peers, seed, transport, .. } = cluster.client_setup(0);
    let link = Link::connect(LinkSetup { configuration, peers, seed, transport }).unwrap();
    let client = |index: u32| {
        let identity = KEYS.clients[index as usize].clone();
        link.client(ClientId(index), identity, Incarnation(1), ClientSettings::default(), PATIENCE).unwrap()
    };
    let other = client(1);
    assert_eq!(add(&other, 1).await, 1);
    assert_eq!(add(&client(0), 1).await, 2);
    assert_eq!(add(&other, 1).await, 3);
    cluster.all_have_clients(2).await;
    for index in 0..4 {
        assert_eq!(cluster.status(index).borrow().refused.get("unproven"), None);
    }
}

#[tokio::test]
async fn a_client_renews_its_key_while_its_clock_is_behind() {
    let mut cluster = Cluster::start(false).await;
    let epoch = tomorrow();
    cluster.knows_epoch(0, epoch).await;
    (cluster.transport.key_period, cluster.transport.key_grace) =
        (Duration::from_millis(100), Duration::ZERO);
    let client = cluster.client(0);
    cluster.all_have_clients(1).await;
    // Replica 0 shows the latest key to whoever comes with an earlier one.
    let renewed = async {
        loop {
            let life = Greeted::new(cluster.address(0), Principal::Client(ClientId(0)), &KEYS.clients[0]);
            let shown = receive(&mut life.await.join(0, 1).await).await;
            if wire::decode_new_key(Bytes::from(shown).slice(1..)).unwrap().epoch > epoch + 1 {
                return;
            }
        }
    };
    timeout(PATIENCE, renewed).await.expect("in time");
    assert_eq!(add(&client, 1).await, 1);
}

/// Somebody has recorded the key of an earlier life, which the replicas have forgotten since.
#[tokio::test]
async fn a_repeated_key_of_an_earlier_life_does_not_lock_out_the_present_one() {
    let mut cluster = Cluster::start(false).await;
    let (client, me) = (cluster.client(0), Principal::Client(ClientId(0)));
    assert_eq!(add(&client, 1).await, 1);
    let join = [b"\x02", &[0; 16][..], &former_key(me, &KEYS.clients[0], tomorrow())].concat();
    for index in 0..4 {
        let mut stranger = Greeted::new(cluster.address(index), me, &KEYS.clients[1]).await.stream;
        send(&mut stranger, &join).await;
        cluster.until(index as usize, |status| status.refused.contains_key("unproven")).await;
    }
    assert_eq!(add(&client, 1).await, 2);
}

/// An earlier process of the client still runs, and connects again.
#[tokio::test]
async fn a_client_does_not_take_the_sessions_back_from_its_successor() {
    let transport =
        TransportSettings { greeting_timeout: Duration::from_secs(1), ..TransportSettings::default() };
    let mut cluster = Cluster::start_with(true, transport).await;
    cluster.stop(3).await; // so each of the others answers
    let (book, peers) = watch::channel(cluster.book.borrow().clone());
    let former = Client::connect(ClientSetup { peers, ..cluster.client_setup(0) }).unwrap();
    assert_eq!(add(&former, 1).await, 1);
    // It does not know the new addresses, so no replica can tell it that it is superseded.
    for index in 0..3 {
        cluster.stop(index as usize).await;
        cluster.start_replica(index, false).await;
    }
    let successor = ClientSetup { incarnation: Incarnation(2), ..cluster.client_setup(0) };
    let successor = Client::connect(successor).unwrap();
    assert_eq!(add(&successor, 1).await, 2);
    book.send_modify(|book| book.set(ReplicaId(1), cluster.address(1)));
    cluster.until(1, |status| status.refused.contains_key("unproven")).await;
    assert_eq!(add(&successor, 1).await, 3);
}

/// The successor has an earlier build.
#[tokio::test]
async fn a_client_does_not_take_the_session_of_a_successor_that_names_no_incarnation() {
    let transport =
        TransportSettings { greeting_timeout: Duration::from_secs(1), ..TransportSettings::default() };
    let mut cluster = Cluster::start_with(true, transport).await;
    cluster.stop(3).await; // so each of the others answers
    let (book, peers) = watch::channel(cluster.book.borrow().clone());
    let former = Client::connect(ClientSetup { peers, ..cluster.client_setup(0) }).unwrap();
    assert_eq!(add(&former, 1).await, 1);
    cluster.stop(1).await;
    cluster.start_replica(1, false).await;
    cluster.knows_epoch(1, tomorrow()).await;
    book.send_modify(|book| book.set(ReplicaId(1), cluster.address(1)));
    cluster.until(1, |status| status.refused.contains_key("unproven") || status.clients > 0).await;
    assert_eq!(cluster.status(1).borrow().clients, 0);
}

/// All replicas have restarted, so only the client remembers the later key of replica 0.
#[tokio::test]
async fn a_client_shows_a_replica_the_key_of_its_earlier_life() {
    let mut cluster = Cluster::new(false, TransportSettings::default());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    cluster.book.send_modify(|book| book.set(ReplicaId(0), listener.local_addr().unwrap()));
    let client = cluster.client(0);
    let former = former_key(Principal::Replica(ReplicaId(0)), &KEYS.replicas[0], tomorrow());
    let (mut life, _) = timeout(PATIENCE, listener.accept()).await.expect("in time").unwrap();
    let hello = receive(&mut life).await;
    send(&mut life, &[&hello[..], &former].concat()).await;
    assert_eq!(receive(&mut life).await[0], 5, "the client joins with its incarnation");
    drop((life, listener));
    cluster.start_all().await;
    cluster.stop(3).await;
    assert_eq!(add(&client, 1).await, 1, "the answer of replica 0 is needed");
}
