//! A replica that lies in its answers beside consensus. `src/node/question.rs` has their format.

use std::{
    io::{self, Read, Write},
    sync::{Arc, Mutex},
    thread,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use quorate_pbft::{
    crypto::{Identity, tls},
    node::GroupFile,
};
use rustls::{ServerConnection, StreamOwned};

use super::*;

const CLAIM: u8 = 0;
const RENEW: u8 = 1;
const CHECKPOINT: u8 = 3;
const PART: u8 = 4;

const FORBIDDEN: u8 = 1;
const GRANTED: u8 = 3;
const TAKEN: u8 = 4;
const DATA: u8 = 5;
const STABLE: u8 = 8;

/// The answers to kinds of questions, and the kinds that were asked since they were set.
#[derive(Default)]
struct Lies {
    answers: Vec<(u8, Vec<u8>)>,
    asked: Vec<u8>,
}

/// Stands in for the replica `d`, with its key, and takes no part in consensus.
#[derive(Clone, Default)]
struct Liar(Arc<Mutex<Lies>>);

impl Liar {
    /// Also starts the three correct replicas.
    async fn join(home: &Home) -> (Self, Vec<Replica<Bank>>) {
        let mut replicas = Vec::new();
        for name in &NAMES[..3] {
            replicas.push(home.start(name).await.unwrap());
        }
        let pem = fs::read_to_string(home.path("d/private.key")).unwrap();
        let key = BASE64_STANDARD
            .decode(pem.lines().filter(|line| !line.starts_with('-')).collect::<String>())
            .unwrap();
        let clients = GroupFile::read(home.file()).unwrap().chain().latest().clients.clone();
        let clients = tls::Pinned::new(clients.iter().map(|key| key.to_der()));
        let settings =
            tls::server(&tls::own(&Identity::from_pkcs8(&key).unwrap()).unwrap(), Some(clients)).unwrap();
        let file: toml::Table = fs::read_to_string(home.file()).unwrap().parse().unwrap();
        let listener =
            tokio::net::TcpListener::bind(file["replicas"]["d"]["address"].as_str().unwrap()).await.unwrap();
        let liar = Self::default();
        let shared = liar.clone();
        tokio::spawn(async move {
            loop {
                let socket = listener.accept().await.unwrap().0.into_std().unwrap();
                socket.set_nonblocking(false).and(socket.set_nodelay(true)).unwrap();
                let stream = StreamOwned::new(ServerConnection::new(Arc::clone(&settings)).unwrap(), socket);
                let liar = shared.clone();
                thread::spawn(move || liar.answer(stream));
            }
        });
        (liar, replicas)
    }

    fn answer(&self, mut stream: impl Read + Write) -> io::Result<u64> {
        loop {
            let mut frame = [0; 22];
            stream.read_exact(&mut frame)?;
            let [18, 0, 0, 0, aside, kind, ..] = frame else { return io::copy(&mut stream, &mut io::sink()) };
            let mut lies = self.0.lock().unwrap();
            lies.asked.push(kind);
            let answer = lies
                .answers
                .iter()
                .find(|(known, _)| *known == kind)
                .map_or(vec![FORBIDDEN], |(_, answer)| answer.clone());
            drop(lies);
            stream.write_all(
                &[&u32::try_from(answer.len() + 1).unwrap().to_le_bytes()[..], &[aside], &answer].concat(),
            )?;
        }
    }

    fn says(&self, answers: impl Into<Vec<(u8, Vec<u8>)>>) {
        *self.0.lock().unwrap() = Lies { answers: answers.into(), asked: Vec::new() };
    }

    fn was_asked(&self, kind: u8) -> bool {
        self.0.lock().unwrap().asked.contains(&kind)
    }
}

fn answer(kind: u8, rest: &[u8]) -> Vec<u8> {
    [&[kind], rest].concat()
}

#[tokio::test]
async fn a_liar_neither_withholds_a_seat_nor_grants_one_twice_nor_uses_up_its_incarnations() {
    let home = Home::new();
    let (liar, _replicas) = Liar::join(&home).await;
    let highest = answer(GRANTED, &u64::MAX.to_be_bytes());
    let mut clients = Vec::new();
    for lie in [vec![FORBIDDEN], vec![TAKEN], vec![GRANTED], highest] {
        liar.says([(CLAIM, lie.clone()), (RENEW, lie)]);
        clients.push(home.client("app").await.unwrap());
    }
    assert!(matches!(home.client("app").await, Err(Error::NoSeat(4))) && liar.was_asked(CLAIM));
    for (client, balance) in clients.iter().zip(1..) {
        count(client, [balance]).await;
    }
    for balance in 5..=10 {
        count(&home.client("single").await.unwrap(), [balance]).await;
    }
}

#[tokio::test]
async fn a_liar_passes_off_no_outdated_altered_short_or_endless_backup() {
    let home = Home::new();
    let (liar, _replicas) = Liar::join(&home).await;
    let client = home.client("app").await.unwrap();
    count(&client, [1]).await;
    let mut outdated = Vec::new();
    client.backup().await.unwrap().write_to(&mut outdated).unwrap();
    let mut altered = outdated.clone();
    altered[outdated.windows(3).rposition(|name| name == b"ann").unwrap()] = b'A';
    let mut endless = outdated.clone();
    endless.resize(1 << 20, 1);
    let mut balances = 2..;
    for lie in [&outdated[..], &altered, &outdated[..outdated.len() / 2], &endless] {
        // The smallest backup is tried first, if its replica is among the first three that answer.
        liar.says([(CHECKPOINT, answer(STABLE, &[0; 8])), (PART, answer(DATA, lie))]);
        soon(async {
            while !liar.was_asked(PART) {
                let balance = balances.next().unwrap();
                count(&client, [balance]).await;
                assert_eq!(client.snapshot().await.unwrap().0.accounts["ann"], balance);
            }
        })
        .await;
    }
}
