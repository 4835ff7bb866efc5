//! A group whose members are real processes, set up with the commands that its parties would type.

use crate::{Data, Output, process};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    path::PathBuf,
    sync::atomic::{AtomicU8, Ordering},
};
use tokio::process::Child;

/// The parties of a group, in one folder. Each has `NAME.key`, `NAME.card` and the member's folder `NAME`.
#[derive(Debug)]
pub struct Parties {
    /// The folder, in which commands run.
    pub data: Data,
    /// An address on loopback that no other group has, so that its ports are free.
    host: Ipv4Addr,
    port: u16,
    running: BTreeMap<String, Child>,
}

impl Parties {
    /// The names of the founders.
    pub const FOUNDERS: [&str; 4] = ["acme", "bolt", "cora", "dyn"];
    /// The name of the group file.
    pub const GROUP: &str = "test.group";

    /// Four founders and their group file, and the user `ada`. `options` are those of `group create`. No member runs yet.
    pub async fn found(module: &str, options: &[&str]) -> Self {
        static GROUPS: AtomicU8 = AtomicU8::new(1);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let host = Ipv4Addr::new(127, GROUPS.fetch_add(1, Ordering::Relaxed), high, low);
        let mut parties = Self { data: Data::empty(), host, port: 7500, running: BTreeMap::new() };
        fs::copy(module, parties.path("first.wasm")).expect("the module exists");
        for name in Self::FOUNDERS {
            parties.init(name, name).await;
        }
        let create = ["group", "create", "first.wasm", "acme.card", "bolt.card", "cora.card", "dyn.card"];
        parties.data.file(Self::GROUP, &parties.data.answer(&[&create, options].concat()).await);
        parties.data.answer(&["group", "key", "ada"]).await;
        parties
    }

    /// The same with all four members running, with these options.
    pub async fn up(module: &str, options: &[&str]) -> Self {
        let mut parties = Self::found(module, &[]).await;
        Self::FOUNDERS.iter().for_each(|name| parties.start(name, options));
        parties.status().await;
        parties
    }

    /// The path of a file in the folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.data.path().join(name)
    }

    /// Makes a party's member in a folder, or moves it to new ports. The card is named after the folder.
    pub async fn init(&mut self, name: &str, folder: &str) -> String {
        let (address, voter) = (format!("{}:{}", self.host, self.port), format!("{name}.pub"));
        self.port += 2;
        self.data.answer(&["group", "key", name]).await;
        let init = ["member", "init", name, "--address", &address, "--voter", &voter, "--data", folder];
        self.data.file(&format!("{folder}.card"), &self.data.answer(&init).await);
        address
    }

    /// Starts the member in a folder. It writes to `FOLDER.log`.
    pub fn start(&mut self, folder: &str, options: &[&str]) {
        let log = fs::File::options().create(true).append(true).open(self.path(&format!("{folder}.log")));
        let mut command =
            self.data.command(&[&["member", "run", Self::GROUP, "--data", folder], options].concat());
        let child =
            command.stderr(log.expect("the folder is writable")).spawn().expect("the binary was built");
        self.running.insert(folder.to_owned(), child);
    }

    /// The process of a member that runs.
    pub fn pid(&self, folder: &str) -> u32 {
        self.running[folder].id().expect("it runs")
    }

    /// Kills a member.
    pub async fn kill(&mut self, folder: &str) {
        process::kill(self.pid(folder));
        self.ended(folder).await;
    }

    /// Waits until a member has ended, and returns its exit code and its log.
    pub async fn ended(&mut self, folder: &str) -> (Option<i32>, String) {
        let mut child = self.running.remove(folder).expect("it was started");
        let status = tokio::time::timeout(crate::PATIENCE, child.wait()).await.expect("it ends");
        let log = fs::read_to_string(self.path(&format!("{folder}.log"))).expect("it has a log");
        (status.expect("it is a child").code(), log)
    }

    /// Runs `quorate group COMMAND` on the group file.
    pub async fn run(&self, command: &str, arguments: &[&str]) -> Output {
        self.data.run(&[&["group", command, Self::GROUP], arguments].concat()).await
    }

    /// The same for a command that must succeed. Returns its output.
    pub async fn answer(&self, command: &str, arguments: &[&str]) -> String {
        self.data.answer(&[&["group", command, Self::GROUP], arguments].concat()).await
    }

    /// The output of a call by `ada`.
    pub async fn call(&self, function: &str, input: &str) -> String {
        self.answer("call", &[function, input, "--key", "ada.key"]).await
    }

    /// Lets these parties vote, and returns what the last one was told.
    pub async fn approve(&self, voters: &[&str], change: &[&str]) -> String {
        let mut told = String::new();
        for voter in voters {
            told = self.answer("approve", &[&["--key", &format!("{voter}.key")], change].concat()).await;
        }
        told
    }

    /// The status, as soon as a quorum answers.
    pub async fn status(&self) -> Value {
        self.status_when("a quorum answers", |_| true).await
    }

    /// Waits for a status.
    pub async fn status_when(&self, what: &str, is_it: impl Fn(&Value) -> bool) -> Value {
        crate::eventually(what, || async {
            let output = self.run("status", &["--json"]).await;
            serde_json::from_str(&output.stdout).ok().filter(|status| output.code == Some(0) && is_it(status))
        })
        .await
    }
}
