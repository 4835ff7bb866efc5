//! A group whose members are real processes, set up with the commands that its parties would type.

use crate::{Clock, Data, Output, PATIENCE, binary, data::finish, platform::SHOWN, process};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::{
        Mutex,
        atomic::{AtomicU8, Ordering},
    },
    time::{Duration, SystemTime},
};
use tokio::process::{Child, Command};

/// The parties of a group, in one folder. Each has `NAME.key`, `NAME.card` and the member's folder `NAME`.
#[derive(Debug)]
pub struct Parties {
    /// The folder, in which commands run.
    pub data: Data,
    /// The program of the next commands and members.
    pub program: PathBuf,
    clock: Option<Clock>,
    /// An address on loopback that no other group has, so that its ports are free.
    host: Ipv4Addr,
    port: u16,
    /// The members by their folders, with their options.
    running: BTreeMap<String, (Child, Vec<String>)>,
    /// What `group status` has last printed, for the report of a failure.
    last_status: Mutex<String>,
}

impl Drop for Parties {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        eprintln!("the last status: {}", self.last_status.get_mut().map_or("", |text| text));
        for (folder, (mut child, _)) in std::mem::take(&mut self.running) {
            let log = fs::read_to_string(self.path(&format!("{folder}.log"))).unwrap_or_default();
            let end = child.try_wait().ok().flatten().map_or("running".into(), |status| status.to_string());
            eprintln!("the last words of {folder} ({end}):");
            log.lines()
                .skip(log.lines().count().saturating_sub(SHOWN))
                .for_each(|line| eprintln!("    {line}"));
        }
    }
}

impl Parties {
    /// The names of the founders.
    pub const FOUNDERS: [&str; 4] = ["acme", "bolt", "cora", "dyn"];
    /// The name of the group file.
    pub const GROUP: &str = "test.group";

    /// Four founders and their group file, and the user `ada`. `options` are those of `group create`. No member runs yet.
    pub async fn found(module: &str, options: &[&str]) -> Self {
        Self::found_by(binary().into(), module, options).await
    }

    /// The same with another program.
    pub async fn found_by(program: PathBuf, module: &str, options: &[&str]) -> Self {
        static GROUPS: AtomicU8 = AtomicU8::new(1);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let host = Ipv4Addr::new(127, GROUPS.fetch_add(1, Ordering::Relaxed), high, low);
        let mut parties = Self {
            data: Data::empty(),
            program,
            clock: None,
            host,
            port: 7500,
            running: BTreeMap::new(),
            last_status: Mutex::default(),
        };
        fs::copy(module, parties.path("first.wasm")).expect("the module exists");
        for name in Self::FOUNDERS {
            parties.init(name, name).await;
        }
        let create = ["group", "create", "first.wasm", "acme.card", "bolt.card", "cora.card", "dyn.card"];
        parties.data.file(Self::GROUP, &parties.quorate(&[&create, options].concat()).await);
        parties.quorate(&["group", "key", "ada"]).await;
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

    /// The subfolder for this group in a member's folder.
    pub fn home(&self, folder: &str) -> PathBuf {
        let entries = fs::read_dir(self.path(folder)).expect("it exists").flatten();
        entries.map(|entry| entry.path()).find(|path| path.is_dir()).expect("the member has run")
    }

    /// The folder with a member's archive.
    pub fn archive(&self, folder: &str) -> PathBuf {
        let (home, first) = (self.home(folder), |name: &str| name.strip_prefix("from-")?.parse::<u64>().ok());
        let firsts = fs::read_dir(&home)
            .expect("it exists")
            .flatten()
            .filter_map(|entry| first(entry.file_name().to_str()?));
        firsts.max().map(|first| home.join(format!("from-{first}"))).unwrap_or(home)
    }

    /// Changes a bit in the first entry of a member's archive, or changes it back.
    pub fn flip_archive(&self, folder: &str) {
        let log = fs::File::options().read(true).write(true).open(self.archive(folder).join("log"));
        let (log, mut byte) = (log.expect("it has one"), [0]);
        log.read_exact_at(&mut byte, 99)
            .and_then(|()| log.write_all_at(&[byte[0] ^ 1], 99))
            .expect("it has an entry");
    }

    /// Leaves a member that does not run with only its keys and its card.
    pub fn wipe(&self, folder: &str) {
        let home = self.home(folder);
        fs::remove_dir_all(&home)
            .and_then(|()| fs::remove_file(home.with_extension("begun")))
            .expect("removed");
    }

    /// Sets the clock of all processes so many days ahead. Only those that start after the first call follow it.
    pub fn set_clock(&mut self, days: u64) {
        self.clock.get_or_insert_default().set(&format!("+{days}d"));
    }

    /// Sets the clock, and waits until the group's time has followed. It kills and restarts all members for that, because
    /// a running replica believes a jump of its clock only after a minute.
    pub async fn reach_day(&mut self, day: u64) {
        let then = humantime::format_rfc3339(SystemTime::now() + Duration::from_hours(24 * day)).to_string();
        let members: Vec<_> =
            self.running.iter().map(|(folder, (_, options))| (folder.clone(), options.clone())).collect();
        for (folder, _) in &members {
            self.kill(folder).await;
        }
        self.set_clock(day);
        for (folder, options) in &members {
            self.start(folder, &options.iter().map(String::as_str).collect::<Vec<_>>());
        }
        self.status_when("the group's time has moved on", |status| status["time"].as_str() > Some(&then))
            .await;
    }

    /// A command with the parties' program and clock.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.data.command_of(&self.program, arguments);
        self.clock.iter().for_each(|clock| clock.give(&mut command));
        command
    }

