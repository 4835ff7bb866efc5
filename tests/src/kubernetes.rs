//! A platform in the cluster of `tests/kubernetes/up`. A connection or a request that its own rules deny fails the test.

#[path = "../../daemons/quorate/tests/kubernetes/api_server.rs"]
pub mod api_server;
mod install;
pub mod traffic;

use crate::{
    Http, NONE, Status, binary,
    boto::Boto,
    command::{kubectl, run},
    data,
    partner::Partner,
    process,
};
use api_server::Stopped;
use install::{IMAGE, Installation, NAMESPACES, Overlay, VPC, take, text};
use rustix::process::Signal;
use serde_json::Value;
use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The address of the gateways: a NodePort on the loopback interface of the cluster's network.
pub const GATEWAY: &str = "http://127.0.0.1:30740";

/// Longer than loading images, starting pods and electing leaders takes on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(240);

/// The time limit for a response, which exceeds the longest wait that clients request.
const ANSWER: Duration = Duration::from_secs(20);

/// A deployed platform, which is deleted at the end of the test in any case.
pub struct Deployed {
    /// An HTTP client with persistent connections.
    pub http: Http,
    installation: Installation,
    /// Whether a denial fails the test.
    is_checked: bool,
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

impl Deployed {
    /// Installs the manifests for EKS with additional configuration and waits until it has answered a request with all
    /// operators.
    ///
    /// # Panics
    /// When it does not answer.
    pub async fn start(config: &str, pods: Option<Pods<'_>>) -> Self {
        Self::deploy(Overlay::Eks, config, pods, File::lock_shared).await
    }

    /// The same with the overlay `local`.
    ///
    /// # Panics
    /// When it does not answer.
    pub async fn start_local(config: &str) -> Self {
        Self::deploy(Overlay::Local, config, None, File::lock_shared).await
    }

    /// Installs the manifests for EKS while no other test uses the cluster.
    ///
    /// # Panics
    /// When it does not answer.
    pub async fn start_alone(config: &str) -> Self {
        Self::deploy(Overlay::Eks, config, None, File::lock).await
    }

    /// Installs the manifests for EKS, with a web server outside the cluster to which functions may send.
    ///
    /// # Panics
    /// When it does not answer.
    pub async fn start_with_partner() -> (Self, Partner) {
        let partner = Partner::on(VPC, &format!("{VPC}:0")).await;
        let (_, port) = partner.origin.rsplit_once(':').expect("it has a port");
        let outbound = format!("[outbound]\nallow = [{:?}]\n", partner.origin);
        let deployed = Self::start(&format!("{NONE}{outbound}"), None).await;
        install::allow_schedulers_to_reach(port.parse().expect("it is a number"));
        (deployed, partner)
    }

    /// Prepares the cluster and AWS for [`helm`].
    pub async fn for_chart() -> Self {
        let deployed = Self::prepare(Overlay::Eks, None, File::lock).await;
        deployed.installation.prepare_chart();
        deployed
    }

    /// Deletes everything in the cluster, with etcd and all volumes, and prepares it for the chart again. AWS stays.
    pub fn lose_cluster(&self) {
        assert_eq!(self.take_denied(), "");
        install::remove();
        // The policies and roles have gone before the pods.
        let _ = self.take_denied();
        self.installation.prepare_chart();
    }

    /// Deletes the platform's namespace with its Secrets and claims, and prepares it for the chart again. Its volumes stay, and so
    /// does etcd.
    pub fn lose_namespace(&self) {
        assert_eq!(self.take_denied(), "");
        install::remove_namespaces(&["quorate"]);
        let _ = self.take_denied();
        self.installation.prepare_chart();
    }

    /// A client of AWS that may do anything.
    #[must_use]
    pub fn boto(&self) -> Boto {
        self.installation.boto()
    }

    async fn prepare(
        overlay: Overlay,
        pods: Option<Pods<'_>>,
        lock: impl FnOnce(&File) -> std::io::Result<()>,
    ) -> Self {
        let alone = data::lock(&crate::binary::target().0.join("tmp/kubernetes.lock"));
        let kubeconfig = env::var_os("KUBECONFIG").expect("the tests run in tests/kubernetes/enter");
        let folder = Path::new(&kubeconfig).parent().expect("lies in a folder").to_owned();
        let users = File::create(folder.join("tests.lock")).expect("lies beside it");
        lock(&users).expect("the file system has locks");
        install::remove();
        run("tests/kubernetes/image", &[text(binary())], "");
        if let Some(pods) = pods {
            run("tests/kubernetes/image", &[text(pods.program), pods.image, pods.variable], "");
        }
        let (http, installation) = (Http::new(ANSWER), Installation::start_servers(overlay).await);
        let deployed = Self { http, installation, is_checked: true, folder, _locks: [alone, users] };
        let _of_the_former_platform = deployed.take_denied();
        deployed
    }

