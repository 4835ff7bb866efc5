//! Clients that follow each request to its outcome, as the documentation tells them to, and note what they were told.

use super::{orders::Order, site::Door};
use quorate_gateway::api::{Answer, Problem, Status};
use quorate_tests::{Http, Random, eventually_within};
use std::{
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    sync::{RwLock, RwLockWriteGuard, watch},
    task::JoinSet,
};

/// The number of clients that always have a request under way.
pub(super) const CLIENTS: u64 = 6;

/// How long a client pauses after the platform has turned it away.
const BACK_OFF: Duration = Duration::from_millis(200);

/// The last word of the platform about a request.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Told {
    Done(String),
    Failed(Box<Problem>),
    /// It was not accepted, or the platform has gone back to a time before it.
    Nothing,
}

/// A request that has ended.
#[derive(Clone, Debug)]
pub(super) struct Note {
    pub(super) order: Order,
    pub(super) told: Told,
    /// The path at which its outcome can be read.
    pub(super) address: Option<String>,
    /// Whether the platform has said in between that the outcome is unknown.
    pub(super) was_unknown: bool,
    pub(super) sent: Instant,
    pub(super) ended: Instant,
}

/// What all clients share.
struct Shared {
    http: Http,
    door: watch::Receiver<Door>,
    notes: Mutex<Vec<Note>>,
    is_closing: AtomicBool,
    /// Each request of the steady load holds it.
    working: RwLock<()>,
}

pub(super) struct Clients {
    shared: Arc<Shared>,
    tasks: Mutex<JoinSet<()>>,
    patience: Duration,
}

impl Note {
    fn new(order: Order) -> Self {
        let now = Instant::now();
        Self { order, told: Told::Nothing, address: None, was_unknown: false, sent: now, ended: now }
    }

    /// Takes in a response, and returns the outcome if it has one.
    fn hear(&mut self, response: &quorate_tests::Answer) -> Option<Told> {
        if !response.status.is_success() {
            let problem: Problem = response.json();
            match problem.id {
                Some(id) => self.address = Some(format!("/v1/expressions/{id}")),
                None if problem.status == 503 => return None,
                None => {}
            }
            return Some(Told::Failed(problem.into()));
        }
        if response.status == 200 && response.path.starts_with("/v1/functions/") {
            self.address = Some(response.headers["location"].to_str().expect("is ASCII").to_owned());
            return Some(Told::Done(response.text()));
        }
        let answer: Answer = response.json();
        self.address = Some(format!("/v1/expressions/{}", answer.id));
        self.was_unknown |= answer.unknown.is_some();
        match answer.status {
            Status::Accepted => None,
            Status::Done => Some(Told::Done(answer.result.expect("what is done has a result"))),
            Status::Failed => Some(Told::Failed(answer.error.expect("what has failed has an error").into())),
        }
    }
}

fn is_unknown_id(told: &Told) -> bool {
    matches!(told, Told::Failed(problem) if problem.kind == "unknown-id")
}

impl Shared {
    fn notes(&self) -> MutexGuard<'_, Vec<Note>> {
        self.notes.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Asks at a request's address, or sends it if it has none. Returns the response, and the number of setbacks.
    async fn ask(&self, note: &Note) -> (Option<quorate_tests::Answer>, u32) {
        let mut door = self.door.clone();
        let Ok(Door { url: Some(url), setbacks }) =
            door.wait_for(|door| door.url.is_some()).await.map(|door| door.clone())
        else {
            return std::future::pending().await;
        };
        let Order { key, path, body, .. } = &note.order;
        let request = match &note.address {
            Some(address) => self.http.get(&format!("{url}{address}?wait=1")),
            None => self.http.post(&format!("{url}{path}")).header("idempotency-key", key).body(body.clone()),
        };
        (request.send().await.ok(), setbacks)
    }

    async fn follow(&self, order: Order) -> Note {
        let mut note = Note::new(order);
        let (mut is_first, mut accepted_after) = (true, 0);
        loop {
            let (response, setbacks) = self.ask(&note).await;
            if note.address.is_none() {
                accepted_after = setbacks;
            }
            match response.as_ref().and_then(|response| note.hear(response)) {
                // The backup is older than the request, so it is sent again.
                Some(told) if is_unknown_id(&told) && setbacks > accepted_after => note.address = None,
                Some(told) => return Note { told, ended: Instant::now(), ..note },
                None if response.as_ref().is_some_and(|response| response.status.is_success()) => {}
                None => {
                    tokio::time::sleep(BACK_OFF).await;
                    if is_first && response.is_some_and(|no| no.json::<Problem>().kind == "stopped") {
                        return Note { ended: Instant::now(), ..note };
                    }
                }
            }
            is_first = false;
        }
    }

