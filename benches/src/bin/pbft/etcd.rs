//! etcd with three members under `put` requests, as a comparison with a system that does not tolerate
//! Byzantine faults.

use std::{
    cell::Cell,
    fs,
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};
use tonic::{client::Grpc, codegen::http::uri::PathAndQuery, transport::Channel};
use tonic_prost::ProstCodec;

use crate::{
    Asked, Outcome,
    load::{Load, Measured, Meter, signal},
    process::{Process, cpu},
    puts::{KEY_BYTES, VALUE_BYTES, entry},
    report::{Report, Row},
};

/// The used fields of `etcdserverpb.PutRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// `etcdserverpb.PutResponse`, whose fields are not used.
#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {}

/// The load of the client process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Puts {
    endpoints: Vec<String>,
    outstanding: usize,
    /// Whether each concurrent request has its own connection. Otherwise all share one to each member.
    connections: bool,
    request_bytes: usize,
    /// Whether keys and values are those that Quorate stores. Otherwise each concurrent request writes its own key.
    entries: bool,
    seconds: f64,
}

#[derive(Clone, Copy, Debug)]
struct Scenario {
    name: &'static str,
    outstanding: usize,
    request_bytes: usize,
    entries: bool,
    connections: bool,
    /// Whether the data is on a disk. Otherwise it is in memory (tmpfs), where syncing costs nothing.
    synced: bool,
    main: bool,
}

const SYNCED: Scenario = Scenario {
    name: "etcd, synced",
    outstanding: 256,
    request_bytes: 0,
    entries: false,
    connections: false,
    synced: true,
    main: true,
};
const PUT: Scenario = Scenario {
    name: "put, 256 clients, etcd",
    request_bytes: KEY_BYTES + VALUE_BYTES,
    entries: true,
    main: false,
    ..SYNCED
};
const SCENARIOS: &[Scenario] = &[
    Scenario { name: "etcd, in memory", synced: false, ..SYNCED },
    SYNCED,
    Scenario {
        name: "etcd, in memory, a connection for each client",
        connections: true,
        synced: false,
        ..SYNCED
    },
    Scenario { name: "etcd, in memory, one at a time", outstanding: 1, synced: false, main: false, ..SYNCED },
    Scenario { name: "etcd, in memory, 4 KiB", request_bytes: 4096, synced: false, main: false, ..SYNCED },
    PUT,
    Scenario { name: "put, own connections, etcd", connections: true, ..PUT },
    Scenario { name: "put, one client, etcd", outstanding: 1, ..PUT },
];
const MEMORY: &str = "/dev/shm";

pub(crate) fn names() -> impl Iterator<Item = String> {
    SCENARIOS.iter().map(|scenario| scenario.name.to_owned())
}

pub(crate) fn measure(asked: &Asked, report: &mut Report) -> Outcome<()> {
    for scenario in SCENARIOS.iter().filter(|scenario| asked.wants(scenario.name, scenario.main)) {
        if Command::new("etcd").arg("--version").stdout(Stdio::null()).status().is_err() {
            report.skip(scenario.name, "there is no program `etcd` (Debian: apt-get install etcd-server)");
        } else if !scenario.synced && !Path::new(MEMORY).is_dir() {
            report.skip(scenario.name, "there is no /dev/shm to keep its data in");
        } else {
            report.print(run(scenario, asked.seconds())?)?;
        }
    }
    Ok(())
}

fn run(scenario: &Scenario, seconds: f64) -> Outcome<Row> {
    let place = if scenario.synced { std::env::temp_dir() } else { PathBuf::from(MEMORY) };
    let directory = tempfile::tempdir_in(place)?;
    let (mut processes, endpoints) = start(directory.path())?;
    let Scenario { outstanding, request_bytes, entries, connections, .. } = *scenario;
    let puts = Puts { endpoints, outstanding, request_bytes, entries, connections, seconds };
    processes.push(Process::start(&["etcd-client", &serde_json::to_string(&puts)?])?);
    processes[3].expect("begin")?;
    let before = cpu(&processes)?;
    processes[3].expect("end")?;
    let after = cpu(&processes)?;
    let measured: Measured = serde_json::from_str(&processes[3].line()?)?;
    let client = processes.pop().ok_or("pushed above")?;
    client.finish()?;
    let load = Load {
        clients: scenario.outstanding,
        outstanding: 1,
        request_bytes: scenario.request_bytes,
        puts: entries,
        seconds,
        rate: None,
        connections,
        patient: false,
    };
    Ok(Row {
        cpu_us_per_op: Some((after - before).as_secs_f64() * 1e6 / measured.operations as f64),
        ..measured.row(scenario.name, &load)
    })
}

