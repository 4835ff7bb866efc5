//! Deploys and manages functions, and reads their logs and their state.

use super::{AWAY, ChangeEvent, Client, ClientError, GRACE, RETRY_EVERY, WAIT, escaped, query, quoted};
use crate::api::{
    AlarmPart, Amendment, Answer, Chosen, DRY_RUN, DeployedFunction, Deployment, EntryChange, LogPart,
    Removed, StatePart,
};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use quorate_formats::{environment::VariableChanges, hex};
use quorate_request::ProblemKind;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

/// A connection over which a module is uploaded may be this slow, in bytes per second.
const UPLOAD_RATE: u32 = 64 << 10;

/// How long a deletion may take. The gateway deletes up to 128 MiB of modules in parts.
const DELETION: Duration = WAIT.saturating_mul(4);

/// How long the upload of a module may take.
fn upload_time(module: &Bytes) -> Duration {
    GRACE * 4 + Duration::from_secs(1) * u32::try_from(module.len()).unwrap_or(u32::MAX) / UPLOAD_RATE
}

impl Client {
    /// Deploys a module as the current version of a function.
    ///
    /// # Errors
    /// When the module can't be a function.
    pub async fn deploy(&mut self, module: Bytes, how: &Deployment) -> Result<DeployedFunction, ClientError> {
        self.deploy_with(module, how, &VariableChanges::default()).await
    }

    /// Like [`deploy`](Self::deploy), with changes of the environment variables that the current version has.
    ///
    /// # Errors
    /// When the module can't be a function, or a variable can't be used.
    pub async fn deploy_with(
        &mut self,
        module: Bytes,
        how: &Deployment,
        changes: &VariableChanges,
    ) -> Result<DeployedFunction, ClientError> {
        let path = format!("/v1/functions?{}", query(how));
        let patience = upload_time(&module) + if how.dry_run { DRY_RUN } else { Duration::ZERO };
        if changes.is_empty() {
            return self.call(Method::POST, &path, module, patience).await;
        }
        let boundary = Uuid::now_v7().simple().to_string();
        let content_type = ("content-type", format!("multipart/form-data; boundary={boundary}"));
        let form = form(&boundary, &module, changes);
        let (status, body) = self.send(Method::POST, &path, &[content_type], form, patience).await?;
        self.understand(status, &body)
    }

    /// Changes settings or variables of a function, and keeps everything else.
    ///
    /// # Errors
    /// When the function does not exist, or a setting or variable can't be used.
    pub async fn amend(
        &mut self,
        name: &str,
        settings: Amendment,
        changes: &VariableChanges,
    ) -> Result<DeployedFunction, ClientError> {
        let body = serde_json::to_vec(&Amendment { environment: changes.iter().collect(), ..settings });
        let body = body.expect("plain texts and numbers serialise").into();
        self.call(Method::PATCH, &format!("/v1/functions/{}", escaped(name)), body, WAIT * 3).await
    }

    /// Lists the deployed functions.
    ///
    /// # Errors
    /// When the platform does not answer.
    pub async fn functions(&mut self) -> Result<Vec<DeployedFunction>, ClientError> {
        self.call(Method::GET, "/v1/functions", Bytes::new(), GRACE).await
    }

    /// Returns a deployed function.
    ///
    /// # Errors
    /// When the function does not exist, or the platform does not answer.
    pub async fn function(&mut self, name: &str) -> Result<DeployedFunction, ClientError> {
        self.call(Method::GET, &format!("/v1/functions/{}", escaped(name)), Bytes::new(), GRACE).await
    }

    /// Returns what a function wrote to its log after the `next` of an earlier answer, or 0. If there is nothing yet, waits
    /// for it, but not longer than proxies allow. Retries while the platform restarts.
    ///
    /// # Errors
    /// When the function does not exist, or the platform does not answer.
    pub async fn logs(&mut self, name: &str, after: u64, wait: Duration) -> Result<LogPart, ClientError> {
        let wait = wait.min(WAIT);
        let path = format!("/v1/functions/{}/logs?after={after}&wait={}", escaped(name), wait.as_secs());
        let mut away_since: Option<Instant> = None;
        loop {
            match self.call(Method::GET, &path, Bytes::new(), wait + GRACE).await {
                Err(error) if error.is_passing() => {
                    if away_since.get_or_insert_with(Instant::now).elapsed() >= AWAY {
                        return Err(error);
                    }
                    sleep(RETRY_EVERY).await;
                }
                answered => return answered,
            }
        }
    }

