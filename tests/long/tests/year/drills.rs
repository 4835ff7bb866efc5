//! What the operator tries while the clients go on paying: a restore drill, a restore that does not fit, and one by mistake.

use super::{
    audit::{self, Setback},
    bank::BANKS,
    operator::{MEANWHILE, Operator, log_of},
    site::Site,
};
use quorate_gateway::api::{ConditionKind, Restored, Verdict};
use quorate_tests::{Data, eventually_within};
use serde_json::Value;
use std::{fs, time::Instant};

impl<S: Site> Operator<'_, S> {
    /// Restores a file, and returns the name of the copy.
    async fn replace_state(&self, name: &str, file: &str) -> String {
        let restored = self.insist(&["functions", "restore", name, file, "--json"], true).await.stdout;
        let restored: Restored = serde_json::from_str(&restored).expect("it describes the new state");
        restored.set_aside.expect("the former state was set aside")
    }

    /// Each payment that was confirmed meanwhile has to be in the first copy, or in that of the wrong state.
    pub(super) async fn take_back_a_restore(&self, bank: usize) {
        let name = BANKS[bank];
        tokio::join!(self.hold_wires(0), self.hold_wires(1));
        self.insist(&["functions", "save", name, "old.state"], true).await;
        self.clients.succeeded(MEANWHILE).await;
        self.audit().await;
        let began = Instant::now();
        let copy = self.replace_state(name, "old.state").await;
        self.insist(&["functions", "save", name, "former.state", "--copy", &copy], true).await;
        let wrong = self.replace_state(name, "former.state").await;
        let doubtful = began..Instant::now();
        self.insist(&["functions", "save", name, "wrong.jsonl", "--lines", "--copy", &wrong], true).await;

        let notes = Vec::from_iter(self.clients.notes().into_iter().filter(|note| note.ended >= began));
        let mut logs = [self.entries(0).await, self.entries(1).await];
        logs[bank].extend(log_of(&fs::read_to_string(self.desk.place("wrong.jsonl")).expect("it was saved")));
        let lost = Vec::from_iter(notes.iter().filter(|note| audit::is_undone(note, &logs)));
        assert!(lost.is_empty(), "these payments are in no copy: {lost:?}");
        for copy in [copy, wrong] {
            self.insist(&["functions", "discard", name, &copy], true).await;
        }
        self.clients.ask_again(began, Instant::now()).await;
        self.setbacks.borrow_mut().push(Setback { bank, doubtful, undone: None });
        self.resume(1 - bank).await;
        self.reconcile(bank, None).await;
    }

    /// The drill must neither prune the real backup, nor pass for the latest one.
    pub(super) async fn drill(&self, is_calm: bool) {
        let (machine, old, shelf) = (self.machine(), self.back_up(is_calm).await, Data::empty());
        let folder = format!("backup.folder={}", shelf.path().display());
        let take = async |data: &Data| {
            let arguments = ["backups", "take", "--set", &folder, "--set", "backup.keep=1"];
            let once = async || (data.run(&arguments).await.code == Some(0)).then_some(());
            eventually_within(S::PATIENCE, "a backup", once).await;
        };
        self.clients.succeeded(MEANWHILE).await;
        take(&machine.data()).await;
        let drill = machine.start_beside(&old).await;
        for name in BANKS {
            // The call waits until eight replicas have read their states, beside the original and its clients.
            let call = ["call", &format!("{name}.edition")];
            let once = async || (old.run_within(S::PATIENCE, &call).await.code == Some(0)).then_some(());
            eventually_within(S::PATIENCE, "an answer in the drill", once).await;
        }
        take(&old).await;
        drill.stop().await;
        let listed = shelf.answer(&["backups", "list", ".", "--json"]).await;
        let listed: Vec<Value> = serde_json::from_str(&listed).expect("it is a list");
        let [real, drilled] = &listed[..] else { panic!("each platform keeps one: {listed:?}") };
        assert_eq!(drilled["ancestor"]["platform"], real["platform"], "{listed:?}");
        let latest = shelf.run(&["backup", "--verify", "latest", "--set", &folder]).await;
        assert!(latest.stderr.contains("may be from a drill"), "{latest:?}");
    }

    pub(super) async fn live_on_a_full_disk(&self, bank: usize, is_calm: bool) {
        let machine = self.machine();
        // Late in the year, the platform has about 100 MiB.
        machine.move_to(Data::with_disk("platform", 512)).await;
        let _filler = machine.data().fill_up_to(30);
        eventually_within(S::PATIENCE, "the warning", async || {
            let Verdict { conditions, .. } = self.get("/v1/health").await?;
            conditions.iter().any(|it| it.kind == ConditionKind::LowDisk).then_some(())
        })
        .await;
        let line = |key| format!("{{\"key\":\"{key}\",\"value\":\"{:010000}\"}}\n", 0);
        self.desk.file("large.jsonl", &String::from_iter((0..1000).map(line)));
        eventually_within(S::PATIENCE, "a refusal", async || {
            let output = self.run(&["functions", "restore", BANKS[bank], "large.jsonl"]).await;
            let is_refused = output.stderr.contains("the restore needs");
            assert!(output.code != Some(0) && (is_refused || !is_calm), "{output:?}");
            is_refused.then_some(())
        })
        .await;
        self.clients.succeeded(MEANWHILE).await;
        machine.shell("rm platform/filler").await;
        machine.move_to(Data::empty()).await;
    }
}