/// Starts three members and returns their client URLs.
fn start(directory: &Path) -> Outcome<(Vec<Process>, Vec<String>)> {
    // These ports were free a moment ago. etcd can't inherit a socket.
    let held = (0..6).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<Vec<_>, _>>()?;
    let url = |socket: &TcpListener| Outcome::Ok(format!("http://{}", socket.local_addr()?));
    let urls = held.iter().map(url).collect::<Outcome<Vec<_>>>()?;
    drop(held);
    let (clients, peers) = urls.split_at(3);
    let members: Vec<_> = peers.iter().enumerate().map(|(index, url)| format!("m{index}={url}")).collect();
    let mut processes = Vec::new();
    for (index, (client, peer)) in clients.iter().zip(peers).enumerate() {
        let data = directory.join(format!("m{index}"));
        fs::create_dir(&data)?;
        let mut command = Command::new("etcd");
        command.args([
            "--name",
            &format!("m{index}"),
            "--log-level",
            "error",
            "--initial-cluster-state",
            "new",
        ]);
        command.args(["--initial-cluster", &members.join(",")]);
        command.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
        command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
        command.arg("--data-dir").arg(data).stderr(Stdio::null());
        processes.push(Process::spawn(&mut command)?);
    }
    Ok((processes, clients.to_vec()))
}

/// The client process, which distributes the requests over connections to all members.
pub(crate) fn client(puts: &Puts) -> Outcome<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut members = Vec::new();
        let connections = if puts.connections { puts.outstanding } else { puts.endpoints.len() };
        for endpoint in puts.endpoints.iter().cycle().take(connections) {
            members.push(connect(endpoint).await?);
        }
        let begin = Instant::now() + Duration::from_secs(1);
        let end = begin + Duration::from_secs_f64(puts.seconds);
        let mut meter = Meter::new(begin, end)?;
        let (same, sent) = (Bytes::from(vec![7; puts.request_bytes]), Cell::new(0));
        let request = |index: usize| {
            if puts.entries {
                let mut value = entry(sent.replace(sent.get() + 1));
                PutRequest { key: value.split_to(KEY_BYTES), value }
            } else {
                PutRequest { key: format!("key-{index}").into(), value: same.clone() }
            }
        };
        let work = async {
            let invoke = |index: usize, due: Instant| {
                let (member, request) = (members[index % members.len()].clone(), request(index));
                async move { put(member, request).await.map(|()| (index, due)) }
            };
            let now = Instant::now();
            let mut under_way: FuturesUnordered<_> =
                (0..puts.outstanding).map(|index| invoke(index, now)).collect();
            while let Some(answered) = under_way.next().await {
                let (index, due) = answered?;
                let now = meter.record(due);
                if now < end {
                    under_way.push(invoke(index, now));
                }
            }
            Outcome::Ok(())
        };
        let ((), done) = tokio::join!(signal(begin, end), work);
        done?;
        println!("{}", serde_json::to_string(&meter.measured())?);
        Ok(())
    })
}

/// Waits until a member accepts a request, which requires an elected leader.
async fn connect(endpoint: &str) -> Outcome<Grpc<Channel>> {
    let late = Instant::now() + Duration::from_secs(20);
    loop {
        let tried = async {
            let channel = Channel::from_shared(endpoint.to_owned())?.connect().await?;
            let member = Grpc::new(channel);
            put(member.clone(), PutRequest { key: "key-0".into(), value: Bytes::new() }).await?;
            Outcome::Ok(member)
        };
        match tried.await {
            Ok(member) => return Ok(member),
            Err(error) if Instant::now() > late => return Err(error),
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

async fn put(mut member: Grpc<Channel>, request: PutRequest) -> Outcome<()> {
    member.ready().await?;
    let request = tonic::Request::new(request);
    let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
    let codec = ProstCodec::<PutRequest, PutResponse>::default();
    member.unary(request, path, codec).await?;
    Ok(())
}
