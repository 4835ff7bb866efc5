//! Tests that only a higher incarnation with the same key ends a client's process.

use quorate_pbft::crypto::Principal;

use super::{
    clients::with_keys,
    set_back::former_key,
    strangers::{Greeted, receive, send, tomorrow},
    *,
};

const SECOND_CLIENT: Principal = Principal::Client(ClientId(1));

/// The connections of a process of client 1, which never closes them.
async fn lingering(cluster: &Cluster, incarnation: u64) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for index in 0..4 {
        let greeted = Greeted::new(cluster.address(index), SECOND_CLIENT, &KEYS.clients[1]).await;
        streams.push(greeted.join_as(index, 1, Some(incarnation)).await);
    }
    cluster.all_have_clients(1).await;
    streams
}

/// Returns when the peer has handled a frame: it closes the connection at the empty HELLO that follows.
async fn deliver(mut stream: TcpStream, frame: &[u8]) {
    send(&mut stream, frame).await;
    send(&mut stream, b"\x01").await;
    let _ = timeout(PATIENCE, stream.read_to_end(&mut Vec::new())).await.expect("in time");
}

#[tokio::test]
async fn the_incarnation_of_a_replaced_key_does_not_keep_the_next_key_out() {
    let mut cluster = Cluster::start(false).await;
    let _thief = lingering(&cluster, u64::MAX).await;
    let mut chain = Chain::new(configuration());
    let order = with_keys(&chain, &[(1, &KEYS.newcomers[0])]).unwrap();
    follow(&cluster.client(0), &mut chain, order).await;
    let owner = cluster.late_client(&chain, 1, &KEYS.newcomers[0]).unwrap();
    assert_eq!(add(&owner, 1).await, 1);
}

#[tokio::test]
async fn a_former_process_that_renews_its_key_does_not_end_its_successor() {
    let mut cluster = Cluster::start(false).await;
    let former = lingering(&cluster, 1).await;
    cluster.stop(3).await; // so each of the others answers
    let successor = ClientSetup { incarnation: Incarnation(2), ..cluster.client_setup(1) };
    let successor = Client::connect(successor).unwrap();
    assert_eq!(add(&successor, 1).await, 1);
    let renewal = [&b"\x03"[..], &former_key(SECOND_CLIENT, &KEYS.clients[1], tomorrow())].concat();
    for stream in former.into_iter().take(3) {
        deliver(stream, &renewal).await;
    }
    assert_eq!(add(&successor, 1).await, 2);
}

#[tokio::test]
async fn a_refusal_without_the_mac_of_the_replica_ends_no_client() {
    let mut cluster = Cluster::new(false, TransportSettings::default());
    let client = cluster.client(0);
    for replica in [0, 1].map(ReplicaId) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        cluster.book.send_modify(|book| book.set(replica, listener.local_addr().unwrap()));
        let recorded = former_key(Principal::Replica(replica), &KEYS.replicas[replica.index()], 1);
        let (mut impostor, _) = timeout(PATIENCE, listener.accept()).await.expect("in time").unwrap();
        let hello = receive(&mut impostor).await;
        send(&mut impostor, &[&hello[..], &recorded].concat()).await;
        deliver(impostor, &[&b"\x06"[..], &[0; 4 + 16]].concat()).await;
    }
    cluster.start_all().await;
    assert_eq!(add(&client, 1).await, 1);
}
