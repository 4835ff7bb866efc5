//! The route that says whether the platform is well.

use crate::{
    api::{Condition, ConditionKind, Problem, ProcessStatus, Verdict},
    gateway::Gateway,
    grant::Grant,
    storage::data_disk,
};
use axum::{Json, extract::State};
use quorate_engines::clock::epoch_ms;
use quorate_formats::words::age;
use quorate_process::machine::{Disk, megabytes};
use quorate_records::{
    deployed,
    restore::{FOLDER, URL, backup_failures},
    set::SetRecord,
    states::{COMPLETE, backup_times},
};
use std::{sync::Arc, time::Duration};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// How long the cluster service may take to respond.
const REACH: Duration = Duration::from_secs(3);

/// How long a backup may take before it is overdue, besides two intervals of its schedule.
const BACKUP_MAX: Duration = Duration::from_secs(15 * 60);

/// Lists the conditions that need an operator's attention.
///
/// A token that is limited to some functions sees only their conditions.
#[utoipa::path(
    get, path = "/v1/health", security(("token" = ["read"])), tag = "platform",
    responses(
        (status = 200, description = "The verdict, also if the platform is not healthy", body = Verdict),
        (status = 503, description = "The store is not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn health(
    State(gateway): State<Arc<Gateway>>,
    grant: Grant,
) -> Result<Json<Verdict>, Problem> {
    gateway.verdict(&grant).await.map(Json)
}

fn of_platform(kind: ConditionKind, detail: String) -> Condition {
    Condition::problem(kind, None, detail)
}

fn low_disk(disk: Option<Disk>, place: &str, advice: &str) -> Option<String> {
    let Disk { free_bytes, total_bytes } = disk.filter(|disk| disk.is_low())?;
    Some(format!("{place} has only {} of {} free; {advice}", megabytes(free_bytes), megabytes(total_bytes)))
}

impl Gateway {
    pub(super) async fn verdict(&self, grant: &Grant) -> Result<Verdict, Problem> {
        let (processes, mut states) = tokio::try_join!(self.processes(grant), self.all_states())?;
        states.retain(|state| grant.has(&state.function));
        let mut others = Vec::from_iter(self.ready().await.err().map(|why| Condition::unready(&why.detail)));
        let sets = SetRecord::table(self.engine.store()).list().await?.readable;
        let of_sets = sets.values().flat_map(|set| self.of_record(set));
        others.extend(of_sets.filter(|it| it.function.as_ref().is_some_and(|name| grant.has(name))));
        if grant.functions().is_none() {
            let (waiting, failing) = (self.pending_restore().await?, self.backup_troubles().await?);
            let missing = self.missing_daemons(&processes, waiting.is_some()).await;
            others.extend(missing.into_iter().map(|why| of_platform(ConditionKind::Down, why.into())));
            others.extend(waiting.map(|why| of_platform(ConditionKind::RestoreWaiting, why)));
            others.extend(self.low_disks().map(|why| of_platform(ConditionKind::LowDisk, why)));
            others.extend(failing.into_iter().map(|why| of_platform(ConditionKind::BackupFailing, why)));
        }
        Ok(Verdict::of(&processes, &states, others, epoch_ms()))
    }

    /// The conditions of a set that the list of processes does not show.
    fn of_record(&self, set: &SetRecord) -> impl Iterator<Item = Condition> {
        let name = set.function.version().map_or(set.function.name().into(), |(name, _)| name);
        let since_ms = set.ordered_ms.saturating_sub(set.in_vain_ms.unwrap_or(0));
        let waited = Duration::from_millis(self.engine.records().now_ms().saturating_sub(since_ms));
        let is_starting = set.start_ms.is_none() && set.stopped.is_none() && !set.is_waiting;
        let late = (is_starting && waited > 2 * self.config.timeouts.pod_start).then(|| {
            format!("{} has not started for {}; see `quorate faults`", set.name, age(waited.as_secs()))
        });
        let place = format!("The volume of a replica of {name}");
        let low = low_disk(set.fullest_volume(), &place, "enlarge the volumes, or discard copies");
        [(ConditionKind::Down, late), (ConditionKind::LowDisk, low)]
            .into_iter()
            .filter_map(move |(kind, detail)| Some(Condition::problem(kind, Some(name.clone()), detail?)))
    }

    async fn missing_daemons(&self, processes: &[ProcessStatus], is_restoring: bool) -> Vec<&'static str> {
        let runs = |daemon| processes.iter().any(|process| process.daemon == daemon);
        let mut missing = Vec::from_iter((!runs("scheduler")).then_some("No scheduler is running"));
        if !runs("cluster") {
            missing.push("No cluster service is running");
        } else if !is_restoring {
            // It responds only after the restore.
            missing.extend(self.why_cluster_is_unreachable().await);
        }
        missing
    }

    async fn why_cluster_is_unreachable(&self) -> Option<&'static str> {
        let ask = async {
            let mut cluster = HealthClient::new(self.cluster_channel(REACH).await.ok()?);
            cluster.check(HealthCheckRequest::default()).await.ok()
        };
        match tokio::time::timeout(REACH, ask).await {
            Ok(Some(_)) => None,
            Ok(None) => Some(
                "The gateway can't reach the cluster service; check the network, and the certificates under [tls]",
            ),
            Err(_) => Some(
                "The cluster service does not respond in time; check the load of its machine, and the network",
            ),
        }
    }

    fn low_disks(&self) -> impl Iterator<Item = String> {
        let (data, backups) =
            (data_disk(&self.config), self.config.backup.folder.as_deref().and_then(Disk::of));
        let data = low_disk(data, "The disk of the data folder", "make room, or calls will fail");
        data.into_iter().chain(low_disk(
            backups,
            "The disk of backup.folder",
            "make room, or backups will fail",
        ))
    }

    async fn backup_troubles(&self) -> Result<Vec<String>, Problem> {
        let (store, settings) = (self.engine.store(), &self.config.backup);
        let places = [settings.folder.as_ref().map(|_| FOLDER), settings.url.as_ref().map(|_| URL)];
        let mut troubles = Vec::new();
        for place in places.into_iter().flatten() {
            let why = backup_failures(store).get(place).await?;
            troubles.extend(why.map(|why| format!("The latest backup to {place} has failed: {why}")));
        }
        if !troubles.is_empty() || places == [None; 2] {
            return Ok(troubles);
        }
        let taken_ms = backup_times(store).get(COMPLETE).await?;
        let waited = taken_ms
            .map_or(self.started.elapsed(), |ms| Duration::from_millis(epoch_ms().saturating_sub(ms)));
        // A platform without functions takes none to S3.
        if waited > settings.every.saturating_mul(2).saturating_add(BACKUP_MAX)
            && (taken_ms.is_some() || !deployed::ever(store).await?.is_empty())
        {
            let (waited, every) = (age(waited.as_secs()), humantime::format_duration(settings.every));
            troubles.push(format!(
                "No backup has been completed for {waited}, although one is due every {every}"
            ));
        }
        Ok(troubles)
    }
}
