//! What the operator does to the files of a stopped platform, and how the banks get back to work.

use super::{
    audit::Setback,
    bank::BANKS,
    calendar::Accident,
    operator::{MEANWHILE, Operator},
    site::Site,
};
use std::time::Instant;

impl<S: Site> Operator<'_, S> {
    pub(super) async fn cause(&self, accident: Accident, bank: usize, is_calm: bool) {
        match accident {
            Accident::LateFiles => self.start_too_early().await,
            Accident::OldJournals => self.rewind_journals(bank, is_calm).await,
            Accident::BackupOverData => self.copy_backup_over_data(is_calm).await,
        }
    }

    /// Starts without the journals, and without the database. With both back, nothing is lost.
    async fn start_too_early(&self) {
        let machine = self.machine();
        machine.stop().await;
        machine.shell("mv platform/sets late").await;
        machine.start_in_vain("have lost their journals").await;
        machine
            .shell("rm -rf platform/sets; mv late platform/sets; mkdir late; mv platform/quorate.db* late")
            .await;
        machine.start_in_vain("that the database does not know").await;
        machine.shell("rm platform/quorate.db*; mv late/* platform; rmdir late").await;
        machine.start().await;
    }

    async fn rewind_journals(&self, bank: usize, is_calm: bool) {
        let (machine, name, copied) = (self.machine(), BANKS[bank], Instant::now());
        machine.stop().await;
        machine.shell(&format!("mkdir old; cp -a platform/sets/{name}-* old")).await;
        machine.start().await;
        self.clients.succeeded(MEANWHILE).await;
        self.audit().await;
        machine.stop().await;
        machine.shell(&format!("rm -r platform/sets/{name}-*; mv old/* platform/sets; rmdir old")).await;
        machine.start().await;
        self.follow_advice(bank, &[], is_calm).await;
        self.setbacks.borrow_mut().push(Setback { bank, doubtful: copied..Instant::now(), undone: None });
        self.reconcile(bank, None).await;
    }

    async fn copy_backup_over_data(&self, is_calm: bool) {
        let (machine, began) = (self.machine(), Instant::now());
        let backup = self.back_up(is_calm).await;
        self.clients.succeeded(MEANWHILE).await;
        self.audit().await;
        machine.stop().await;
        machine.shell(&format!("cp -r '{}'/* .", backup.path().display())).await;
        machine.forget_requests();
        machine.start().await;
        let started = Instant::now();
        for (bank, name) in BANKS.iter().enumerate() {
            let file = backup.place(&format!("platform/states/{name}-s1.backup"));
            self.follow_advice(bank, &[&file, "--use-file"], is_calm).await;
        }
        self.clients.ask_again(began, started).await;
        self.resume_both().await;
    }
}
