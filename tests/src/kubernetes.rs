//! The platform as `daemons/deploy/local` deploys it: in the Kubernetes cluster of `KUBECONFIG`, with etcd
//! and moto on the node beside it.

#[path = "../../daemons/quorate/tests/kubernetes/api_server.rs"]
pub mod api_server;

use crate::{
    Http, Status, binary,
    command::{kubectl, repository, run},
    data, process,
    servers::{etcd::Etcd, moto::Moto, proxy::Proxy},
};
use api_server::Stopped;
use serde_json::Value;
use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The address of the gateways: a NodePort on loopback.
pub const GATEWAY: &str = "http://127.0.0.1:30740";

/// Longer than loading images, starting pods and electing leaders takes on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(240);

/// The time limit for a response, which exceeds the longest wait that clients request.
const ANSWER: Duration = Duration::from_secs(20);

/// The image with the real binary.
const IMAGE: &str = "quorate:local";

/// A deployed platform, which is deleted at the end of the test in any case.
pub struct Deployed {
    /// An HTTP client with persistent connections.
    pub http: Http,
    _servers: (Moto, Etcd, Proxy, Proxy),
    /// The folder with the cluster's files.
    folder: PathBuf,
    /// Tests share one namespace and one NodePort, and a test that stops the API server needs the cluster
    /// alone.
    _locks: [File; 2],
}

/// Changes for the pods of worker sets: another program in their image, and an environment variable.
#[derive(Clone, Copy, Debug)]
pub struct Pods<'a> {
    /// The image's name.
    pub image: &'a str,
    /// Its program.
    pub program: &'a Path,
    /// `NAME=VALUE`.
    pub variable: &'a str,
}

fn text(path: &Path) -> &str {
    path.to_str().expect("is UTF-8")
}

/// The manifests of the overlay with additional configuration.
fn rendered(config: &str) -> String {
    let folder = tempfile::tempdir().expect("a folder in /tmp");
    for part in ["base", "local"] {
        let to = folder.path().join(part);
        fs::create_dir(&to).expect("the folder is ours");
        for entry in fs::read_dir(repository().join("daemons/deploy").join(part)).expect("is there") {
            let entry = entry.expect("stays while we read");
            fs::copy(entry.path(), to.join(entry.file_name())).expect("the folder is ours");
        }
    }
    let file = folder.path().join("base/quorate.toml");
    let read = |text: &str| -> toml::Table { text.parse().expect("is TOML") };
    let mut all = read(&fs::read_to_string(&file).expect("is in the base"));
    all.extend(read(config));
    fs::write(&file, all.to_string()).expect("the folder is ours");
    kubectl(&["kustomize", text(&folder.path().join("local"))])
}

impl Deployed {
    /// Deploys the platform with additional configuration and waits until it has answered a request with all
    /// operators.
    ///
    /// # Panics
    /// When it does not answer.
    pub async fn start(config: &str, pods: Option<Pods<'_>>) -> Self {
        Self::deploy(config, pods, File::lock_shared).await
    }

    /// The same while no other test uses the cluster.
    ///
    /// # Panics
    /// When it does not answer.
    pub async fn start_alone(config: &str) -> Self {
        Self::deploy(config, None, File::lock).await
    }