    async fn finish(&self, arguments: &[&str]) -> Output {
        finish(self.command(arguments), arguments, None, PATIENCE).await
    }

    /// The output of such a command, which must succeed.
    pub async fn quorate(&self, arguments: &[&str]) -> String {
        self.finish(arguments).await.answer(arguments)
    }

    /// Makes a party's member in a folder, or moves it to new ports. The card is named after the folder.
    pub async fn init(&mut self, name: &str, folder: &str) -> String {
        let (address, voter) = (format!("{}:{}", self.host, self.port), format!("{name}.pub"));
        self.port += 2;
        self.quorate(&["group", "key", name]).await;
        let init = ["member", "init", name, "--address", &address, "--voter", &voter, "--data", folder];
        self.data.file(&format!("{folder}.card"), &self.quorate(&init).await);
        address
    }

    /// Starts the member in a folder. It writes to `FOLDER.log`.
    pub fn start(&mut self, folder: &str, options: &[&str]) {
        let log = fs::File::options().create(true).append(true).open(self.path(&format!("{folder}.log")));
        let mut command =
            self.command(&[&["member", "run", Self::GROUP, "--data", folder], options].concat());
        let child =
            command.stderr(log.expect("the folder is writable")).spawn().expect("the binary was built");
        self.running.insert(folder.to_owned(), (child, options.iter().map(ToString::to_string).collect()));
    }

    /// The process of a member that runs.
    pub fn pid(&self, folder: &str) -> u32 {
        self.running[folder].0.id().expect("it runs")
    }

    /// Kills a member.
    pub async fn kill(&mut self, folder: &str) {
        process::kill(self.pid(folder));
        self.ended(folder).await;
    }

    /// Waits until a member has ended, and returns its exit code and its log.
    pub async fn ended(&mut self, folder: &str) -> (Option<i32>, String) {
        let (mut child, _) = self.running.remove(folder).expect("it was started");
        let status = tokio::time::timeout(PATIENCE, child.wait()).await.expect("it ends");
        let log = fs::read_to_string(self.path(&format!("{folder}.log"))).expect("it has a log");
        (status.expect("it is a child").code(), log)
    }

    /// Runs `quorate group COMMAND` on the group file.
    pub async fn run(&self, command: &str, arguments: &[&str]) -> Output {
        self.finish(&[&["group", command, Self::GROUP], arguments].concat()).await
    }

    /// The same for a command that must succeed. Returns its output.
    pub async fn answer(&self, command: &str, arguments: &[&str]) -> String {
        self.quorate(&[&["group", command, Self::GROUP], arguments].concat()).await
    }

    /// The same for one that must fail with this exit code and these words.
    pub async fn fails(&self, command: &str, arguments: &[&str], code: i32, words: &str) {
        let output = self.run(command, arguments).await;
        assert!(
            output.code == Some(code) && output.stderr.contains(words),
            "{command} {arguments:?}: {output:?}"
        );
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

    /// Waits until so many members are ready in this configuration or a later one, and have archived the whole log.
    pub async fn settled(&self, count: usize, configuration: u64) -> Value {
        let is_settled = |status: &Value| {
            let is_ready = |member: &&Value| {
                member["report"]["condition"] == "ready"
                    && member["report"]["configuration"].as_u64() >= Some(configuration)
                    && member["archived"] == status["log_length"]
            };
            status["members"].as_array().expect("it lists them").iter().filter(is_ready).count() == count
        };
        self.status_when("the members have settled", is_settled).await
    }

    /// Waits for a status.
    pub async fn status_when(&self, what: &str, is_it: impl Fn(&Value) -> bool) -> Value {
        crate::eventually(what, || async {
            let output = self.run("status", &["--json"]).await;
            *self.last_status.lock().expect("no holder panics") =
                format!("{}{}", output.stdout, output.stderr);
            serde_json::from_str(&output.stdout).ok().filter(|status| output.code == Some(0) && is_it(status))
        })
        .await
    }
}
