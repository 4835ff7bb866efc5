//! Carries out the events of a year with the commands that an operator has, and checks what these say.

use super::{
    audit::{self, Log, Setback, Tally},
    bank::{self, BANKS, BOUNCED, JOURNAL, Migration},
    calendar::{Chore, Event, Mishap},
    clients::{Clients, Note, Told},
    ledger::Ledger,
    machine::{Harm, Machine},
    site::Site,
};
use quorate_gateway::api::{AlarmPart, DeployedFunction, ProcessStatus, Restored, StateEntry, StateStatus};
use quorate_tests::{Data, Http, Output, eventually_within};
use serde::de::DeserializeOwned;
use std::{
    cell::RefCell,
    fs,
    time::{Duration, Instant},
};

/// Each version has this much fuel plus the number of its edition, so its record tells which module it should run.
const FUEL: u64 = 1_000_000_000;

/// The number of successful requests between a save and the return to it.
pub(super) const MEANWHILE: usize = 20;

/// The number of requests that are sent again at the end of the year.
const REPEATS: usize = 50;

/// A wake has to take less than the minute for which replicas doubt a jump of the clock.
const WAKE: Duration = Duration::from_secs(30);

pub(super) struct Operator<'a, S> {
    site: &'a S,
    pub(super) clients: Clients,
    /// The folder in which commands run.
    pub(super) desk: Data,
    http: Http,
    /// The migration of each edition that was written.
    editions: RefCell<Vec<Migration>>,
    pub(super) setbacks: RefCell<Vec<Setback>>,
    pub(super) ledger: RefCell<Ledger>,
    /// The processes that have to be restarted or replaced.
    struck: RefCell<Vec<ProcessStatus>>,
}

fn is_of(process: &ProcessStatus, daemon: &str, bank: usize) -> bool {
    process.daemon == daemon && process.function == Some(format!("{}-s1", BANKS[bank]))
}

/// The four replicas of a bank, if all are ready.
fn whole_group(mut all: Vec<ProcessStatus>, bank: usize) -> Option<Vec<ProcessStatus>> {
    all.retain(|one| is_of(one, "replica", bank));
    (all.len() == 4 && all.iter().all(|one| one.state == "ready" && one.view.is_some())).then_some(all)
}

