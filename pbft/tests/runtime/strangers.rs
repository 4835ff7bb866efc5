//! Tests whom a replica lets in: strangers, peers with another configuration, and more clients than fit.

use quorate_pbft::{
    crypto::{Domain, Keychain, Kind, Principal},
    message::wire,
};

use super::*;

/// A stranger opens connections and says nothing. They may stay for an hour, unless somebody else needs the place.
#[tokio::test]
async fn silent_connections_do_not_keep_clients_out() {
    let greeting_timeout = Duration::from_secs(3600);
    let transport =
        TransportSettings { connections_max: 8, greeting_timeout, ..TransportSettings::default() };
    let mut cluster = Cluster::start_with(false, transport).await;
    let before = cluster.client(0);
    assert_eq!(add(&before, 1).await, 1);
    let mut silent = Vec::new();
    for address in (0..4).flat_map(|index| [cluster.address(index); 20]) {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let late = cluster.client(1);
    assert_eq!(add(&late, 2).await, 3);
    assert_eq!(add(&before, 3).await, 6, "whoever has joined stays");
    let closed = timeout(PATIENCE, silent[0].read(&mut [0])).await.expect("the oldest made room");
    assert_eq!(closed.unwrap_or(0), 0);
}

#[tokio::test]
async fn replicas_find_each_other_however_few_connections_they_accept() {
    let transport = TransportSettings { connections_max: 1, ..TransportSettings::default() };
    let mut cluster = Cluster::start_with(false, transport).await;
    for index in 0..4 {
        cluster.until(index, |status| status.connected.len() == 3).await;
    }
    let _client = cluster.client(0);
    cluster.until(0, |status| status.refused.contains_key("full")).await;
}

/// The group would work for now, but halt as soon as two such replicas have to agree with the others about the members.
#[tokio::test]
async fn a_replica_with_another_genesis_is_refused_and_named() {
    let mut cluster = Cluster::new(false, TransportSettings::default());
    let other = Configuration { clients: configuration().clients[..1].to_vec(), ..configuration() };
    for (index, genesis) in (0..).zip([configuration(), configuration(), configuration(), other]) {
        cluster.genesis = genesis;
        cluster.replicas.push(None);
        cluster.start_replica(index, true).await;
    }
    let others = |index: usize| cluster.replicas[index].as_ref().unwrap().details();
    for (index, expected) in [(0, vec![3]), (1, vec![3]), (2, vec![3]), (3, vec![0, 1, 2])] {
        let all = |details: &ReplicaDetails| {
            let mut named: Vec<_> = details.other_genesis.iter().map(|id| id.0).collect();
            named.sort_unstable();
            named == expected
        };
        timeout(PATIENCE, others(index).wait_for(all)).await.expect("in time").expect("it runs");
    }
    // It keeps trying.
    cluster.until(0, |status| status.refused.get("genesis") >= Some(&7)).await;
    let client = cluster.client(0);
    assert_eq!(add(&client, 1).await, 1, "the others work");

    cluster.stop(3).await;
    cluster.genesis = configuration();
    cluster.start_replica(3, true).await;
    for replica in cluster.replicas.iter().flatten() {
        let mut details = replica.details();
        let repaired = details.wait_for(|details| details.other_genesis.is_empty());
        timeout(PATIENCE, repaired).await.expect("in time").expect("it runs");
    }
}

/// A connection that was greeted, but has not joined.
pub(super) struct Greeted {
    pub(super) stream: TcpStream,
    keychain: Keychain,
    nonce: Vec<u8>,
}

impl Greeted {
    pub(super) async fn new(address: SocketAddr, me: Principal, identity: &Identity) -> Self {
        let configuration = configuration();
        let mut stream = TcpStream::connect(address).await.unwrap();
        let hello = [b"\x01QPBF\x03\x03", &configuration.group.0[..], &[0; 32]].concat();
        send(&mut stream, &hello).await;
        let hello = receive(&mut stream).await;
        let (start, new_key) = hello.split_at(7 + 16 + 32);
        let (scope, keys) = (configuration.scope(), configuration.public_keys());
        let mut keychain = Keychain::new(scope, keys, me, identity.clone());
        keychain.accept(&wire::decode_new_key(Bytes::copy_from_slice(new_key)).unwrap()).unwrap();
        Self { stream, keychain, nonce: start[7 + 16..].to_vec() }
    }

    pub(super) async fn join(self, acceptor: u32, epoch: u64) -> TcpStream {
        self.join_as(acceptor, epoch, None).await
    }

    pub(super) async fn join_as(mut self, acceptor: u32, epoch: u64, incarnation: Option<u64>) -> TcpStream {
        let (kind, named) = incarnation.map_or((2, Vec::new()), |number| (5, number.to_le_bytes().to_vec()));
        let new_key = wire::encode_new_key(self.keychain.renew(epoch, [9; 32]));
        let (acceptor, joining) = (Principal::Replica(ReplicaId(acceptor)), Domain::new(Kind::NewKey, 0));
        let tag = self.keychain.tag(acceptor, joining, &[&self.nonce[..], &named].concat());
        send(&mut self.stream, &[&[kind], &tag.0[..], &named, &new_key].concat()).await;
        self.stream
    }
}

pub(super) async fn send(stream: &mut TcpStream, frame: &[u8]) {
    stream.write_all(&u32::try_from(frame.len()).unwrap().to_le_bytes()).await.unwrap();
    stream.write_all(frame).await.unwrap();
}

pub(super) async fn receive(stream: &mut TcpStream) -> Vec<u8> {
    let length = timeout(PATIENCE, stream.read_u32_le()).await.expect("in time").unwrap();
    let mut frame = vec![0; length as usize];
    stream.read_exact(&mut frame).await.unwrap();
    frame
}

/// The epoch of a session key that is made in a day.
pub(super) fn tomorrow() -> u64 {
    Incarnation::from_clock().0 + 86_400_000_000
}

/// Session keys have epochs, which the clock gives, and others refuse earlier ones.
#[tokio::test]
async fn a_replica_whose_clock_was_set_back_can_join_again() {
    let mut cluster = Cluster::new(false, TransportSettings::default());
    cluster.replicas.resize_with(4, || None);
    let place = ReplicaId(3);
    for index in 0..3 {
        cluster.start_replica(index, true).await;
        let former = Greeted::new(cluster.address(index), Principal::Replica(place), &KEYS.replicas[3]).await;
        let former = former.join(index, tomorrow()).await;
        cluster.until(index as usize, |status| status.connected.contains(&place)).await;
        drop(former);
        cluster.until(index as usize, |status| !status.connected.contains(&place)).await;
    }
    cluster.start_replica(3, true).await;
    cluster.stop(0).await;
    assert_eq!(add(&cluster.client(0), 1).await, 1, "its vote is needed");
}

/// Somebody at the address of replica 1 makes replica 0 renew its key.
#[tokio::test]
async fn a_peer_that_was_greeted_before_a_renewal_receives_the_new_key() {
    let mut cluster = Cluster::new(false, TransportSettings::default());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    cluster.book.send_modify(|book| book.set(ReplicaId(1), listener.local_addr().unwrap()));
    cluster.replicas.push(None);
    cluster.start_replica(0, true).await;
    let (address, client) = (cluster.address(0), |index| Principal::Client(ClientId(index)));
    let mut early = Greeted::new(address, client(0), &KEYS.clients[0]).await.join(0, 1).await;
    let late = Greeted::new(address, client(1), &KEYS.clients[1]).await;

    let (configuration, me) = (configuration(), Principal::Replica(ReplicaId(0)));
    let (scope, keys) = (configuration.scope(), configuration.public_keys());
    let mut former = Keychain::new(scope, keys, me, KEYS.replicas[0].clone());
    let former = wire::encode_new_key(former.renew(tomorrow(), [9; 32]));
    let (mut dialled, _) = timeout(PATIENCE, listener.accept()).await.expect("in time").unwrap();
    send(&mut dialled, &[b"\x03", &former[..]].concat()).await;
    let renewed = receive(&mut early).await;
    assert_eq!(receive(&mut late.join(0, 1).await).await, renewed);
}