    async fn deploy(
        overlay: Overlay,
        config: &str,
        pods: Option<Pods<'_>>,
        lock: impl FnOnce(&File) -> std::io::Result<()>,
    ) -> Self {
        let deployed = Self::prepare(overlay, pods, lock).await;
        deployed.installation.apply(config, pods.map_or(IMAGE, |pods| pods.image));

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

    /// What network policies, IAM roles and the roles of Kubernetes have denied since the last call, a line for each.
    #[must_use]
    pub fn take_denied(&self) -> String {
        let (connections, actions) =
            (run("tests/kubernetes/policies", &[], ""), self.installation.take_refused());
        let requests = take(&self.folder.join("logs/audit.log"));
        let forbidden =
            requests.lines().filter(|line| line.contains(r#""authorization.k8s.io/decision":"forbid""#));
        Vec::from_iter(connections.lines().chain(actions.lines()).chain(forbidden)).join("\n")
    }

    /// Ends a test that has broken the rules on purpose.
    pub fn end_unchecked(mut self) {
        self.is_checked = false;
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
        self.signal_process(object, Signal::KILL);
    }

    /// Sends any signal to the process of a pod.
    ///
    /// # Panics
    /// When it is not running.
    pub fn signal_process(&self, object: &str, signal: Signal) {
        process::signal(self.process_of(object), signal);
    }

    /// The id of a pod's process.
    ///
    /// # Panics
    /// When it is not running.
    #[must_use]
    pub fn process_of(&self, object: &str) -> u32 {
        let found = process::of(&format!("HOSTNAME={object}"), object);
        let found = found.iter().find(|process| process.command.contains("--spec"));
        found.unwrap_or_else(|| panic!("no process is {object}")).pid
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

/// Installs or upgrades the chart with values besides those for this cluster, and does not wait.
pub fn helm(values: &Value) {
    helm_with("daemons/deploy", values);
}

/// The same with another chart.
pub fn helm_with(chart: &str, values: &Value) {
    let flags = "-n quorate -f tests/kubernetes/values.yaml -f -".split(' ');
    run(
        "helm",
        &Vec::from_iter(["upgrade", "--install", "quorate", chart].into_iter().chain(flags)),
        &values.to_string(),
    );
}

/// Waits until all daemons have their present template, and are ready.
pub fn await_rollout() {
    for kind in ["deployment", "statefulset"] {
        kubectl(&["-n", "quorate", "rollout", "status", kind, "--timeout=300s"]);
    }
}

/// Gives all nodes an image with a program.
pub fn load_image(program: &Path, name: &str) {
    run("tests/kubernetes/image", &[text(program), name], "");
}

/// Runs `kubectl` in the platform's namespace, with arguments that have no spaces.
pub fn in_namespace(line: &str) -> String {
    kubectl(&Vec::from_iter(["-n", "quorate"].into_iter().chain(line.split(' '))))
}

/// A node without power, which starts again when this is dropped.
pub struct DeadNode(String);

impl DeadNode {
    /// Kills a node with all its pods.
    #[must_use]
    pub fn kill(name: &str) -> Self {
        let number = name.trim_start_matches("node-");
        run("tests/kubernetes/node", &["kill", number], "");
        Self(number.into())
    }
}

impl Drop for DeadNode {
    fn drop(&mut self) {
        run("tests/kubernetes/node", &["start", &self.0], "");
    }
}

impl Drop for Deployed {
    fn drop(&mut self) {
        let denied = self.take_denied();
        if std::thread::panicking() {
            let logs = ["logs", "-l", "app.kubernetes.io/name", "--prefix", "--tail=40", "--ignore-errors"];
            let warnings = ["get", "events", "--sort-by=.lastTimestamp", "--field-selector=type=Warning"];
            for namespace in NAMESPACES {
                // The last one has the reason why a daemon has crashed.
                for what in [
                    &["get", "pods", "-o", "wide"][..],
                    &warnings,
                    &logs,
                    &[&logs[..], &["--previous"]].concat(),
                ] {
                    let _ = Command::new("kubectl").args(["-n", namespace]).args(what).status();
                }
            }
            eprintln!("denied:\n{denied}");
        }
        kubectl(&["uncordon", "-l", "kubernetes.io/hostname"]);
        install::remove();
        assert!(denied.is_empty() || !self.is_checked || std::thread::panicking(), "denied:\n{denied}");
    }
}
