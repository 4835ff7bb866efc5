//! Runs `quorate up` as a child process of the test.

use crate::{Data, Http, NoAnswer, PATIENCE, eventually, process};
use hyper::{Method, header::HeaderMap};
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, BufReader},
    process::{Child, Command},
    sync::watch,
};

/// The time limit for the platform's processes to end after a signal.
const END: Duration = Duration::from_secs(10);

/// The number of log lines that a failed test prints.
pub(crate) const SHOWN: usize = 200;

/// A running platform.
#[derive(Debug)]
pub struct Platform {
    // The fields are dropped in this order, so the processes end before the folder is deleted.
    supervisor: Child,
    /// Its data folder, which other commands can use.
    pub data: Data,
    /// The gateway's URL.
    pub url: String,
    /// An HTTP client with persistent connections.
    pub http: Http,
    log: Log,
}

/// The platform's log, which is printed if the test fails.
#[derive(Debug)]
struct Log(Arc<Mutex<Vec<String>>>);

/// One process as `quorate status --json` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Status {
    /// `worker`, `replica`, `gateway`, …
    pub daemon: String,
    /// Its function.
    pub function: Option<String>,
    /// Its set.
    pub set: Option<String>,
    /// A replica's index.
    pub index: Option<u32>,
    /// Its process.
    pub pid: Option<u32>,
    /// Its address.
    pub address: Option<String>,
    /// `ready` or another state.
    pub state: String,
    /// Its incarnation.
    pub incarnation: Option<u64>,
    /// A replica's view.
    pub view: Option<u64>,
    /// Whether a replica is the primary.
    pub primary: Option<bool>,
}

impl Status {
    /// The process id.
    ///
    /// # Panics
    /// When it has none.
    #[must_use]
    pub fn process(&self) -> u32 {
        self.pid.unwrap_or_else(|| panic!("has no process: {self:?}"))
    }
}

/// An HTTP answer.
#[derive(Clone, Debug)]
pub struct Response {
    /// Its status.
    pub status: u16,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub text: String,
}

impl Response {
    /// The body as JSON.
    ///
    /// # Panics
    /// When it is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// A header's value; empty if it is missing.
    #[must_use]
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}

impl Platform {
    /// Starts a platform with this `quorate.toml`, and waits for its URL.
    pub async fn up(config: &str) -> Self {
        Self::up_on(Data::new(), config).await
    }

    /// Starts a platform with an existing data folder.
    pub async fn up_on(data: Data, config: &str) -> Self {
        Self::start(data, config, None, |_| ()).await
    }

    /// Starts a platform with a changed command, for example with other environment variables.
    pub async fn up_with(config: &str, prepare: impl FnOnce(&mut Command)) -> Self {
        Self::start(Data::new(), config, None, prepare).await
    }

    /// Starts a platform in its own process group, as a shell does.
    pub async fn up_in_a_group(config: &str) -> Self {
        let grouped = |command: &mut Command| {
            command.process_group(0);
        };
        Self::start(Data::new(), config, None, grouped).await
    }

    /// Starts a platform with a lying replica: `binary` is a modified program, and `liar` specifies the
    /// replica and its behaviour.
    pub async fn up_lying(config: &str, binary: &Path, liar: &str) -> Self {
        let lying = |command: &mut Command| {
            command.env("LIAR", liar);
        };
        Self::start(Data::new(), config, Some(binary), lying).await
    }

    /// Starts a platform with another program, such as that of a release.
    pub async fn up_of(binary: &Path, config: &str) -> Self {
        Self::start(Data::new(), config, Some(binary), |_| ()).await
    }

    /// Starts a platform with this log filter.
    pub async fn up_logging(config: &str, filter: &str) -> Self {
        let logging = |command: &mut Command| {
            command.env("QUORATE_LOG", filter);
        };
        Self::start(Data::new(), config, None, logging).await
    }