    /// Returns the first entries of a function's state whose keys begin with `prefix`, or those after the `next` of an
    /// earlier answer.
    ///
    /// # Errors
    /// When the function does not exist or keeps no state, or the platform does not answer.
    pub async fn state(
        &mut self,
        name: &str,
        prefix: &str,
        from: Option<&str>,
    ) -> Result<StatePart, ClientError> {
        let from = from.map(|from| format!("&from={from}")).unwrap_or_default();
        let path = format!("/v1/functions/{}/state?prefix={}{from}", escaped(name), escaped(prefix));
        self.call(Method::GET, &path, Bytes::new(), WAIT + GRACE).await
    }

    /// Sets or deletes one entry of a function's state, and waits for that as [`calculate`](Self::calculate) does.
    ///
    /// # Errors
    /// As there, and when the entry does not have the expected value.
    pub async fn change_entry(
        &mut self,
        name: &str,
        change: &EntryChange,
        patience: Duration,
    ) -> Result<Answer, ClientError> {
        let body = serde_json::to_vec(change).expect("plain texts serialise").into();
        let key = change.key_hex.clone().or_else(|| Some(hex::encode(change.key.as_ref()?.as_bytes())));
        // This change takes several requests, so only their end tells what has become of it.
        (self.observer)(ChangeEvent::Sent(format!(
            "state {} --key-hex {}",
            quoted(name),
            key.unwrap_or_default()
        )));
        let path = format!("/v1/functions/{}/state", escaped(name));
        let answer = self.outcome(Some(&path), body, false, patience).await;
        match &answer {
            Ok(_) => (self.observer)(ChangeEvent::Made),
            Err(ClientError::Problem(problem)) if problem.kind == ProblemKind::OutcomeUnknown => {}
            Err(_) if self.unsettled.is_some() => {}
            Err(_) => (self.observer)(ChangeEvent::Failed),
        }
        answer
    }

    /// Returns the earliest alarms of a function's state, or those after the `next` of an earlier answer.
    ///
    /// # Errors
    /// As [`state`](Self::state).
    pub async fn alarms(&mut self, name: &str, from: Option<&str>) -> Result<AlarmPart, ClientError> {
        let from = from.map(|from| format!("?from={from}")).unwrap_or_default();
        let path = format!("/v1/functions/{}/alarms{from}", escaped(name));
        self.call(Method::GET, &path, Bytes::new(), WAIT + GRACE).await
    }

    /// Makes a version current.
    ///
    /// # Errors
    /// When the version does not exist, or the platform does not answer.
    pub async fn choose(&mut self, name: &str, chosen: &Chosen) -> Result<DeployedFunction, ClientError> {
        let body = serde_json::to_vec(chosen).expect("a number serialises");
        self.call(Method::PUT, &format!("/v1/functions/{}/current", escaped(name)), body.into(), WAIT).await
    }

    /// Removes a function, or one version of it.
    ///
    /// # Errors
    /// When it does not exist, or the version is current.
    pub async fn remove(&mut self, name: &str, version: Option<u32>) -> Result<(), ClientError> {
        let version = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
        self.delete(&format!("/v1/functions/{}{version}", escaped(name))).await
    }

    /// Removes a function with the state that it keeps, and returns what was deleted. A platform before version 0.1.5 does not
    /// tell that.
    ///
    /// # Errors
    /// When it does not exist, or the platform does not answer.
    pub async fn remove_with_state(&mut self, name: &str) -> Result<Option<Removed>, ClientError> {
        let path = format!("/v1/functions/{}?delete_state=true", escaped(name));
        let prefer = [("prefer", "return=representation".to_owned())];
        match self.send(Method::DELETE, &path, &prefer, Bytes::new(), DELETION).await? {
            (StatusCode::NO_CONTENT, _) => Ok(None),
            (status, body) => self.understand(status, &body).map(Some),
        }
    }

    pub(super) async fn delete(&mut self, path: &str) -> Result<(), ClientError> {
        let (status, body) = self.send(Method::DELETE, path, &[], Bytes::new(), DELETION).await?;
        if status.is_success() {
            return Ok(());
        }
        Err(self.understand::<serde::de::IgnoredAny>(status, &body).expect_err("the status is no success"))
    }
}

/// A form with a module and changes of its environment variables. A random boundary is no part of either.
fn form(boundary: &str, module: &[u8], changes: &VariableChanges) -> Bytes {
    let changes: BTreeMap<_, _> = changes.iter().collect();
    let changes = serde_json::to_vec(&changes).expect("texts serialise");
    let field = |name| format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
    let (first, second) = (field("environment"), field("module"));
    let end = format!("\r\n--{boundary}--\r\n");
    [first.as_bytes(), &changes, b"\r\n", second.as_bytes(), module, end.as_bytes()].concat().into()
}