    async fn deploy(
        config: &str,
        pods: Option<Pods<'_>>,
        lock: impl FnOnce(&File) -> std::io::Result<()>,
    ) -> Self {
        let alone = data::lock(&crate::binary::target().0.join("tmp/kubernetes.lock"));
        let kubeconfig =
            env::var_os("KUBECONFIG").expect("names a cluster: tests/kubernetes/up brings one up");
        let folder = Path::new(&kubeconfig).parent().expect("lies in a folder").to_owned();
        let users = File::create(folder.join("tests.lock")).expect("lies beside it");
        lock(&users).expect("the file system has locks");
        take_away_the_one_before();
        run("tests/kubernetes/image", &[text(binary())], "");
        if let Some(pods) = pods {
            run("tests/kubernetes/image", &[text(pods.program), pods.image, pods.variable], "");
        }
        let address = "{.items[0].status.addresses[?(@.type==\"InternalIP\")].address}";
        let node = kubectl(&["get", "nodes", "-o", &format!("jsonpath={address}")]);
        let (moto, etcd) = (Moto::start(), Etcd::start(1));
        // Pods must reach the servers, which listen on this machine's loopback.
        let aws = Proxy::on(&node, &moto.endpoint).await;
        let store = Proxy::on(&node, &etcd.endpoint(0)).await;
        let image = pods.map_or(IMAGE, |pods| pods.image);
        let of_pods = format!("value: {IMAGE}");
        let rendered = rendered(config);
        assert!(rendered.contains(&of_pods), "the base says which image pods have");
        let manifests = rendered
            .replace(":2379\n", &format!(":{}\n", store.port))
            .replace(":4566\n", &format!(":{}\n", aws.port))
            .replace(&of_pods, &format!("value: {image}"));
        let http = Http::new(ANSWER);
        let deployed = Self { http, _servers: (moto, etcd, aws, store), folder, _locks: [alone, users] };
        kubectl(&["apply", "-f", "daemons/deploy/base/namespace.yaml"]);
        let folder = tempfile::tempdir().expect("a folder");
        let certificates = folder.path().join("tls");
        let secrets = run(text(binary()), &["tls", "make", text(&certificates), "--secrets"], "");
        run("kubectl", &["-n", "quorate", "create", "-f", "-"], &secrets);
        run("kubectl", &["apply", "-f", "-"], &manifests);
        crate::eventually_within(PATIENCE, "a gateway to be ready", || deployed.get("/readyz")).await;
        let answer = crate::eventually_within(PATIENCE, "the first answer", || async {
            let body = r#"{"expression": "((3+5)*(4-2))/1"}"#;
            let url = format!("{GATEWAY}/v1/expressions?wait=10");
            let sent = deployed.http.post(&url).body(body).send().await.ok()?;
            (sent.status.as_u16() == 200).then(|| sent.text())
        })
        .await;
        assert!(answer.contains(r#""result":"16""#), "{answer}");
        deployed
    }

    /// A gateway's response, if there is one.
    pub async fn get(&self, path: &str) -> Option<String> {
        let answer = self.http.get(&format!("{GATEWAY}{path}")).send().await.ok()?;
        answer.status.is_success().then(|| answer.text())
    }

    /// All processes according to a gateway.
    pub async fn status(&self) -> Option<Vec<Status>> {
        serde_json::from_str(&self.get("/v1/status").await?).ok()
    }

    /// The stored faults.
    pub async fn faults(&self) -> Option<Vec<Value>> {
        serde_json::from_str(&self.get("/v1/faults").await?).ok()
    }

    /// Waits for the process that `which` describes.
    pub async fn find(&self, what: &str, which: impl Fn(&Status) -> bool) -> Status {
        let look = || async { self.status().await?.into_iter().find(&which) };
        crate::eventually_within(PATIENCE, what, look).await
    }

    /// The pods that match a selector.
    #[must_use]
    pub fn pods(&self, selector: &str) -> Vec<String> {
        let pods = kubectl(&["-n", "quorate", "get", "pods", "-l", selector, "-o", "name"]);
        pods.lines().map(str::to_owned).collect()
    }

    /// All running pods that are not being deleted: component and name.
    #[must_use]
    pub fn running(&self) -> Vec<(String, String)> {
        let each = "{.metadata.labels.app\\.kubernetes\\.io/component} pod/{.metadata.name} \
                    {.metadata.deletionTimestamp}{\"\\n\"}";
        let running = "@.status.phase==\"Running\"";
        let template = format!("jsonpath={{range .items[?({running})]}}{each}{{end}}");
        let all = kubectl(&["-n", "quorate", "get", "pods", "-o", &template]);
        let parts = all.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        parts
            .filter_map(|parts| match parts[..] {
                [component, pod] => Some((component.to_owned(), pod.to_owned())),
                _ => None,
            })
            .collect()
    }

    /// The logs of pods.
    #[must_use]
    pub fn logs(&self, selector: &str) -> String {
        kubectl(&["-n", "quorate", "logs", "-l", selector, "--tail=-1"])
    }

    /// Deletes a pod without a grace period.
    pub fn kill(&self, pod: &str) {
        kubectl(&["-n", "quorate", "delete", pod, "--grace-period=0", "--force", "--wait=false"]);
    }

    /// Kills the process of a pod, even if the API server is not running.
    ///
    /// # Panics
    /// When it is not running.
    pub fn kill_process(&self, object: &str) {
        let found = process::of(&format!("HOSTNAME={object}"), object);
        let found = found.iter().find(|process| process.command.contains("--spec"));
        process::kill(found.unwrap_or_else(|| panic!("no process is {object}")).pid);
    }

    /// Stops the API server until the result is dropped. No other test may use the cluster.
    ///
    /// # Panics
    /// When it is not running.
    #[must_use]
    pub fn stop_api_server(&self) -> Stopped {
        api_server::stop(&self.folder)
    }

    /// Deletes the first pod that matches a selector.
    ///
    /// # Panics
    /// When there is none.
    pub fn kill_one(&self, selector: &str) {
        let pods = self.pods(selector);
        self.kill(pods.first().unwrap_or_else(|| panic!("no pod is {selector}")));
    }
}

/// Deletes a former platform, which may belong to an aborted run.
fn take_away_the_one_before() {
    kubectl(&["delete", "namespace/quorate", "--ignore-not-found", "--wait=false"]);
    // If the namespace still has pods, Kubernetes checks it again after up to 90 seconds, or when the
    // namespace changes.
    for news in [
        &["wait", "--for=delete", "pods", "--all", "--timeout=120s"][..],
        &["annotate", "namespace", "quorate", "quorate.io/pods=gone"],
    ] {
        // This fails if everything is already deleted.
        let _ = Command::new("kubectl").args(["-n", "quorate"]).args(news).output();
    }
    kubectl(&["delete", "namespace/quorate", "--ignore-not-found", "--timeout=180s"]);
}

impl Drop for Deployed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs =
                ["logs", "-l", "app.kubernetes.io/component", "--prefix", "--tail=20", "--ignore-errors"];
            for what in
                [&["get", "pods", "-o", "wide"][..], &["get", "events", "--sort-by=.lastTimestamp"], &logs]
            {
                let _ = Command::new("kubectl").args(["-n", "quorate"]).args(what).status();
            }
        }
        let _ = Command::new("kubectl").args(["delete", "namespace", "quorate", "--wait=false"]).status();
    }
}
