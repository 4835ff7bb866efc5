//! Tests the transport between loopback and a round trip of 300 ms.

use bytes::BytesMut;
use quorate_pbft::runtime::{Broken, Protection, Secure, Session};
use tokio::{
    net::tcp::{OwnedReadHalf, OwnedWriteHalf},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::*;

const FAR: Duration = Duration::from_millis(300);

/// Passes bytes on after a delay, without limiting their rate.
async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration) {
    let (sent, mut on_the_way) = mpsc::unbounded_channel();
    let read = async move {
        let mut bytes = BytesMut::new();
        while from.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
            let _ = sent.send((Instant::now() + delay, bytes.split()));
            bytes.reserve(1 << 14);
        }
    };
    let write = async move {
        while let Some((due, bytes)) = on_the_way.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await?;
        }
        std::io::Result::Ok(())
    };
    let _ = tokio::join!(read, write);
}

/// An address at which `target` seems to be a round trip away.
async fn distant(target: SocketAddr, round_trip: Duration) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            tokio::spawn(async move {
                // TCP's handshake takes three trips, and the first bytes arrive with the third.
                sleep(round_trip * 3 / 2).await;
                let mut first = vec![0; 1 << 12];
                let (mut from_near, to_near) = near.into_split();
                let count = from_near.read(&mut first).await?;
                let (from_far, mut to_far) = TcpStream::connect(target).await?.into_split();
                to_far.write_all(&first[..count]).await?;
                let delay = round_trip / 2;
                tokio::join!(carry(from_near, to_far, delay), carry(from_far, to_near, delay));
                std::io::Result::Ok(())
            });
        }
    });
    address
}

/// A protection that hides nothing, and has the three flights of TLS 1.3, each of one byte.
#[derive(Debug)]
struct Flights;

/// The remaining steps of one end: `true` sends a flight, `false` awaits one.
struct Steps(&'static [bool]);

impl Secure for Flights {
    fn dial(&self, _: ReplicaId) -> Box<dyn Session> {
        Box::new(Steps(&[true, false, true]))
    }

    fn accept(&self) -> Box<dyn Session> {
        Box::new(Steps(&[false, true, false]))
    }
}

impl Session for Steps {
    fn open(
        &mut self,
        wire: &mut BytesMut,
        plain: &mut BytesMut,
        answer: &mut BytesMut,
    ) -> Result<(), Broken> {
        while let Some((sends, rest)) = self.0.split_first() {
            match sends {
                true => answer.extend_from_slice(b"!"),
                false if wire.is_empty() => return Ok(()),
                false => drop(wire.split_to(1)),
            }
            self.0 = rest;
        }
        plain.unsplit(wire.split());
        Ok(())
    }

    fn seal(&mut self, plain: &[u8], wire: &mut BytesMut) -> Result<(), Broken> {
        wire.extend_from_slice(plain);
        Ok(())
    }

    fn is_ready(&self) -> bool {
        self.0.is_empty()
    }
}

impl Cluster {
    /// Connects a client with these round trips to the replicas.
    async fn distant_client(&mut self, index: u32, round_trips: [Duration; 4]) -> Client {
        let mut book = AddressBook::default();
        for (replica, round_trip) in (0..).zip(round_trips) {
            book.set(ReplicaId(replica), distant(self.address(replica), round_trip).await);
        }
        Client::connect(ClientSetup { peers: watch::channel(book).1, ..self.client_setup(index) }).unwrap()
    }
}

/// Strangers take all places, send `said` and nothing more, and come back whenever they are closed.
async fn clients_get_past(said: &'static [u8], protection: Protection) {
    let transport = TransportSettings { connections_max: 8, protection, ..TransportSettings::default() };
    let mut cluster = Cluster::start_with(false, transport).await;
    for index in 0..4 {
        cluster.until(index, |status| status.connected.len() == 3).await;
    }
    let (mut strangers, (closed, mut was_closed)) = (JoinSet::new(), watch::channel([false; 4]));
    for index in (0..4).flat_map(|index| [index; 20]) {
        let (address, closed) = (cluster.address(index), closed.clone());
        strangers.spawn(async move {
            while let Ok(mut stream) = TcpStream::connect(address).await {
                let _ = stream.write_all(said).await;
                let _ = stream.read_to_end(&mut Vec::new()).await;
                closed.send_modify(|closed| closed[index as usize] = true);
            }
        });
    }
    timeout(PATIENCE, was_closed.wait_for(|closed| *closed == [true; 4])).await.unwrap().unwrap();
    for (index, round_trip) in (0..).zip([Duration::ZERO, FAR]) {
        let client = cluster.distant_client(index, [round_trip; 4]).await;
        assert_eq!(add(&client, 1).await, u64::from(index) + 1);
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn silent_connections_do_not_keep_distant_clients_out() {
    clients_get_past(b"", Protection(None)).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn silent_connections_do_not_keep_distant_clients_out_of_a_protected_group() {
    clients_get_past(b"", Protection(Some(Arc::new(Flights)))).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn handshakes_that_stall_do_not_keep_distant_clients_out() {
    clients_get_past(b"!", Protection(Some(Arc::new(Flights)))).await;
}

/// The link does not wait for the primary, so the first request can't reach it, and has no MAC for it.
#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_client_that_is_far_from_the_primary_alone_is_answered() {
    let mut cluster = Cluster::start(false).await;
    let client = cluster.distant_client(0, [FAR, Duration::ZERO, Duration::ZERO, Duration::ZERO]).await;
    count(&client, 1..=3).await;
}
