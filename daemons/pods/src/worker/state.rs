//! Calls of a module that keeps state, for which its replicas agree on the order.

use super::{
    outcome::{failure, outcome_of},
    replicated::Replicas,
};
use crate::{call::reason, program::module_of};
use bytes::Bytes;
use quorate_formats::{
    function::{
        Answer, Call,
        state::{CallId, InstalledCode, StateCall, StateOperation},
    },
    hex,
};
use quorate_pbft::Options;
use quorate_transport::{
    pod::{FromPod, PodSpec, SpecError},
    proto::{self, failure::Kind},
};
use std::{
    collections::BTreeSet,
    sync::{Mutex, OnceLock, PoisonError},
    time::Duration,
};
use uuid::Uuid;

/// How long the replicas may take to compile a module and to migrate their state, until this is asked again.
const INSTALL: Duration = Duration::from_secs(30);

/// What a worker knows about the module of its replicas.
pub(super) struct StateCalls {
    /// The version that this worker was started for.
    new: InstalledCode,
    module: Bytes,
    /// The version that the replicas run.
    current: OnceLock<InstalledCode>,
    /// The functions that have changed something. All others are tried without ordering their calls.
    writers: Mutex<BTreeSet<String>>,
}

impl StateCalls {
    pub(super) fn of(spec: &PodSpec) -> Result<Self, SpecError> {
        let (file, module) = module_of(spec)?;
        let digest = hex::decode(&file.sha256).and_then(|digest| digest.try_into().ok());
        let new = InstalledCode {
            version: file.version,
            module: digest.expect("it was compared with the module's"),
            limits: file.limits,
            keep_s: file.keep_s,
        };
        Ok(Self { new, module, current: OnceLock::new(), writers: Mutex::default() })
    }

    /// Asks the replicas to continue their state with this worker's version, until they have answered.
    pub(super) async fn install(&self, replicas: &Replicas) -> FromPod {
        let operation = StateOperation::Install { code: self.new, module: &self.module }.to_bytes();
        loop {
            let answer = replicas.invoke(operation.clone(), Options::default(), INSTALL).await;
            let installed = match &answer {
                Ok((Answer::Value(answer), ..)) => InstalledCode::read(answer),
                _ => None,
            };
            let Some((current, error)) = installed else {
                tracing::warn!(
                    version = self.new.version,
                    "the replicas have not installed a module; retrying"
                );
                // After an answer that makes no sense, nothing else paces this loop.
                tokio::time::sleep(Duration::from_secs(1)).await;
                continue;
            };
            self.current.get_or_init(|| current);
            let refused = (!error.is_empty()).then(|| reason(error).1);
            return FromPod::Installed { version: self.new.version, refused };
        }
    }

    /// The outcome of an operation.
    pub(super) async fn call(&self, replicas: &Replicas, asked: &proto::Operation) -> proto::Outcome {
        match self.answer(replicas, asked).await {
            Ok(outcome) => outcome,
            Err((kind, detail)) => failure(asked.tag, kind, detail),
        }
    }

    async fn answer(
        &self,
        replicas: &Replicas,
        asked: &proto::Operation,
    ) -> Result<proto::Outcome, (Kind, String)> {
        let code =
            self.current.get().ok_or((Kind::Unavailable, "the module is being installed".to_owned()))?;
        // A receipt names the module that the request was accepted for.
        if asked.receipt && asked.module != hex::encode(&code.module) {
            let detail =
                "another version of the function has become current meanwhile; send the request again";
            return Err((Kind::Invalid, detail.to_owned()));
        }
        let request = Uuid::parse_str(&asked.request).map_err(|error| (Kind::Invalid, error.to_string()))?;
        let call = Call {
            module: code.module,
            environment: None,
            export: &asked.export,
            digits_max: asked.digits_max,
            limits: code.limits,
            operands: asked.operands.iter().map(|operand| &**operand).collect(),
        };
        let id = CallId { request: request.into_bytes(), node: asked.node };
        let operation = StateOperation::Call(StateCall { id, caller: &asked.caller, call }).to_bytes();
        let patience = Duration::from_millis(asked.patience_ms.into());
        let writers = || self.writers.lock().unwrap_or_else(PoisonError::into_inner);
        if !asked.receipt && !writers().contains(&asked.export) {
            let options = Options { read_only: true, ..Options::default() };
            match replicas.invoke(operation.clone(), options, patience).await? {
                (Answer::NeedsOrder, ..) => _ = writers().insert(asked.export.clone()),
                (answer, proof, log) => return Ok(outcome_of(asked.tag, answer, proof, log)),
            }
        }
        let options = Options { receipt: asked.receipt, ..Options::default() };
        let (answer, proof, log) = replicas.invoke(operation, options, patience).await?;
        Ok(proto::Outcome { repeatable: true, ..outcome_of(asked.tag, answer, proof, log) })
    }
}