    async fn make(&self, order: Order) {
        let note = self.follow(order).await;
        self.notes().push(note);
    }
}

impl Clients {
    pub(super) fn new(door: watch::Receiver<Door>, patience: Duration) -> Self {
        let http = Http::new(Duration::from_secs(10));
        let shared = Arc::new(Shared {
            http,
            door,
            notes: Mutex::default(),
            is_closing: false.into(),
            working: RwLock::default(),
        });
        Self { shared, tasks: Mutex::default(), patience }
    }

    /// Begins the steady load.
    pub(super) fn start(&self, seed: u64) {
        for client in 1..=CLIENTS {
            let (shared, mut random) = (Arc::clone(&self.shared), Random::new(seed ^ (client << 32)));
            self.tasks.lock().expect("nobody panics with it").spawn(async move {
                for number in (0_u64..).take_while(|_| !shared.is_closing.load(Ordering::Relaxed)) {
                    let _working = shared.working.read().await;
                    shared.make(Order::draw(&mut random, format!("c{client}-{number}"))).await;
                }
            });
        }
    }

    /// Waits for the requests of the steady load, which then stops until the result is dropped.
    pub(super) async fn stay_away(&self) -> RwLockWriteGuard<'_, ()> {
        self.shared.working.write().await
    }

    /// The requests that have ended, in that order.
    pub(super) fn notes(&self) -> Vec<Note> {
        self.shared.notes().clone()
    }

    /// Sends this many slow calls at once. Most ask for a receipt, so that they are ordered at once. The others are first tried
    /// as reads, which the replicas finish even after their deadline. Many of those would hold up the reads of later months.
    pub(super) fn rush(&self, bank: usize, count: usize) {
        for number in 0..count {
            let order = Order::call(format!("rush-{}", uuid::Uuid::now_v7()), bank, "crawl", number >= 3);
            let shared = Arc::clone(&self.shared);
            self.tasks.lock().expect("nobody panics with it").spawn(async move { shared.make(order).await });
        }
    }

    /// Waits until this many requests have succeeded that were sent from now on.
    pub(super) async fn succeeded(&self, count: usize) {
        let (now, before) = (Instant::now(), self.shared.notes().len());
        let is_success = |note: &&Note| note.sent >= now && matches!(note.told, Told::Done(_));
        eventually_within(self.patience, "requests that succeed", || async {
            (self.shared.notes()[before..].iter().filter(is_success).count() >= count).then_some(())
        })
        .await;
    }

    /// Asks again about the requests that ended between a backup and the start on it. From then on, the word of the
    /// new platform counts, and it has to agree with the banks exactly, because a backup is one moment.
    pub(super) async fn ask_again(&self, backed_up: Instant, started: Instant) {
        for (place, mut note) in self.notes().into_iter().enumerate() {
            if note.address.is_none() || !(backed_up..started).contains(&note.ended) {
                continue;
            }
            let since = Instant::now();
            let told = loop {
                assert!(since.elapsed() < self.patience, "the backup has no outcome for {note:?}");
                match self.shared.ask(&note).await.0.and_then(|response| note.hear(&response)) {
                    Some(told) => break told,
                    None => tokio::time::sleep(BACK_OFF).await,
                }
            };
            note.told = if is_unknown_id(&told) { Told::Nothing } else { told };
            self.shared.notes()[place] = note;
        }
    }

    /// Sends a request again with its key, and returns the outcome.
    pub(super) async fn repeat(&self, order: &Order) -> Told {
        let repeated = tokio::time::timeout(self.patience, self.shared.follow(order.clone())).await;
        repeated.unwrap_or_else(|_| panic!("no outcome for the repetition of {order:?}")).told
    }

    /// Makes no more requests, and waits until each one has its outcome.
    pub(super) async fn finish(&self) {
        self.shared.is_closing.store(true, Ordering::Relaxed);
        let tasks = std::mem::take(&mut *self.tasks.lock().expect("nobody panics with it"));
        let ended = tokio::time::timeout(self.patience, tasks.join_all()).await;
        ended.expect("every request has an outcome in the end");
    }
}