/// The entries among lines of JSON.
pub(super) fn log_of(lines: &str) -> Log {
    let entry = |line| {
        let entry: StateEntry = serde_json::from_str(line).expect("each line is an entry");
        entry.key.zip(entry.value).expect("the bank writes texts")
    };
    lines.lines().filter(|line| line.starts_with(r#"{"key"#)).map(entry).collect()
}

fn edition_of(function: &DeployedFunction, version: u32) -> usize {
    let found = function.versions.iter().find(|one| one.version == version).expect("the version is kept");
    usize::try_from(u64::from(found.limits.fuel) - FUEL).expect("there are few editions")
}

impl<'a, S: Site> Operator<'a, S> {
    /// Deploys two versions of each bank, so that there is one to go back to, and lets the clients in.
    pub(super) async fn open_banks(site: &'a S, seed: u64) -> Self {
        let operator = Self {
            site,
            clients: Clients::new(site.door(), S::PATIENCE),
            desk: Data::empty(),
            http: Http::new(S::PATIENCE),
            editions: RefCell::default(),
            setbacks: RefCell::default(),
            ledger: RefCell::default(),
            struck: RefCell::default(),
        };
        for migration in [Migration::None, Migration::Succeeds] {
            for bank in 0..BANKS.len() {
                operator.deploy(bank, migration, false, true).await;
            }
            // Without clients, one bank may fall asleep while the other one is deployed.
            for bank in 0..BANKS.len() {
                eventually_within(S::PATIENCE, "a bank with four ready replicas", async || {
                    operator.ask(bank, "edition").await?;
                    whole_group(operator.get("/v1/status").await?, bank)
                })
                .await;
            }
        }
        operator.clients.start(seed);
        tokio::join!(operator.clients.succeeded(MEANWHILE), operator.await_wires());
        operator
    }

    /// Waits for all outcomes, repeats some requests of the whole year, and checks the logs for the last time.
    pub(super) async fn close_banks(self) -> Tally {
        self.clients.finish().await;
        let notes = self.clients.notes();
        let mut tally = audit::tally(&notes, &self.setbacks.borrow());
        let logs = self.audit().await;
        let (undone, others): (Vec<_>, Vec<_>) = notes.iter().partition(|note| audit::is_undone(note, &logs));
        for note in undone {
            let told = self.clients.repeat(&note.order).await;
            assert!(
                matches!(&told, Told::Failed(problem) if problem.kind == "undone"),
                "{told:?} for {note:?}"
            );
            assert!(
                !audit::is_undone(&Note { told, ..note.clone() }, &logs),
                "a lost call is among the effects of {note:?}"
            );
            *tally.entry("said to be undone".into()).or_default() += 1;
        }
        for note in
            others.iter().step_by(notes.len().div_ceil(REPEATS)).filter(|note| note.told != Told::Nothing)
        {
            match (self.clients.repeat(&note.order).await, &note.told) {
                (Told::Failed(now), Told::Failed(then)) => {
                    assert_eq!((&now.kind, &now.effects), (&then.kind, &then.effects), "{note:?}");
                }
                (now, then) => assert_eq!(now, *then, "{note:?}"),
            }
            *tally.entry("repeated".into()).or_default() += 1;
        }
        let logs = self.audit().await;
        audit::check_nothing_else(&notes, &logs);
        tally.insert("alarms".into(), logs.iter().map(audit::rung).sum());
        // The agreed time stands still until the clocks are where they once were. Running replicas would doubt the jump.
        if let Some(machine) = self.site.machine() {
            machine.stop().await;
            machine.set_clock("+11h");
            machine.start().await;
        }
        for name in BANKS {
            let left = async || {
                self.get::<AlarmPart>(&format!("/v1/functions/{name}/alarms")).await.map(|part| part.count)
            };
            eventually_within(S::PATIENCE, "the last alarm", async || (left().await? == 0).then_some(()))
                .await;
        }
        for bank in 0..BANKS.len() {
            self.await_last_reply(bank).await;
        }
        let logs = self.audit().await;
        logs.iter().for_each(audit::check_alarms);
        tally.extend(self.ledger.borrow().close(&notes, &logs));
        tally
    }

    /// Checks all outcomes and wires so far, and returns the logs.
    pub(super) async fn audit(&self) -> Vec<Log> {
        let notes = self.clients.notes();
        let mut logs = vec![self.entries(0).await, self.entries(1).await];
        self.check_wires(&logs, None).await;
        for log in &mut logs {
            log.retain(|key, _| !key.starts_with(JOURNAL));
        }
        audit::check(&notes, &logs, &self.setbacks.borrow());
        logs
    }

    /// The log of a bank together with its journal.
    pub(super) async fn entries(&self, bank: usize) -> Log {
        log_of(&self.insist(&["state", BANKS[bank], "--json"], false).await.stdout)
    }

    /// Calls a function of a bank that takes nothing and returns a number.
    pub(super) async fn ask(&self, bank: usize, export: &str) -> Option<usize> {
        let url = format!("{}/v1/functions/{}.{export}?wait=10", self.url().await, BANKS[bank]);
        let answer = self.http.post(&url).send().await.ok()?;
        (answer.status == 200).then(|| answer.json())
    }

    /// Calls a sleeping bank. On a busy machine, its wake outlasts the short deadline of a request. Nothing else may fail the call.
    async fn wake(&self, bank: usize) {
        let url = format!("{}/v1/functions/{}.edition?wait=10", self.url().await, BANKS[bank]);
        eventually_within(WAKE, "the wake of a bank", || async {
            let answer = self.http.post(&url).send().await.expect("the gateway answers");
            if answer.status == 200 {
                return Some(());
            }
            let problem: serde_json::Value = answer.json();
            assert_eq!(problem["kind"], "deadline", "{problem}");
            println!("    the call that wakes {} has failed: {problem}", BANKS[bank]);
            None
        })
        .await;
    }

    async fn url(&self) -> String {
        eventually_within(S::PATIENCE, "a gateway", || async { self.site.door().borrow().url.clone() }).await
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        let answer = self.http.get(&format!("{}{path}", self.url().await)).send().await.ok()?;
        answer.status.is_success().then(|| answer.json())
    }

    pub(super) async fn run(&self, arguments: &[&str]) -> Output {
        let output =
            self.desk.run_within(S::PATIENCE, &[arguments, &["--url", &self.url().await]].concat()).await;
        if output.code != Some(0) {
            println!("    quorate {}: {}", arguments.join(" "), output.stderr.trim_end());
        }
        output
    }

    /// Runs a command until it succeeds. In a calm month, it has to at once.
    pub(super) async fn insist(&self, arguments: &[&str], is_calm: bool) -> Output {
        eventually_within(S::PATIENCE, &format!("the success of {arguments:?}"), || async {
            let output = self.run(arguments).await;
            assert!(output.code == Some(0) || !is_calm, "{arguments:?}: {output:?}");
            (output.code == Some(0)).then_some(output)
        })
        .await
    }

    /// Waits until `look` finds something in the status.
    async fn in_status<T>(&self, what: &str, look: impl Fn(Vec<ProcessStatus>) -> Option<T>) -> T {
        let since = Instant::now();
        eventually_within(2 * S::PATIENCE, what, || async {
            let all: Vec<ProcessStatus> = self.get("/v1/status").await?;
            assert!(since.elapsed() < S::PATIENCE, "waited in vain for {what}: {all:?}");
            look(all)
        })
        .await
    }

    /// The four replicas of a bank, once all are ready.
    async fn replicas(&self, bank: usize) -> Vec<ProcessStatus> {
        self.in_status("four ready replicas", |all| whole_group(all, bank)).await
    }

    /// Waits until all that was struck is replaced, and both groups are whole.
    pub(super) async fn await_repairs(&self) {
        let struck = self.struck.take();
        let is_struck = |one: &ProcessStatus| {
            struck
                .iter()
                .any(|old| (&old.pod, old.pid, old.incarnation) == (&one.pod, one.pid, one.incarnation))
        };
        self.in_status("the successors of what was struck", |all| (!all.iter().any(is_struck)).then_some(()))
            .await;
        self.in_status("the removal of bad disks", |_| self.site.is_tidy().then_some(())).await;
        for bank in 0..BANKS.len() {
            self.replicas(bank).await;
        }
    }

    pub(super) fn machine(&self) -> &Machine {
        self.site.machine().expect("the calendar has this event only for one machine")
    }

    /// Lets a mishap happen, some requests into the month.
    pub(super) async fn suffer(&self, &Event { kind, bank, chance }: &Event<Mishap>) {
        self.clients.succeeded(chance / 4 % 12).await;
        let is_victim = |one: &ProcessStatus| match kind {
            Mishap::KillControl => one.daemon == ["gateway", "scheduler", "cluster", "admin"][chance % 4],
            Mishap::KillWorker => is_of(one, "worker", bank),
            Mishap::KillPrimary => is_of(one, "replica", bank) && one.primary == Some(true),
            Mishap::KillReplicas => is_of(one, "replica", bank),
            _ => is_of(one, "replica", bank) && one.index.is_some_and(|index| index as usize == chance % 4),
        };
        let most = match kind {
            Mishap::Rush => return self.clients.rush(bank, S::RUSH),
            Mishap::Clock(offset) => return self.machine().set_clock(offset),
            Mishap::KillReplicas => 2 + chance % 3,
            _ => 1,
        };
        eventually_within(S::PATIENCE, &format!("a victim of {kind:?}"), || async {
            let all: Vec<ProcessStatus> = self.get("/v1/status").await?;
            let mut has_happened = None;
            for victim in all.into_iter().filter(|one| one.state == "ready" && is_victim(one)).take(most) {
                let is_hit = match kind {
                    Mishap::Disk(Harm::Loss) => !self.site.lose_disks(&[&victim]).is_empty(),
                    Mishap::Disk(harm) => self.machine().harm_running(&victim, harm),
                    Mishap::Lie => self.run(&["inject", "lie", victim.pod.as_ref()?]).await.code == Some(0),
                    _ => self.site.kill(&victim),
                };
                if is_hit {
                    has_happened = Some(());
                    self.struck.borrow_mut().extend(victim.set.is_some().then_some(victim));
                }
            }
            has_happened
        })
        .await;
    }

    /// Does a chore. In a month that is not calm, commands may break off, and are repeated then.
    pub(super) async fn work(&self, &Event { kind, bank, chance }: &Event<Chore>, is_calm: bool) {
        match kind {
            Chore::Deploy(migration) => self.deploy(bank, migration, false, is_calm).await,
            Chore::DryRun => {
                self.deploy(bank, Migration::Succeeds, true, is_calm).await;
                self.deploy(bank, Migration::Fails, true, is_calm).await;
            }
            Chore::RollBack => self.roll_back(bank, chance, is_calm).await,
            Chore::Restore => self.restore(bank, is_calm).await,
            Chore::WrongRestore => self.take_back_a_restore(bank).await,
            Chore::Drill => self.drill(is_calm).await,
            Chore::FullDisk => self.live_on_a_full_disk(bank, is_calm).await,
            Chore::Recover | Chore::RecoverAtStart => self.recover(bank, kind, chance, is_calm).await,
            Chore::Restart(harm) => {
                let replicas = self.replicas(bank).await;
                self.machine().stop().await;
                self.machine().harm(&replicas[chance % 4], harm);
                self.machine().start().await;
            }
            Chore::Holiday(harm) => self.holiday(bank, harm, chance, is_calm).await,
            Chore::Cause(accident) => self.cause(accident, bank, is_calm).await,
            Chore::StartOnBackup => self.start_on_backup(bank, is_calm).await,
        }
    }

    async fn holiday(&self, bank: usize, harm: Harm, chance: usize, is_calm: bool) {
        let (machine, replicas) = (self.machine(), self.replicas(bank).await);
        self.hold_wires(bank).await;
        let _away = self.clients.stay_away().await;
        // Only replicas that start believe a clock that has jumped in an earlier month.
        machine.stop().await;
        machine.start().await;
        self.in_status("the sleep of both banks", |all| {
            (all.iter().filter(|one| one.state == "asleep").count() == BANKS.len()).then_some(())
        })
        .await;
        machine.while_a_year_ahead(self.wake(bank)).await;
        // Earlier months have moved the clock by hours.
        let is_unharmed = |one: &ProcessStatus| one.time_ahead_s.is_none_or(|seconds| seconds < 86_400);
        self.in_status("the sleep of both banks with their former time", |all| {
            assert!(all.iter().all(is_unharmed), "{all:?}");
            (all.iter().filter(|one| one.state == "asleep").count() == BANKS.len()).then_some(())
        })
        .await;
        machine.await_end(&replicas[chance % 4]).await;
        machine.harm(&replicas[chance % 4], harm);
        self.back_up(is_calm).await;
        // Nothing but these wires wakes the other bank.
        self.resume(bank).await;
        self.await_last_reply(bank).await;
    }

    /// The record of a bank when no switch is under way. Its current version has to be the one that answers.
    async fn settled(&self, bank: usize) -> DeployedFunction {
        let name = BANKS[bank];
        let (function, running) = eventually_within(S::PATIENCE, "the end of a switch", || async {
            let function: DeployedFunction = self.get(&format!("/v1/functions/{name}")).await?;
            let running = self.ask(bank, "edition").await?;
            function.next.is_none().then_some((function, running))
        })
        .await;
        assert_eq!(edition_of(&function, function.current), running, "another edition runs: {function:?}");
        function
    }

    /// Runs a command that changes the version until it succeeds, or is refused with these words. Returns whether it
    /// has succeeded, and the edition that runs afterwards.
    async fn switch(&self, bank: usize, arguments: &[&str], refusal: &str, is_calm: bool) -> (bool, usize) {
        eventually_within(2 * S::PATIENCE, &format!("the last word on {arguments:?}"), || async {
            let output = self.run(arguments).await;
            let has_ended = output.code == Some(0) || output.stderr.contains(refusal);
            assert!(has_ended || !is_calm, "{arguments:?}: {output:?}");
            let function = self.settled(bank).await;
            has_ended.then(|| (output.code == Some(0), edition_of(&function, function.current)))
        })
        .await
    }

    async fn deploy(&self, bank: usize, migration: Migration, is_dry: bool, is_calm: bool) {
        let edition = self.editions.borrow().len();
        self.editions.borrow_mut().push(migration);
        let (file, fuel) = (self.desk.place("bank.wasm"), (FUEL + edition as u64).to_string());
        let partner = BANKS[1 - bank];
        fs::write(&file, bank::module(partner, edition as u64, migration)).expect("the folder is ours");
        let mut arguments =
            vec!["deploy", &file, "--name", BANKS[bank], "--fuel", &fuel, "--send-to", partner];
        arguments.extend(is_dry.then_some("--dry-run"));
        let (is_accepted, running) = self.switch(bank, &arguments, BOUNCED, is_calm).await;
        assert_eq!(is_accepted, migration != Migration::Fails, "{arguments:?}");
        assert_eq!(running == edition, is_accepted && !is_dry, "edition {running} runs after {arguments:?}");
    }

    async fn roll_back(&self, bank: usize, chance: usize, is_calm: bool) {
        let function = self.settled(bank).await;
        let mut others = function.versions.clone();
        others.retain(|one| !one.untried && one.version != function.current);
        let version = others[chance % others.len()].version;
        let (before, wanted) = (edition_of(&function, function.current), edition_of(&function, version));
        let arguments = ["functions", "roll-back", BANKS[bank], &version.to_string(), "--skip-migration"];
        let (is_accepted, running) = self.switch(bank, &arguments[..4], arguments[4], is_calm).await;
        assert_eq!(running, if is_accepted { wanted } else { before }, "after {arguments:?}");
        if !is_accepted {
            assert_eq!(self.editions.borrow()[wanted], Migration::None, "it has a migration of its own");
            assert_eq!(self.switch(bank, &arguments, BOUNCED, is_calm).await, (true, wanted));
        }
    }

    async fn restore(&self, bank: usize, is_calm: bool) {
        self.hold_wires(bank).await;
        let saving = Instant::now();
        self.insist(&["functions", "save", BANKS[bank], "bank.state"], is_calm).await;
        let saved = Instant::now();
        self.resume(bank).await;
        // With later wires, the other bank drops its replies to the saved ones.
        self.await_wires().await;
        tokio::join!(self.clients.succeeded(MEANWHILE), self.await_wires());
        // What is about to be given up is checked while it is there.
        self.audit().await;
        let restoring = Instant::now();
        let arguments = ["functions", "restore", BANKS[bank], "bank.state", "--json"];
        let first = self.run(&arguments).await;
        let restored: Option<Restored> = if first.code == Some(0) {
            Some(serde_json::from_str(&first.stdout).expect("it describes the new state"))
        } else {
            assert!(!is_calm, "{first:?}");
            self.insist(&arguments, is_calm).await;
            None
        };
        let doubtful = saving..Instant::now();
        let setback = Setback { bank, doubtful: doubtful.clone(), undone: Some(saved..restoring) };
        self.setbacks.borrow_mut().push(setback);
        self.reconcile(bank, restored.map(|restored| (restored, doubtful))).await;
    }

    async fn recover(&self, bank: usize, kind: Chore, chance: usize, is_calm: bool) {
        let (name, saving) = (BANKS[bank], Instant::now());
        self.insist(&["functions", "save", name, "bank.state"], is_calm).await;
        self.clients.succeeded(MEANWHILE).await;
        if chance.is_multiple_of(2) {
            // The survivors can then prove a state that is newer than the first file.
            self.insist(&["functions", "save", name, "later.state"], is_calm).await;
        }
        self.audit().await;
        let mut victims = self.replicas(bank).await;
        victims.rotate_left(chance / 2 % 4);
        victims.truncate(2 + chance / 8 % 2);
        if kind == Chore::RecoverAtStart {
            self.machine().stop().await;
            victims.iter().for_each(|victim| self.machine().harm(victim, Harm::Loss));
            self.machine().start().await;
        } else {
            // All go at once, or the group would replace one after the other. A mishap may have killed some of them.
            let victims = RefCell::new(victims);
            self.in_status("replicas that can lose their disks", |all| {
                let mut left = victims.borrow_mut();
                let is_left = |now: &&ProcessStatus| left.iter().any(|victim| victim.pod == now.pod);
                let hit = self.site.lose_disks(&Vec::from_iter(all.iter().filter(is_left)));
                left.retain(|victim| hit.iter().all(|now| now.pod != victim.pod));
                left.is_empty().then_some(())
            })
            .await;
        }
        if is_calm {
            self.insist(&["functions", "save", BANKS[1 - bank], "other.state"], is_calm).await;
            self.await_advice(name).await;
            let refused = self.run(&["functions", "recover", name, "other.state"]).await;
            assert!(refused.stderr.contains("does not belong to"), "{refused:?}");
        }
        self.follow_advice(bank, &["bank.state"], is_calm).await;
        self.setbacks.borrow_mut().push(Setback { bank, doubtful: saving..Instant::now(), undone: None });
        self.reconcile(bank, None).await;
    }

    async fn state(&self, name: &str) -> StateStatus {
        let listed = async || {
            self.get::<Vec<StateStatus>>("/v1/states").await?.into_iter().find(|state| state.function == name)
        };
        eventually_within(S::PATIENCE, "the list of states", listed).await
    }

    async fn await_advice(&self, name: &str) {
        let advice = format!("quorate functions recover {name}");
        eventually_within(S::PATIENCE, &advice, async || {
            self.state(name).await.stopped.filter(|why| why.contains(&advice))
        })
        .await;
    }

    /// Recovers a bank when the platform asks for that, and discards what is set aside.
    pub(super) async fn follow_advice(&self, bank: usize, more: &[&str], is_calm: bool) {
        let name = BANKS[bank];
        self.await_advice(name).await;
        let arguments = [&["functions", "recover", name], more].concat();
        eventually_within(2 * S::PATIENCE, "a recovery", async || {
            let output = self.run(&arguments).await;
            assert!(output.code == Some(0) || !is_calm, "{output:?}");
            println!("    {}", output.stdout.lines().next().unwrap_or_default());
            // An attempt that broke off may have succeeded.
            (output.code == Some(0) || output.stderr.contains("has not stopped")).then_some(())
        })
        .await;
        self.settled(bank).await;
        eventually_within(S::PATIENCE, "that no copy is left", async || {
            let Some(copy) = self.state(name).await.copies.pop() else { return Some(()) };
            self.run(&["functions", "discard", name, &copy.name]).await;
            None
        })
        .await;
    }

    /// Takes a backup, which has to have both banks.
    pub(super) async fn back_up(&self, is_calm: bool) -> Data {
        let backup = eventually_within(S::PATIENCE, "a complete backup", || async {
            let (backup, output) = self.machine().back_up().await;
            assert!(output.code == Some(0) || !is_calm, "{output:?}");
            println!("    quorate backup: {}", [output.stdout, output.stderr].concat().trim_end());
            (output.code == Some(0)).then_some(backup)
        })
        .await;
        let verified = backup.answer(&["backup", "--verify", "."]).await;
        assert!(BANKS.iter().all(|name| verified.contains(name)), "{verified}");
        backup
    }

    /// The backup has waiting wires of this bank, and catches those of the other one wherever they are.
    async fn start_on_backup(&self, bank: usize, is_calm: bool) {
        self.hold_wires(bank).await;
        let (machine, began) = (self.machine(), Instant::now());
        let backup = self.back_up(is_calm).await;
        self.resume(bank).await;
        self.clients.succeeded(MEANWHILE).await;
        self.audit().await;
        machine.stop().await;
        machine.go_back_to(backup);
        machine.start().await;
        let started = Instant::now();
        self.back_up(is_calm).await;
        self.resume(bank).await;
        self.clients.ask_again(began, started).await;
    }
}