    async fn start(
        data: Data,
        config: &str,
        binary: Option<&Path>,
        prepare: impl FnOnce(&mut Command),
    ) -> Self {
        let config = data.file("quorate.toml", config);
        let config = config.to_str().expect("is UTF-8");
        let folder = data.path().to_str().expect("is UTF-8");
        let arguments = ["up", "--data", folder, "--listen", "127.0.0.1:0", "--config", config];
        let mut command = match binary {
            Some(binary) => data.command_of(binary, &arguments),
            None => data.command(&arguments),
        };
        prepare(&mut command);
        let mut supervisor = command.spawn().expect("the binary was just built");
        let log = Log(Arc::default());
        let (tell, mut told) = watch::channel(None);
        let tell = Arc::new(tell);
        let out = supervisor.stdout.take().expect("piped by `command`");
        let err = supervisor.stderr.take().expect("piped by `command`");
        tokio::spawn(follow(out, log.0.clone(), tell.clone()));
        tokio::spawn(follow(err, log.0.clone(), tell));
        let url = match tokio::time::timeout(PATIENCE, told.wait_for(Option::is_some)).await {
            Ok(Ok(url)) => url.clone().expect("was waited for"),
            _ => panic!("`up` has printed no URL: {:#?}", log.lines()),
        };
        let http = Http::new(PATIENCE);
        Self { supervisor, data, url, http, log }
    }

    /// The supervisor's process.
    ///
    /// # Panics
    /// When it has ended.
    #[must_use]
    pub fn supervisor(&self) -> u32 {
        self.supervisor.id().expect("has not been waited for")
    }

