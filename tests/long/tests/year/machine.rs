//! A platform on this machine, with a clock and with files that the test can change.

use super::{
    bank::BANKS,
    site::{Door, Site},
};
use quorate_gateway::api::ProcessStatus;
use quorate_tests::{Clock, Data, Http, NONE, Output, PATIENCE, Platform, eventually, process};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    cell::{Cell, RefCell},
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};
use tokio::sync::watch;

/// Deadlines are short enough to pass during a repair.
const TIMEOUTS: &str = "[timeouts]\nrequest = \"2s\"\n";

/// What happens to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    Loss,
    /// Six bytes in each file are overwritten.
    Damage,
}

pub(crate) struct Machine {
    platform: RefCell<Option<Platform>>,
    data: RefCell<Rc<Data>>,
    clock: Clock,
    /// Its offset from the real time.
    offset: Cell<&'static str>,
    door: watch::Sender<Door>,
    /// The folders of replicas that have come to harm.
    harmed: RefCell<Vec<PathBuf>>,
    /// The logs of the platforms that were stopped.
    log: RefCell<Vec<String>>,
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn damage(path: &Path) {
    if path.is_dir() {
        entries(path).for_each(|path| damage(&path));
    } else if path.metadata().is_ok_and(|about| about.len() > 32) {
        let file = fs::File::options().write(true).open(path).expect("the file is ours");
        file.write_all_at(b"rotten", 24).expect("the file is ours");
    }
}

impl Machine {
    pub(super) async fn up() -> Self {
        let machine = Self {
            platform: RefCell::default(),
            data: RefCell::new(Rc::new(Data::new())),
            clock: Clock::default(),
            offset: Cell::new("+0"),
            door: watch::Sender::default(),
            harmed: RefCell::default(),
            log: RefCell::default(),
        };
        machine.start().await;
        machine
    }

    pub(super) fn data(&self) -> Rc<Data> {
        Rc::clone(&self.data.borrow())
    }

    pub(super) async fn start(&self) {
        let platform = self.launch().await;
        self.door.send_modify(|door| door.url = Some(platform.url.clone()));
        self.platform.replace(Some(platform));
    }

    /// Starts the platform without clients, and stops it when its status says this about both banks.
    pub(super) async fn start_in_vain(&self, advice: &str) {
        self.platform.replace(Some(self.launch().await));
        eventually(advice, async || {
            (self.data().answer(&["status"]).await.matches(advice).count() == 2).then_some(())
        })
        .await;
        self.stop().await;
    }

    /// Runs a script in the data folder.
    pub(super) async fn shell(&self, script: &str) {
        let output = self
            .data()
            .command_of(Path::new("sh"), &["-ec", script])
            .output()
            .await
            .expect("there is a shell");
        assert!(output.status.success(), "{script}: {output:?}");
    }

    async fn launch(&self) -> Platform {
        let data = self.data();
        // A bank also falls asleep when all clients wait for the other one.
        let sleep = BANKS.map(|name| format!("[functions.{name}]\nkeep_alive = \"3s\"\n")).concat();
        data.file("quorate.toml", &format!("{NONE}{TIMEOUTS}{sleep}"));
        let config = data.place("quorate.toml");
        // The command is replaced, because the data outlives each platform.
        let platform = Platform::up_with("", |command| {
            *command = data.command(&["up", "--play", "--listen", "127.0.0.1:0", "--config", &config]);
            self.clock.give(command);
        });
        platform.await
    }

    /// Stops the platform as Ctrl-C does.
    pub(super) async fn stop(&self) {
        self.door.send_modify(|door| door.url = None);
        let platform = self.platform.take().expect("it is running");
        self.log.borrow_mut().extend(platform.log());
        platform.stop().await;
        self.data().deserted(PATIENCE).await;
    }

    /// Runs `quorate backup`. The folder that it fills is the data of another platform.
    pub(super) async fn back_up(&self) -> (Data, Output) {
        let backup = Data::empty();
        let output = self.data().run(&["backup", backup.path().to_str().expect("is UTF-8")]).await;
        (backup, output)
    }

    /// Lets the stopped platform start on a backup.
    pub(super) fn go_back_to(&self, backup: Data) {
        self.data.replace(Rc::new(backup));
        self.forget_requests();
    }

    /// Tells the clients that the platform has an older database.
    pub(super) fn forget_requests(&self) {
        self.door.send_modify(|door| door.setbacks += 1);
    }

    /// Sets the clock of all processes to an offset such as `-10h`.
    pub(super) fn set_clock(&self, offset: &'static str) {
        self.clock.set(offset);
        self.offset.set(offset);
    }

