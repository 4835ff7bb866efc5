//! Calls over HTTP, in the processor time of all processes of the server: Quorate with four replicas, and workerd and Node.js
//! with the same module and an instance for each request.

use crate::cases::{CASES, Case, TARGET, built, medians};
use futures::future::join_all;
use quorate_tests::{Http, PATIENCE, Platform, eventually, eventually_within, process};
use std::{
    collections::BTreeSet,
    fs,
    net::{SocketAddr, TcpListener},
    path::Path,
    time::{Duration, Instant},
};
use tokio::process::{Child, Command};

pub(crate) const CONFIG: &str = "durability = \"disk\"\nfunctions.default.sets_max = 1\n";
const CLIENTS: usize = 8;
/// How long a server is measured.
const TURN: Duration = Duration::from_secs(2);
/// The time limit for interpreting the largest module until it is worth compiling, and for compiling it.
const WARM_UP: Duration = Duration::from_secs(600);

/// The mean processor time of a call in microseconds.
async fn micros(url: &str, input: &[u8], processes: &BTreeSet<u32>) -> f64 {
    // Node.js closes idle connections after five seconds, which can be just when its next turn begins.
    let http = &Http::new(PATIENCE);
    let cpu = || processes.iter().copied().map(process::cpu).sum::<Duration>();
    let (before, start) = (cpu(), Instant::now());
    let client = async |_| {
        let mut calls = 0;
        while start.elapsed() < TURN {
            assert!(call(http, url, input).await, "{url} has not answered");
            calls += 1;
        }
        calls
    };
    let calls: u32 = join_all((0..CLIENTS).map(client)).await.into_iter().sum();
    ((cpu() - before) / calls).as_secs_f64() * 1e6
}

async fn call(http: &Http, url: &str, input: &[u8]) -> bool {
    let request = if input.is_empty() { http.get(url) } else { http.post(url).body(input.to_vec()) };
    request.send().await.is_ok_and(|answer| answer.status == 200)
}

async fn processes(platform: &Platform) -> BTreeSet<u32> {
    platform.status().await.iter().filter_map(|status| status.pid).chain([platform.supervisor()]).collect()
}

fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("there is a free port")
}

/// Starts Node.js with a module, and returns it with its address.
fn node(module: &Path) -> (Child, String) {
    let address = free_address();
    let mut server = Command::new("node");
    server.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/functions/node.mjs"));
    let server = server.arg(module).arg(address.port().to_string()).kill_on_drop(true).spawn();
    (server.expect("Node.js is installed"), format!("http://{address}/Ada"))
}

/// Starts workerd with a module, and returns it with its address.
fn workerd(module: &Path, folder: &Path) -> (Child, String) {
    let address = free_address();
    let config = format!(
        r#"using Workerd = import "/workerd/workerd.capnp";
        const config :Workerd.Config = (
            services = [(name = "main", worker = (compatibilityDate = "2026-01-01", modules = [
                (name = "worker", esModule = embed "worker.mjs"), (name = "call.mjs", esModule = embed "call.mjs"),
                (name = "module.wasm", wasm = embed "module.wasm")]))],
            sockets = [(name = "http", address = "{address}", http = (), service = "main")]);"#
    );
    let module = fs::read(module).expect("it was built");
    for (name, bytes) in [
        ("config.capnp", config.as_bytes()),
        ("worker.mjs", include_bytes!("../../../functions/worker.mjs")),
        ("call.mjs", include_bytes!("../../../functions/call.mjs")),
        ("module.wasm", &module),
    ] {
        fs::write(folder.join(name), bytes).expect("the folder is ours");
    }
    let mut server = Command::new(format!("{TARGET}/tools/workerd/node_modules/workerd/bin/workerd"));
    let server = server.arg("serve").arg(folder.join("config.capnp")).kill_on_drop(true).spawn();
    (server.expect("`benches/functions/run` has installed it"), format!("http://{address}/Ada"))
}

pub(crate) async fn measure(turns: usize) {
    println!(
        "| CPU µs for a call over HTTP | four replicas | workerd | Node.js | four replicas ÷ workerd | ÷ Node.js |"
    );
    println!("| --- | ---: | ---: | ---: | ---: | ---: |");
    for case in CASES {
        let (platform, input) = (Platform::up_logging(CONFIG, "warn,quorate_wasm=info").await, case.input());
        platform.data.answer(&["deploy", &case.module().to_string_lossy(), "--name", "f"]).await;
        let path = if matches!(case, Case::Rust(_)) { "/v1/functions/f?wait=45" } else { "/f/f/Ada" };
        let (http, ours) = (&platform.http, format!("{}{path}", platform.url));
        assert!(call(http, &ours, &input).await);
        let folder = tempfile::tempdir().expect("there is room");
        let peers = [workerd(&case.module(), folder.path()), node(&case.module())];
        for (_, url) in &peers {
            eventually(&format!("an answer of {url}"), || async {
                call(http, url, &input).await.then_some(())
            })
            .await;
        }
        let of_peers = async || {
            let mut each = [0.0; 2];
            for (cpu, (server, url)) in each.iter_mut().zip(&peers) {
                *cpu = micros(url, &input, &server.id().into_iter().collect()).await;
            }
            each
        };
        let own = processes(&platform).await;

        // Only turns in machine code count. The peers get one turn to compile.
        let replicas = platform.replicas("f-v1").await;
        eventually_within(WARM_UP, "machine code in each replica", || async {
            micros(&ours, &input, &own).await;
            replicas.iter().all(|replica| platform.has_compiled(replica)).then_some(())
        })
        .await;
        of_peers().await;
        let mut measured = Vec::new();
        for _ in 0..turns {
            let four = micros(&ours, &input, &own).await;
            let [workerd, node] = of_peers().await;
            measured.push([four, workerd, node, four / workerd, four / node]);
        }
        let [four, workerd, node, by_workerd, by_node] = medians(&measured);
        println!(
            "| {} | {four:.0} | {workerd:.0} | {node:.0} | {by_workerd:.1} | {by_node:.1} |",
            case.name()
        );
        platform.stop().await;
    }
    first_answer(turns).await;
}

/// From no worker set to the first answer of a large module.
async fn first_answer(turns: usize) {
    let (module, mut measured) = (built("go/plain"), Vec::new());
    for _ in 0..turns {
        let platform = Platform::up(CONFIG).await;
        platform.data.answer(&["deploy", &module.to_string_lossy(), "--name", "f"]).await;
        let (before, start) = (process::cpu(platform.supervisor()), Instant::now());
        assert_eq!(platform.get("/f/f/Ada").await.status, 200);
        let (wall, cpu) =
            (start.elapsed(), processes(&platform).await.into_iter().map(process::cpu).sum::<Duration>());
        measured.push([(cpu - before).as_secs_f64(), wall.as_secs_f64()]);
        platform.stop().await;
    }
    let ([cpu, wall], mib) =
        (medians(&measured), fs::metadata(module).expect("it was built").len() as f64 / 1_048_576.0);
    println!(
        "\nThe first answer of a program in Go with {mib:.1} MiB takes {wall:.2} s, and {cpu:.2} s of processor time."
    );
}