    /// Sends a request.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn try_send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Response, NoAnswer> {
        let mut request = self.http.request(method, &format!("{}{path}", self.url)).body(body.to_owned());
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let answer = request.send().await?;
        Ok(Response { status: answer.status.as_u16(), text: answer.text(), headers: answer.headers })
    }

    /// Sends a GET request, which must be answered.
    pub async fn get(&self, path: &str) -> Response {
        self.try_send(Method::GET, path, &[], "").await.expect("the gateway answers")
    }

    /// Sends a POST request, which must be answered.
    pub async fn post(&self, path: &str, body: &str) -> Response {
        self.post_with(path, &[], body).await
    }

    /// Sends a POST request with headers, which must be answered.
    pub async fn post_with(&self, path: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let mut all = vec![("content-type", "application/json")];
        all.extend_from_slice(headers);
        self.try_send(Method::POST, path, &all, body).await.expect("the gateway answers")
    }

    /// Computes an expression and returns its result.
    pub async fn result(&self, expression: &str) -> String {
        let body = serde_json::json!({ "expression": expression }).to_string();
        let answer = self.post("/v1/expressions?wait=60", &body).await;
        assert_eq!(answer.status, 200, "{expression}: {answer:?}");
        answer.json()["result"].as_str().unwrap_or_else(|| panic!("no result: {answer:?}")).to_owned()
    }

    /// All processes according to the gateway.
    pub async fn status(&self) -> Vec<Status> {
        let answer = self.get("/v1/status").await;
        serde_json::from_str(&answer.text).unwrap_or_else(|error| panic!("{error}: {answer:?}"))
    }

    /// Waits for the process that `which` describes.
    pub async fn find(&self, what: &str, which: impl Fn(&Status) -> bool) -> Status {
        eventually(what, || async {
            // During a restart of the control plane, there is no response.
            let answer = self.try_send(Method::GET, "/v1/status", &[], "").await.ok()?;
            let all: Vec<Status> = serde_json::from_str(&answer.text).ok()?;
            all.into_iter().find(&which)
        })
        .await
    }

    /// Waits until a function's worker is ready.
    pub async fn worker(&self, function: &str) -> Status {
        self.find(&format!("a ready worker of {function}"), |status| {
            status.daemon == "worker"
                && status.function.as_deref() == Some(function)
                && status.state == "ready"
        })
        .await
    }

    /// Waits until all four replicas of a function's first set are ready and have reported their view.
    pub async fn replicas(&self, function: &str) -> Vec<Status> {
        eventually(&format!("four ready replicas of {function}"), || async {
            let mut replicas = self.status().await;
            replicas.retain(|status| {
                status.daemon == "replica"
                    && status.set.as_deref() == Some(&format!("{function}-0"))
                    && status.state == "ready"
                    && status.view.is_some()
            });
            (replicas.len() == 4).then_some(replicas)
        })
        .await
    }

    /// A function's primary replica.
    pub async fn primary(&self, function: &str) -> Status {
        self.replicas(function).await.into_iter().find(|r| r.primary == Some(true)).expect("one leads")
    }

    /// A function's backup replica with the lowest index.
    pub async fn backup(&self, function: &str) -> Status {
        self.replicas(function).await.into_iter().find(|r| r.primary == Some(false)).expect("three follow")
    }

    /// Waits until another process with a higher incarnation has replaced `old` and is ready.
    pub async fn replaced(&self, old: &Status) -> Status {
        self.find(&format!("the successor of {old:?}"), |new| {
            (&new.daemon, &new.set, new.index) == (&old.daemon, &old.set, old.index)
                && new.pid.is_some()
                && new.pid != old.pid
                && new.state == "ready"
                && new.incarnation > old.incarnation
        })
        .await
    }

    /// Kills a replica and deletes its journal.
    ///
    /// # Panics
    /// When it has none.
    pub fn lose(&self, replica: &Status) {
        let set = replica.set.as_deref().expect("is in a set");
        let pod = format!("{set}-replica-{}", replica.index.expect("is a replica"));
        let lives =
            fs::read_dir(self.data.path().join("platform/sets").join(set)).expect("the set has files");
        let of_pod = |life: PathBuf| -> Vec<PathBuf> {
            let folders =
                fs::read_dir(life).expect("is a folder").map(|entry| entry.expect("is there").path());
            let name = |folder: &PathBuf| folder.file_name().expect("has one").to_string_lossy().into_owned();
            folders
                .filter(|folder| name(folder) == pod || name(folder).starts_with(&format!("{pod}.")))
                .collect()
        };
        let folders: Vec<_> = lives.flat_map(|life| of_pod(life.expect("is there").path())).collect();
        assert!(!folders.is_empty(), "{pod} has a folder");
        for folder in folders {
            // The journal is deleted first, so that a restarted process can't find it.
            fs::remove_dir_all(folder).expect("can be removed");
        }
        process::signal(replica.process(), Signal::KILL);
    }

    /// Stops the platform as Ctrl-C does, and checks that no process is left.
    pub async fn stop(self) -> Data {
        process::signal(self.supervisor(), Signal::INT);
        self.gone().await.0
    }

    /// Waits until the platform has ended and checks that no process is left. Returns the exit status.
    ///
    /// # Panics
    /// When a process is left.
    pub async fn gone(mut self) -> (Data, ExitStatus) {
        let ended = tokio::time::timeout(END, self.supervisor.wait()).await;
        let ended = ended.expect("the supervisor ends in time").expect("it is our child");
        self.data.deserted(END).await;
        (self.data, ended)
    }

    /// The log so far.
    #[must_use]
    pub fn log(&self) -> Vec<String> {
        self.log.lines()
    }

    /// Whether a replica runs machine code, according to a log with `quorate_wasm=info`.
    pub fn has_compiled(&self, replica: &Status) -> bool {
        let said = format!("machine code has taken over from the interpreter pid={}", replica.process());
        self.log().iter().any(|line| line.ends_with(&said))
    }
}

impl Log {
    fn lines(&self) -> Vec<String> {
        self.0.lock().expect("nobody panics with it").clone()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.lines();
            eprintln!("the platform's last words:");
            log.iter().skip(log.len().saturating_sub(SHOWN)).for_each(|line| eprintln!("    {line}"));
        }
    }
}

/// Stores the log and finds the gateway's URL in it.
async fn follow(
    out: impl AsyncRead + Unpin,
    log: Arc<Mutex<Vec<String>>>,
    url: Arc<watch::Sender<Option<String>>>,
) {
    let mut lines = BufReader::new(out).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if url.borrow().is_none()
            && let Some(at) = line.find("http://127.0.0.1:")
        {
            let address = line[at..].split_whitespace().next().unwrap_or_default();
            url.send_replace(Some(address.trim_end_matches(['/', '.', ',', '"']).to_owned()));
        }
        log.lock().expect("nobody panics with it").push(line);
    }
}
