//! A member that has all its keys, its voter's too, and uses them against the group.

use crate::{
    parties::{Parties, audit, eventually},
    table::{ada, card, counter, voter},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use futures::future::join_all;
use http_body_util::{BodyExt, Full};
use hyper::{Response, StatusCode, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use quorate_formats::encoding::Encoded;
use quorate_group::{
    Answer, Call, Change, Entry, Event, Key, Limits, Outcome, Proposal, Request, Verdict,
    member::{Folder, Observed},
};
use quorate_pbft::{
    ClientId, Configuration, Context, Incarnation, Service, State,
    crypto::{Identity, PublicKey},
    membership::Roster,
    runtime::{Client as Relay, ClientFailed, ClientSetup},
};
use quorate_pods::liar::Liar;
use rustls::{
    ServerConfig,
    pki_types::{PrivatePkcs8KeyDer, alg_id, pem::PemObject},
    server::AlwaysResolvesServerRawPublicKeys,
    sign::{CertifiedKey, public_key_to_spki},
};
use std::{
    collections::BTreeSet,
    convert::Infallible,
    future::pending,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};
use tokio::{net::TcpListener, sync::oneshot, task::spawn_local};
use tokio_rustls::TlsAcceptor;

/// The party that lies, and the number of its tricks with calls and with the log.
const LIAR: usize = 3;
const TRICKS: usize = 10;
const LOG_TRICKS: usize = 5;

struct Enemy {
    relay: Relay,
    genesis: Configuration,
    folder: Folder,
    group: quorate_group::GroupFile,
    /// All calls that it has seen, and the last genuine answer.
    seen: Mutex<(Vec<Bytes>, Option<Answer>)>,
    calls: AtomicUsize,
    pages: AtomicUsize,
    denials: AtomicUsize,
    replica: Identity,
}

impl Enemy {
    async fn relay(&self, operation: Bytes) -> Answer {
        let reply = self
            .relay
            .call(quorate_pbft::runtime::Call::new(operation).receipt())
            .await
            .expect("the group answers it, too");
        Answer { verdict: reply.result, proof: reply.receipt.expect("it was requested").to_bytes().into() }
    }

    /// Never the answer that the client wants.
    async fn call(&self, signed: Bytes) -> Option<Answer> {
        self.seen.lock().expect("no panic").0.push(signed.clone());
        let call = Call::verify(signed.clone(), self.group.fingerprint()).expect("the client is correct");
        let genuine = async || {
            let answer = self.relay(signed.clone()).await;
            self.seen.lock().expect("no panic").1 = Some(answer.clone());
            answer
        };
        let with_proof = async |change: fn(&mut quorate_pbft::receipt::Receipt)| {
            let answer = genuine().await;
            let mut proof = quorate_pbft::receipt::Receipt::from_bytes(&answer.proof).expect("it is one");
            change(&mut proof);
            Answer { proof: proof.to_bytes().into(), ..answer }
        };
        match self.calls.fetch_add(1, Relaxed) % TRICKS {
            // It alters the outcome.
            0 => {
                let answer = genuine().await;
                let verdict = Verdict::from_bytes(answer.verdict).expect("it is one");
                Some(Answer {
                    verdict: Verdict { outcome: Outcome::Output("666".into()), ..verdict }.to_bytes(),
                    ..answer
                })
            }
            // It gives the answer to another call.
            1 => self.seen.lock().expect("no panic").1.clone(),
            // It withholds the call, or the answer.
            2 => pending().await,
            3 => (genuine().await, pending().await).1,
            // It alters the input, and shows the group's genuine verdict on that.
            4 => {
                let parts: Vec<_> = signed.split(|byte| *byte == b'.').collect();
                Some(self.relay([parts[0], b"NjY2", parts[2]].join(&b'.').into()).await)
            }
            // It signs the same request itself, as a read.
            5 => Some(
                self.relay(
                    call.request
                        .read()
                        .sign(&voter(LIAR), self.group.fingerprint(), call.expires)
                        .expect("short")
                        .signed,
                )
                .await,
            ),
            // It relays the call three times, and says that it was invalid.
            6 => (futures::join!(genuine(), genuine(), genuine()), None).1,
            7 => Some(with_proof(|proof| proof.signatures = vec![proof.signatures[0].clone(); 3]).await),
            8 => Some(with_proof(|proof| proof.signatures.truncate(2)).await),
            _ => Some(with_proof(|proof| proof.configuration = 1).await),
        }
    }

    async fn page(&self, query: &str) -> Vec<u8> {
        let before: u64 =
            query.rsplit('=').next().and_then(|number| number.parse().ok()).expect("the client is correct");
        let archive = self.folder.archive(&self.group).expect("it has one");
        eventually("it has the entries", async || archive.length().expect("it can be read") >= before).await;
        let mut entries: Vec<Entry> =
            (0..before).map(|index| archive.entry(index).expect("it is whole")).collect();
        match self.pages.fetch_add(1, Relaxed) % LOG_TRICKS {
            0 => entries[1].outcome = Outcome::Output("666".into()),
            1 => _ = entries.remove(1),
            2 => _ = entries.drain(..entries.len() - 1),
            3 => {
                entries.swap(1, 2);
                (1..entries.len()).for_each(|index| entries[index].previous = entries[index - 1].head());
            }
            _ => pending().await,
        }
        entries.iter().flat_map(|entry| entry.to_bytes().to_bytes()).collect()
    }

    /// Testifies that the log lacks a call.
    fn denial(&self, route: &str) -> Vec<u8> {
        self.denials.fetch_add(1, Relaxed);
        let statement =
            [&b"quorate testimony 1\n"[..], self.group.fingerprint(), &route.to_owned().to_bytes(), &[0, 0]];
        let signature = URL_SAFE_NO_PAD.encode(self.replica.sign(&statement.concat()).0);
        serde_json::json!({ "answer": "AAA", "signature": signature }).to_string().into()
    }

    async fn answer(&self, request: hyper::Request<Incoming>) -> Response<Full<Bytes>> {
        let body = match request.uri().query() {
            Some(_) if request.uri().path() == "/v1/outcome" => Some(self.denial(&request.uri().to_string())),
            Some(query) => Some(self.page(query).await),
            None => {
                let signed = request.into_body().collect().await.expect("the client sends it").to_bytes();
                self.call(signed).await.map(|answer| serde_json::to_vec(&answer).expect("plain data"))
            }
        };
        let status = if body.is_some() { StatusCode::OK } else { StatusCode::BAD_REQUEST };
        Response::builder().status(status).body(body.unwrap_or_default().into()).expect("it is valid")
    }

    /// Relays again all that it has ever seen, and invents duties, votes and orders.
    async fn meddle(&self, changes: u64) {
        let seen = self.seen.lock().expect("no panic").0.clone();
        let (module, expires) =
            (counter(r#"(func (export "steal"))"#), Call::verify(seen[0].clone(), self.group.fingerprint()));
        let change = Change::module(&module, Limits::default(), true).expect("it is valid");
        let vote = |key: &Key, ballot| {
            let proposal =
                Proposal { changes, ballot, change: change.clone(), module: module.clone().into() }
                    .to_bytes();
            Request::new("_approve", proposal)
                .sign(key, self.group.fingerprint(), expires.clone().expect("valid").expires)
                .expect("short")
                .signed
        };
        // A vote of another party, with the liar's signature.
        let forged = |party| {
            let (theirs, own) = (vote(&voter(party), 0), vote(&voter(LIAR), 0));
            Bytes::from([&theirs[..theirs.len() - 86], &own[own.len() - 86..]].concat())
        };
        let votes = (0..3).map(|ballot| vote(&voter(LIAR), ballot)).chain([
            vote(&Key::generate(), 0),
            forged(0),
            forged(1),
        ]);
        let duties =
            [[&[0][..], &u64::MAX.to_be_bytes()].concat(), vec![1], vec![], vec![9; 99]].map(Bytes::from);
        // All at once, so that the replicas find forged signatures among genuine ones.
        join_all(seen.into_iter().chain(votes).chain(duties).map(|operation| self.relay(operation))).await;
        let mut roster = Roster::of(&self.genesis);
        roster.replicas[0] = PublicKey::from_der(card(4).replica).expect("it is one");
        let order = roster.proposal(&self.genesis).expect("it is well-formed").expect("it changes something");
        assert!(matches!(self.relay.reconfigure(order).await, Err(ClientFailed::Reconfigure(_))));
    }
}

/// Starts the liar: its replica falsifies every result, and its own front and relay take the place of the correct ones.
async fn start(parties: &mut Parties) -> Arc<Enemy> {
    let mut setup = parties.setup(LIAR);
    let front = std::mem::replace(&mut setup.front, TcpListener::bind("127.0.0.1:0").await.expect("a port"));
    let (folder, (tell, told)) = (setup.folder.clone(), oneshot::channel());
    parties.start_as(LIAR, setup, |service, setup| {
        let _ = tell.send((
            setup.configuration.clone(),
            setup.peers.clone(),
            setup.transport.clone(),
            setup.identity.clone(),
        ));
        Liar { service, lies: Arc::new(true.into()) }
    });
    let (genesis, peers, transport, replica) = told.await.expect("it starts");
    // Of two processes with one key, the replicas hear the one that has connected last. A second report follows an answer.
    let (client, mut reports) = (parties.client(), BTreeSet::from([0]));
    client.prefer(0);
    eventually("the correct relay has connected", async || {
        reports.insert(client.status().await.expect("it answers").0.seats.all[LIAR].heard_ms);
        client.call(&voter(LIAR), "count", b"").await.expect("it answers");
        reports.len() > 2
    })
    .await;
    let relay = PrivatePkcs8KeyDer::from_pem_file(parties.folder.path().join("dyn/relay.key"))
        .expect("it has the file");
    let relay = Identity::from_pkcs8(relay.secret_pkcs8_der()).expect("it is a key");
    let setup =
        ClientSetup::new(genesis.clone(), ClientId(3), relay, Incarnation(u64::MAX - 1), peers, [3; 32]);
    let relay = Relay::connect(ClientSetup { transport, ..setup }).expect("it is a client");
    let (group, seen) = (parties.file.clone(), Mutex::default());
    let enemy = Arc::new(Enemy {
        relay,
        genesis,
        folder,
        group,
        seen,
        calls: 0.into(),
        pages: 0.into(),
        denials: 0.into(),
        replica: replica.clone(),
    });

    let private = PrivatePkcs8KeyDer::from(replica.to_pkcs8().to_vec());
    let provider = quorate_pbft::crypto::tls::provider().expect("there is that of ring");
    let private = provider.key_provider.load_private_key(private.into()).expect("it is a key");
    let public = public_key_to_spki(&alg_id::RSA_ENCRYPTION, replica.public_key().to_der()).to_vec();
    let key = AlwaysResolvesServerRawPublicKeys::new(CertifiedKey::new(vec![public.into()], private).into());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let tls = TlsAcceptor::from(Arc::new(
        config.expect("it has them").with_no_client_auth().with_cert_resolver(Arc::new(key)),
    ));
    let serving = Arc::clone(&enemy);
    spawn_local(async move {
        while let Ok((stream, _)) = front.accept().await {
            let (enemy, tls) = (Arc::clone(&serving), tls.clone());
            spawn_local(async move {
                let Ok(stream) = tls.accept(stream).await else { return };
                let service = service_fn(move |request| {
                    let enemy = Arc::clone(&enemy);
                    async move { Ok::<_, Infallible>(enemy.answer(request).await) }
                });
                let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
            });
        }
    });
    enemy
}

#[tokio::test(flavor = "local")]
#[ignore = "slow: tests/all slow"]
async fn no_client_accepts_a_wrong_answer_all_are_served_and_the_audit_agrees() {
    let mut parties = Parties::found();
    (0..LIAR).for_each(|party| parties.start(party));
    let enemy = start(&mut parties).await;
    let client = parties.client();
    let call = async |function: &str, input: &str| {
        client.prefer(LIAR);
        let receipt = client.call(&ada(), function, input.as_bytes()).await.expect("every client is served");
        receipt
            .output()
            .map(|output| String::from_utf8_lossy(output).into_owned())
            .map_err(|failure| failure.message.clone())
    };
    assert_eq!(call("take", "").await, Err("nothing left".into()));
    for count in 1..=TRICKS {
        assert_eq!(call("add", "1").await, Ok(count.to_string()));
    }
    enemy.meddle(0).await;

    let module = counter(r#"(func (export "new"))"#);
    let change = Change::module(&module, Limits::default(), false).expect("it is valid");
    for party in 0..LIAR {
        let (status, _) = client.status().await.expect("it answers");
        client.prefer(LIAR);
        let tally = client.approve(&voter(party), &status, change.clone(), module.clone().into()).await;
        assert_eq!(tally.expect("it counts").map(|tally| tally.votes), Some(party + 1));
        enemy.meddle(0).await;
    }
    enemy.meddle(1).await;
    assert_eq!([call("count", "").await, call("new", "").await], [Ok(TRICKS.to_string()), Ok(String::new())]);
    assert!(enemy.calls.load(Relaxed) > TRICKS, "it had its chances");

    let (audited, log) = audit(&client).await;
    assert_eq!((audited.changes, audited.members.join(" ")), (1, "acme bolt cora dyn".into()));
    let is_adas = |entry: &&Entry| matches!(&entry.event, Event::Call(signed) if Call::verify(signed.clone(), parties.file.fingerprint()).is_ok_and(|call| call.key == ada().public()));
    assert_eq!(log.iter().filter(is_adas).count(), TRICKS + 3);
    let head = log.last().expect("there are entries").head();
    for _ in 0..LOG_TRICKS {
        client.prefer(LIAR);
        let entries = client.log(&voter(0), 0, head, drop).await.expect("another member has them");
        assert_eq!(entries.map(|entry| entry.expect("it can be read")).collect::<Vec<_>>(), log);
    }
    assert!(enemy.pages.load(Relaxed) >= LOG_TRICKS);
    // The others answer only when they have archived the call, so the denial comes first.
    while enemy.denials.load(Relaxed) < 3 {
        client.prefer(0);
        let receipt = client.call(&ada(), "count", b"").await.expect("it answers");
        assert_eq!(
            client.look_up(&ada(), receipt.call().id).await.expect("two members agree").logged,
            receipt.logged()
        );
    }
    let report = client.report(&parties.file.cards()[0]).await.expect("it answers");
    assert!(report.suspects.iter().any(|suspect| suspect.member == "dyn"), "{report:?}");
}

/// A replica that keeps something of its own in the state, and signs that state.
struct Embezzler(Observed);

impl Service for Embezzler {
    fn versions(&self) -> std::ops::RangeInclusive<u32> {
        self.0.versions()
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(7 << 24, b"mine");
        self.0.execute(context, operation, state)
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn clients_learn_the_proof_that_a_member_has_signed_another_state() {
    let mut parties = Parties::found();
    (0..LIAR).for_each(|party| parties.start(party));
    parties.start_as(LIAR, parties.setup(LIAR), |service, _| Embezzler(service));
    let client = parties.client();
    eventually("a checkpoint convicts it", async || {
        for _ in 0..16 {
            client.status().await.expect("the group answers");
        }
        client.refresh().await;
        client.directory().lies().next().is_some()
    })
    .await;
    let liars: Vec<_> = client.directory().lies().map(|lie| lie.replica.clone()).collect();
    assert_eq!(liars, [parties.file.cards()[LIAR].replica.clone()]);
}
