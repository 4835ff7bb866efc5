//! Pods as processes of this machine. A test can delay the start of a pod after it was ordered.

use super::{Tracer, What};
use async_trait::async_trait;
use quorate_cluster::backend::{
    Backend, BackendError, PodDaemon, PodEvent, RunningPod, Stop,
    process::{PodCommand, PodProcesses, PodReport, ProcessBackend, Program},
};
use quorate_core::pod::{FromPod, PodSpec, ToPod};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};

/// The pods, which outlive the cluster service that has ordered them.
pub struct Pods {
    folder: PathBuf,
    trace: PathBuf,
    held: Arc<watch::Sender<BTreeSet<String>>>,
    orders: mpsc::UnboundedSender<PodCommand>,
    /// The channel to the current cluster service.
    reports: Arc<watch::Sender<Option<mpsc::UnboundedSender<PodReport>>>>,
    keeping: JoinHandle<()>,
}

impl Pods {
    /// Creates a manager for pods that run this program.
    #[must_use]
    pub fn keep(program: Program, folder: &Path, trace: &Path) -> Self {
        let (orders, mut given) = mpsc::unbounded_channel();
        let reports: Arc<watch::Sender<Option<mpsc::UnboundedSender<PodReport>>>> = Arc::default();
        let told = Arc::clone(&reports);
        let mut processes = PodProcesses::new(program);
        let keeping = tokio::spawn(async move {
            // Without a cluster service, the report is dropped.
            let report = |report| drop(told.borrow().as_ref().map(|told| told.send(report)));
            loop {
                tokio::select! {
                    order = given.recv() => {
                        let Some(order) = order else { break };
                        processes.carry_out(order).into_iter().for_each(report);
                    }
                    event = processes.next_event() => report(PodReport::Event(event)),
                }
            }
            processes.end_all().await;
        });
        Self { folder: folder.into(), trace: trace.into(), held: Arc::default(), orders, reports, keeping }
    }

    /// Delays the next incarnation of a pod.
    pub fn hold(&self, pod: &str) {
        self.held.send_if_modified(|held| held.insert(pod.into()));
    }

    /// Starts a delayed pod.
    pub fn release(&self, pod: &str) {
        self.held.send_if_modified(|held| held.remove(pod));
    }

    /// Connects the next cluster service.
    #[must_use]
    pub fn attach(&self) -> (Arc<dyn Backend>, mpsc::UnboundedReceiver<PodEvent>) {
        let (reports, told) = mpsc::unbounded_channel();
        self.reports.send_replace(Some(reports));
        let (backend, mut became) = ProcessBackend::new(&self.folder, None, self.orders.clone(), told);
        let (tell, events) = mpsc::unbounded_channel();
        let of_pods = Tracer::new("pods", &self.trace);
        tokio::spawn(async move {
            while let Some(event) = became.recv().await {
                let (pod, what) = told_of(&event);
                of_pods.tell_of(&pod, what);
                if tell.send(event).is_err() {
                    return;
                }
            }
        });
        let tracer = Tracer::new("cluster", &self.trace);
        (Arc::new(TracedBackend { backend, tracer, held: Arc::clone(&self.held) }), events)
    }

    /// Ends all pods.
    pub async fn end(self) {
        drop(self.orders);
        let _ = self.keeping.await;
    }
}

fn told_of(event: &PodEvent) -> (String, What) {
    let (pod, incarnation, word) = match event {
        PodEvent::Started { pod, incarnation, .. } => (pod, incarnation, "started"),
        PodEvent::Message { pod, incarnation, message: FromPod::Listening { .. } } => {
            (pod, incarnation, "listening")
        }
        PodEvent::Message { pod, incarnation, message: FromPod::Ready } => (pod, incarnation, "ready"),
        PodEvent::Message { pod, incarnation, message: FromPod::Backlog { .. } } => {
            (pod, incarnation, "backlog")
        }
        PodEvent::Message { pod, incarnation, message: FromPod::FailedAlarms { .. } } => {
            (pod, incarnation, "failed alarms")
        }
        PodEvent::Message { pod, incarnation, message: FromPod::Succeeded { .. } } => {
            (pod, incarnation, "succeeded")
        }
        PodEvent::Message { pod, incarnation, message: FromPod::Installed { .. } } => {
            (pod, incarnation, "installed")
        }
        PodEvent::Message { pod, incarnation, message: FromPod::Damaged { .. } } => {
            (pod, incarnation, "damaged")
        }
        PodEvent::Message { pod, incarnation, message: FromPod::CaughtUp } => (pod, incarnation, "caught up"),
        PodEvent::Message { pod, incarnation, message: FromPod::Interprets { .. } } => {
            (pod, incarnation, "interprets")
        }
        PodEvent::Message { pod, incarnation, message: FromPod::Volume(_) } => (pod, incarnation, "volume"),
        PodEvent::Ended { pod, incarnation, .. } => (pod, incarnation, "ended"),
    };
    (pod.clone(), What::Became { incarnation: *incarnation, word: word.into() })
}

struct TracedBackend {
    backend: ProcessBackend,
    tracer: Tracer,
    held: Arc<watch::Sender<BTreeSet<String>>>,
}

#[async_trait]
impl Backend for TracedBackend {
    async fn start(&self, daemon: PodDaemon, spec: &PodSpec) -> Result<(), BackendError> {
        let keeps = [spec.identity.clone(), spec.resumes.then(|| spec.data.clone())];
        let (pod, incarnation) = (spec.pod.clone(), spec.incarnation);
        self.tracer.tell(What::Orders { pod, incarnation, keeps });
        let mut held = self.held.subscribe();
        // The sender exists as long as `self`.
        let _ = held.wait_for(|held| !held.contains(&spec.pod)).await;
        self.backend.start(daemon, spec).await
    }

    async fn stop(&self, pod: &str, how: Stop) -> Result<(), BackendError> {
        self.backend.stop(pod, how).await
    }

    async fn tell(&self, pod: &str, told: ToPod) -> Result<(), BackendError> {
        self.backend.tell(pod, told).await
    }

    async fn list(&self) -> Result<Vec<RunningPod>, BackendError> {
        self.backend.list().await
    }

    async fn forget(&self, set: &str, life: &str) -> Result<(), BackendError> {
        self.backend.forget(set, life).await
    }
}
