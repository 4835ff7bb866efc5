//! A member's front and its duties, as clients and strangers see them.

use crate::{
    parties::{Parties, audit, eventually},
    table::{ada, voter},
};
use quorate_group::{Error, INPUT_BYTES_MAX, Key, Request, member::Setup};
use std::{net::IpAddr, num::NonZero, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
};

async fn connect(from: [u8; 4], address: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind((IpAddr::from(from), 0).into()).expect("it is on loopback");
    socket.connect(address.parse().expect("an address")).await.expect("it listens")
}

/// The whole answer to a request in plain HTTP. `head` is its first line and further headers.
async fn ask(from: [u8; 4], address: &str, head: &str, body: &[u8]) -> String {
    let mut stream = connect(from, address).await;
    let length = if head.contains("content-length") {
        String::new()
    } else {
        format!("content-length: {}\r\n", body.len())
    };
    let request = format!(
        "{}\r\nhost: member\r\nconnection: close\r\n{length}\r\n",
        head.replacen('\n', " HTTP/1.1\r\n", 1)
    );
    let mut answer = Vec::new();
    let _ = stream.write_all(&[request.as_bytes(), body].concat()).await;
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into_owned()
}

const HERE: [u8; 4] = [127, 0, 0, 1];
const POST: &str = "POST /v1/calls\naccept: */*";

#[tokio::test]
async fn the_front_answers_plain_http_and_says_what_is_wrong() {
    let mut parties = Parties::found();
    parties.start(0);
    let (client, address) = (parties.client(), parties.file.cards()[0].address.clone());
    let get = async |path: &str| ask(HERE, &address, &format!("GET {path}\naccept: */*"), b"").await;
    assert!(get("/readyz").await.starts_with("HTTP/1.1 503"), "it is alone");
    (1..4).for_each(|party| parties.start(party));
    eventually("it is ready", async || get("/readyz").await.starts_with("HTTP/1.1 200")).await;

    let call = client.sign(&ada(), Request::new("add", "1")).expect("it is short").signed;
    let answer = ask(HERE, &address, POST, &[&call[..], b"\r\n"].concat()).await;
    assert!(
        answer.contains("access-control-allow-origin: *") && answer.contains(r#"{"verdict":"#),
        "{answer}"
    );
    let forged = [&call[..call.len() - 4], b"AAAA"].concat();
    let large = client
        .sign(&ada(), Request::new("_approve", vec![0; INPUT_BYTES_MAX as usize + 1]))
        .expect("a vote")
        .signed;
    let wrong = [
        (POST, &b"{}"[..], "400", "compact JWS"),
        (POST, &forged, "400", "signature"),
        (POST, &large, "403", "only a voter"),
        ("POST /v1/calls\ncontent-length: 99000000", b"", "413", "over the limit"),
        ("GET /v1/calls\naccept: */*", b"", "405", "takes POST"),
        ("GET /\naccept: */*", b"", "404", "/v1/calls"),
        ("GET /v1/log?from=0&before=1\naccept: */*", b"", "403", "--reader"),
    ];
    for (head, body, status, why) in wrong {
        let answer = ask(HERE, &address, head, body).await;
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")) && answer.contains(why),
            "{head}: {answer}"
        );
    }
    eventually("the metrics have the call", async || {
        get("/metrics").await.contains("quorate_member_archived_entries 2")
    })
    .await;

    parties.stop(2).await;
    parties.stop(3).await;
    eventually("it misses the quorum", async || {
        get("/readyz").await.contains("connected to too few members")
    })
    .await;
}

#[tokio::test]
async fn the_log_is_for_members_voters_and_named_readers() {
    let mut parties = Parties::found();
    let auditor = Key::generate();
    for party in 0..4 {
        let mut setup = parties.setup(party);
        setup.readers = vec![auditor.public()];
        parties.start_as(party, setup, |service, _| service);
    }
    let client = parties.client();
    // A program can move a call to another thread.
    let caller = parties.client();
    let called = tokio::spawn(async move { caller.call(&ada(), "add", b"1").await }).await;
    let head = called.expect("no panic").expect("it answers").verdict().head;
    for key in [&auditor, &voter(2)] {
        assert_eq!(client.log(key, 0, head, drop).await.expect("it may").count(), 2);
    }
    let refused = client.log(&ada(), 0, head, drop).await;
    assert!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
    // Whoever gets a receipt of a voter's call has a JWS of that voter.
    let call = client.sign(&voter(2), Request::new("count", "").read()).expect("it is short").signed;
    let head =
        format!("GET /v1/log?from=0&before=1\nauthorization: Bearer {}", String::from_utf8_lossy(&call));
    assert!(ask(HERE, &parties.file.cards()[0].address, &head, b"").await.starts_with("HTTP/1.1 403"));
}

