//! A platform with separate daemon processes, each of which can be killed and restarted.

use crate::{Data, Http, PATIENCE};
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, TcpListener},
    process::Stdio,
};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Child,
};

/// The daemons of a control plane, by their names in the test.
#[derive(Debug)]
pub struct Fleet {
    // The fields are dropped in this order, so the processes end before the folder is deleted.
    daemons: BTreeMap<&'static str, Child>,
    /// Their folder.
    pub data: Data,
    /// The gateway's URL, which stays the same after a restart.
    pub url: String,
    /// An HTTP client with persistent connections.
    pub http: Http,
    config: String,
    listen: String,
}

impl Fleet {
    /// Prepares a platform with this configuration without starting a daemon.
    ///
    /// # Panics
    /// When there is no free port.
    #[must_use]
    pub fn new(data: Data, config: &str) -> Self {
        let config = data.file("quorate.toml", config).to_str().expect("is UTF-8").to_owned();
        // A restarted gateway needs the same port.
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
        let listen = port.expect("there is a free port").to_string();
        let http = Http::new(PATIENCE);
        Self { daemons: BTreeMap::new(), data, url: format!("http://{listen}"), http, config, listen }
    }

    /// Starts a daemon: `gateway`, or `scheduler-b` as the second of its kind.
    ///
    /// # Panics
    /// When it does not start.
    pub fn start(&mut self, name: &'static str) {
        self.start_with(name, &[]);
    }

    /// The same with additional environment variables.
    ///
    /// # Panics
    /// When it does not start.
    pub fn start_with(&mut self, name: &'static str, variables: &[(&str, &str)]) {
        let daemon = name.split('-').next().expect("a split has a first part");
        let folder = self.data.path().to_str().expect("is UTF-8");
        let listen = format!("listen={}", self.listen);
        let arguments = [daemon, "--data", folder, "--config", &self.config, "--set", &listen];
        let mut command = self.data.command(&arguments);
        command.env("QUORATE_LOG", "info").envs(variables.iter().copied()).stdout(Stdio::null());
        let mut child = command.spawn().expect("the binary was just built");
        let mut lines = BufReader::new(child.stderr.take().expect("piped by `command`")).lines();
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                // The log is printed if the test fails.
                println!("{name}: {line}");
            }
        });
        self.daemons.insert(name, child);
    }

    /// The id of a daemon's process.
    ///
    /// # Panics
    /// When it is not running.
    #[must_use]
    pub fn process(&self, name: &str) -> u32 {
        self.daemons[name].id().expect("was not waited for")
    }

    /// Kills a daemon (SIGKILL).
    ///
    /// # Panics
    /// When it is not running.
    pub async fn kill(&mut self, name: &str) {
        let mut child = self.daemons.remove(name).expect("it was started");
        let ended = child.try_wait().expect("it is a child of this process");
        assert!(ended.is_none(), "{name} had ended by itself: {ended:?}");
        child.kill().await.expect("it runs");
    }

    /// Stops all daemons (SIGTERM) and waits until they have ended.
    ///
    /// # Panics
    /// When a daemon does not end.
    pub async fn stop(mut self) {
        use rustix::process::Signal;
        for child in self.daemons.values() {
            crate::process::signal(child.id().expect("was not waited for"), Signal::TERM);
        }
        for (name, child) in &mut self.daemons {
            let ended = tokio::time::timeout(PATIENCE, child.wait()).await;
            let status = ended.unwrap_or_else(|_| panic!("{name} does not end")).expect("it is a child");
            assert!(status.success(), "{name}: {status}");
        }
        self.data.deserted(PATIENCE).await;
    }
}
