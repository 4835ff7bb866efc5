//! Four members in this process, on loopback.

use crate::table::{COUNTER, NAMES, voter};
use quorate_group::{
    Audit, Audited, Client, Entry, GroupFile, Limits,
    member::{self, Folder, Observed, Setup, Whereabouts},
};
use quorate_pbft::{Service, runtime::ReplicaSetup};
use std::{fs, num::NonZero, path::PathBuf, time::Duration};
use tempfile::TempDir;
use tokio::{
    net::{TcpListener, TcpSocket},
    task::JoinHandle,
};

pub(crate) struct Parties {
    /// They are stopped before their folder is removed.
    running: [Option<Running>; 4],
    /// Bound sockets that keep the members' ports from other tests while no member listens.
    ports: Vec<[TcpSocket; 2]>,
    pub(crate) folder: TempDir,
    pub(crate) file: GroupFile,
}

struct Running(JoinHandle<()>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn socket(address: &str) -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket
        .set_reuseport(true)
        .and_then(|()| socket.bind(address.parse().expect("an address")))
        .expect("it is free");
    socket
}

fn address(socket: &TcpSocket) -> String {
    socket.local_addr().expect("it is bound").to_string()
}

/// Waits for a condition that has no event.
pub(crate) async fn eventually(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let looking = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), looking)
        .await
        .unwrap_or_else(|_| panic!("waited in vain: {what}"));
}

impl Parties {
    /// A group of the counter. No member runs yet.
    pub(crate) fn found() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let ports: Vec<_> = (0..4).map(|_| [(); 2].map(|()| socket("127.0.0.1:0"))).collect();
        let card = |(party, [front, peers]): (usize, &[TcpSocket; 2])| {
            let at = Whereabouts { address: address(front), peer_address: Some(address(peers)), url: None };
            Folder::at(folder.path().join(NAMES[party]))
                .init(NAMES[party], at, voter(party).public())
                .expect("it is valid")
        };
        let module = folder.path().join("counter.wasm");
        fs::write(&module, &*COUNTER).expect("written");
        let file = GroupFile::create(
            (&module, &COUNTER),
            None,
            Limits::default(),
            ports.iter().enumerate().map(card).collect(),
        );
        let parties = Self { running: Default::default(), ports, file: file.expect("it is a group"), folder };
        fs::write(parties.path(), parties.file.to_json()).expect("written");
        parties
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.path().join("counter.group")
    }

    pub(crate) fn listeners(&self, party: usize) -> [TcpListener; 2] {
        self.ports[party].each_ref().map(|port| socket(&address(port)).listen(128).expect("it listens"))
    }

    pub(crate) fn setup(&self, party: usize) -> Setup {
        let folder = Folder::at(self.folder.path().join(NAMES[party]));
        let mut setup = Setup::new(folder, &self.path(), self.listeners(party)).expect("the file is valid");
        setup.rate = NonZero::<u32>::MAX;
        setup
    }

    pub(crate) fn start(&mut self, party: usize) {
        self.start_as(party, self.setup(party), |service, _| service);
    }

    pub(crate) fn start_as<S: Service + Send + Sync + 'static>(
        &mut self,
        party: usize,
        setup: Setup,
        adjust: impl FnOnce(Observed, &mut ReplicaSetup) -> S + Send + 'static,
    ) {
        let run = async { member::run_as(setup, drop, adjust).await.expect("a member does not fail") };
        self.running[party] = Some(Running(tokio::spawn(run)));
    }

    /// Stops a member, and waits until its replica has let go of the journal.
    pub(crate) async fn stop(&mut self, party: usize) {
        self.running[party] = None;
        let name = quorate_formats::hex::encode(&self.file.fingerprint()[..8]);
        let home = self.folder.path().join(NAMES[party]).join(name);
        let is_free = |path: PathBuf| fs::File::open(path).expect("it exists").try_lock().is_ok();
        eventually("the member has stopped", async || is_free(home.clone()) && is_free(home.join("journal")))
            .await;
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(self.file.clone())
    }
}

/// Fetches the whole log, and audits it.
pub(crate) async fn audit(client: &Client) -> (Audited, Vec<Entry>) {
    let (_, receipt) = client.status().await.expect("the group answers");
    let entries = client.log(&voter(0), 0, receipt.verdict().head, drop).await.expect("a member has the log");
    let entries: Vec<_> = entries.map(|entry| entry.expect("it can be read")).collect();
    let mut audit = Audit::new(client.file().clone());
    entries
        .iter()
        .try_for_each(|entry| audit.check(entry))
        .and_then(|()| audit.compare(&receipt))
        .expect("the audit agrees");
    (audit.finish().expect("it is whole"), entries)
}