#[tokio::test]
async fn a_stranger_that_floods_leaves_room_for_others() {
    let mut parties = Parties::found();
    let mut setup = parties.setup(0);
    setup.rate = NonZero::new(5).expect("it is not zero");
    parties.start_as(0, setup, |service, _| service);
    let address = parties.file.cards()[0].address.clone();
    let status = async |from| {
        ask(from, &address, "GET /v1/group\naccept: */*", b"")
            .await
            .chars()
            .skip(9)
            .take(3)
            .collect::<String>()
    };
    eventually("it has started", async || status(HERE).await == "200").await;
    eventually("the flood is refused", async || {
        futures::future::join_all((0..20).map(|_| status([127, 0, 0, 2]))).await.contains(&"429".into())
    })
    .await;
    assert_eq!(status([127, 0, 0, 3]).await, "200");
    // A large body counts against the following seconds.
    ask([127, 0, 0, 4], &address, POST, &vec![b'x'; 8 << 20]).await;
    assert_eq!(status([127, 0, 0, 4]).await, "429");
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_stranger_can_not_use_up_a_members_quota() {
    let mut parties = Parties::found();
    let mut setup = parties.setup(0);
    setup.rate = Setup::RATE;
    parties.start_as(0, setup, |service, _| service);
    (1..3).for_each(|party| parties.start(party));
    let (client, address) = (parties.client(), parties.file.cards()[0].address.clone());
    let echo = Request::new("echo", vec![b'x'; INPUT_BYTES_MAX as usize]);
    for (stranger, request) in [([127, 0, 0, 2], echo.clone()), ([127, 0, 0, 3], echo.read())] {
        let large = client.sign(&ada(), request).expect("it fits");
        let is_refused = async || ask(stranger, &address, POST, &large.signed).await.contains("its share");
        eventually("the stranger has used up its share", is_refused).await;
        assert!(ask(HERE, &address, POST, &large.signed).await.starts_with("HTTP/1.1 200"));
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn slow_readers_of_one_address_hold_only_its_share_of_the_memory() {
    const PAGE: &str = "GET /v1/log?from=1&before=2";
    let mut parties = Parties::found();
    let mut setup = parties.setup(0);
    (setup.rate, setup.is_log_public) = (Setup::RATE, true);
    parties.start_as(0, setup, |service, _| service);
    (1..3).for_each(|party| parties.start(party));
    let (client, address) = (parties.client(), parties.file.cards()[0].address.clone());
    // The entry has 8 MiB, which is more than the buffers of a socket take.
    client.call(&voter(0), "_approve", &vec![0; 6 << 20]).await.expect("it answers");
    let is_served = async |from| {
        ask(from, &address, &format!("{PAGE}\naccept: */*"), b"").await.starts_with("HTTP/1.1 200")
    };
    eventually("it has the entry", async || is_served(HERE).await).await;
    let (mut readers, mut statuses) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        let (mut reader, mut line) = (connect([127, 0, 0, 2], &address).await, [0; 12]);
        reader.write_all(format!("{PAGE} HTTP/1.1\r\nhost: member\r\n\r\n").as_bytes()).await.expect("sent");
        reader.read_exact(&mut line).await.expect("it answers");
        statuses.push(String::from_utf8_lossy(&line[9..]).into_owned());
        readers.push(reader);
    }
    assert_eq!(statuses, ["200", "200", "429", "429"]);
    assert!(is_served([127, 0, 0, 3]).await);
    drop(readers);
    eventually("the room is free again", async || is_served([127, 0, 0, 2]).await).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn alarms_ring_and_a_member_that_was_away_copies_the_log_in_pages() {
    let mut parties = Parties::found();
    (0..3).for_each(|party| parties.start(party));
    let client = parties.client();
    client.call(&ada(), "later", b"").await.expect("it answers");
    let count = async || client.request(&ada(), Request::new("count", "").read()).await.expect("it answers");
    eventually("the alarm has rung", async || count().await.output().is_ok_and(|count| count == "10")).await;
    for _ in 0..6 {
        client.call(&ada(), "echo", &[b'x'; INPUT_BYTES_MAX as usize]).await.expect("it answers");
    }
    // The entries leave the state, and a checkpoint without them is all that the fourth member can fetch.
    let archived = async || {
        client
            .status()
            .await
            .expect("it answers")
            .0
            .seats
            .all
            .iter()
            .filter(|seat| seat.archived == 9)
            .count()
    };
    eventually("three members have archived all", async || archived().await == 3).await;
    for _ in 0..300 {
        count().await;
    }
    parties.start(3);
    eventually("the fourth has, too", async || archived().await == 4).await;
    client.prefer(3);
    let (audited, _) = audit(&client).await;
    assert_eq!((audited.entries, audited.alarms), (9, 1));
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_client_tells_a_call_that_was_never_sent_from_one_without_an_answer() {
    let mut parties = Parties::found();
    let client = parties.client().timeout(Duration::from_secs(2));
    let call = client.sign(&ada(), Request::new("add", "1")).expect("it is short");
    assert!(matches!(client.send(&call).await, Err(Error::Unreachable(_))));
    (0..2).for_each(|party| parties.start(party));
    assert!(
        matches!(client.send(&call).await, Err(Error::TimedOut { call: Some(open), .. }) if *open == call)
    );
    parties.start(2);
    assert_eq!(parties.client().send(&call).await.expect("it answers").output().expect("it succeeds"), "1");
    assert_eq!(audit(&parties.client()).await.0.calls, 1);
}