    /// Does something while the clock is wrong, for less time than the platform doubts a jump.
    pub(super) async fn while_a_year_ahead<T>(&self, work: impl Future<Output = T>) -> T {
        let url = self.door.borrow().url.clone().expect("it is running");
        let year = async || {
            let answer = Http::new(PATIENCE).get(&format!("{url}/healthz")).send().await.ok()?;
            answer.headers["date"].to_str().ok()?.split(' ').nth(3).map(str::to_owned)
        };
        let before = eventually("the date", year).await;
        self.clock.set("+400d");
        eventually("the jump", async || year().await.filter(|now| *now != before)).await;
        let done = work.await;
        self.clock.set(self.offset.get());
        done
    }

    /// Starts another platform with the same clock.
    pub(super) async fn start_beside(&self, data: &Data) -> Platform {
        let config = data.file("quorate.toml", NONE);
        let platform = Platform::up_with("", |command| {
            *command = data.command(&["up", "--listen", "127.0.0.1:0", "--config"]);
            self.clock.give(command.arg(config));
        });
        platform.await
    }

    /// Stops the platform, moves its files to another folder, and starts it there.
    pub(super) async fn move_to(&self, other: Data) {
        self.stop().await;
        self.shell(&format!("cp -a . '{}'", other.path().display())).await;
        self.data.replace(Rc::new(other));
        self.start().await;
    }

    /// Waits for the end of a replica whose set is asleep. Until then it writes its last copy, which may replace a damaged file.
    pub(super) async fn await_end(&self, replica: &ProcessStatus) {
        let pod = replica.pod.as_deref().expect("a replica is a pod");
        for running in self.data().processes().iter().filter(|one| one.command.contains(pod)) {
            process::ended(running.pid).await;
        }
    }

    /// Harms the disk of a replica that is not running.
    pub(super) fn harm(&self, replica: &ProcessStatus, harm: Harm) {
        let set = replica.set.as_deref().expect("a replica is in a set");
        let pod = format!("{set}-replica-{}", replica.index.expect("a replica has an index"));
        let lives = entries(&self.data().path().join("platform/sets").join(set));
        // A successor's folder has a number as its extension.
        let is_its =
            |folder: &PathBuf| folder.is_dir() && folder.file_stem().is_some_and(|stem| *stem == *pod);
        let folders: Vec<_> = lives.flat_map(|life| entries(&life)).filter(is_its).collect();
        assert!(!folders.is_empty(), "{pod} has no folder");
        for folder in folders {
            match harm {
                Harm::Loss => fs::remove_dir_all(&folder).expect("the folder is ours"),
                Harm::Damage => damage(&folder.join("journal")),
            }
            self.harmed.borrow_mut().push(folder.join("journal"));
        }
    }

    /// Harms the disk of a replica and kills it. Returns whether it was running.
    pub(super) fn harm_running(&self, replica: &ProcessStatus, harm: Harm) -> bool {
        let Some(pid) = self.running(replica) else { return false };
        // It must not create files while they are deleted.
        let id = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a process id is positive");
        if kill_process(id, Signal::STOP).is_err() {
            return false;
        }
        self.harm(replica, harm);
        process::kill(pid);
        true
    }

    /// A status may be out of date, so only the id of a process that still uses our data counts.
    fn running(&self, process: &ProcessStatus) -> Option<u32> {
        process.pid.filter(|pid| self.data().processes().iter().any(|ours| ours.pid == *pid))
    }
}

impl Site for Machine {
    // One wait can include several repairs, while the clients keep all processors busy.
    const PATIENCE: Duration = PATIENCE.saturating_mul(3);
    const RUSH: usize = 16;

    fn door(&self) -> watch::Receiver<Door> {
        self.door.subscribe()
    }

    fn kill(&self, process: &ProcessStatus) -> bool {
        self.running(process).map(process::kill).is_some()
    }

    fn lose_disks<'a>(&self, replicas: &[&'a ProcessStatus]) -> Vec<&'a ProcessStatus> {
        replicas.iter().copied().filter(|replica| self.harm_running(replica, Harm::Loss)).collect()
    }

    fn is_tidy(&self) -> bool {
        let is_tidy = !self.harmed.borrow().iter().any(|journal| journal.exists());
        if is_tidy {
            self.harmed.take();
        }
        is_tidy
    }

    fn machine(&self) -> Option<&Machine> {
        Some(self)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // The cause of a failure is often months older than the last lines of the log.
        if std::thread::panicking() {
            let mut log = self.log.take();
            log.extend(self.platform.get_mut().iter().flat_map(Platform::log));
            let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("year.log");
            if fs::write(&path, log.join("\n")).is_ok() {
                eprintln!("the log of the whole year is in {}", path.display());
            }
        }
    }
}
