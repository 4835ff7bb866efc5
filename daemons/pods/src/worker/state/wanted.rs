//! The version that a worker is to bring to its replicas. They may refuse it, and go on with another one.

use super::UPGRADING;
use crate::program::module_of;
use bytes::Bytes;
use quorate_formats::{
    group::set_number,
    hex,
    state::{
        Code, Install, Order, RULES_OF_LINEAGE, RULES_OF_MESSAGES, RULES_OF_OUTCOMES, Release,
        STATE_BYTES_MAX,
        outbox::{MoreTerms, Terms},
    },
};
use quorate_transport::{
    pod::{ModuleFile, PodSpec, StateSettings},
    proto::DeployRequest,
};
use quorate_wasm::Rule;
use std::sync::{
    Mutex, PoisonError,
    atomic::{AtomicBool, Ordering},
};

pub(super) struct Wanted {
    /// It lacks the module.
    pub(super) install: Install,
    /// The module, until the worker asks the replicas for this version.
    module: Mutex<Bytes>,
    pub(super) settings: StateSettings,
    send_to: Vec<String>,
    /// Whether its module can send messages or emit events.
    uses_outbox: bool,
    /// Whether the replicas are known to run it.
    runs: AtomicBool,
}

impl Wanted {
    /// Takes what [`module_of`] has returned. `variables` are encrypted with the key of the state.
    pub(super) fn of(set: &str, (file, module, rule): (&ModuleFile, Bytes, Rule), variables: Bytes) -> Self {
        let digest = |text: &String| hex::decode(text).and_then(|digest| digest.try_into().ok());
        let code = Code {
            module: digest(&file.sha256).expect("it is the module's"),
            environment: file.environment.as_ref().and_then(digest),
            limits: file.limits,
        };
        let settings @ StateSettings { keep_s, answer_bytes_max, .. } = file.state.unwrap_or_default();
        let install = Install {
            release: Release { version: file.version, code, rule: rule.number(), keep_s, answer_bytes_max },
            module: Bytes::new(),
            variables,
            is_forced: settings.switch.is_some_and(|switch| switch.is_forced),
            is_successor: set_number(set) > 0,
        };
        let (send_to, uses_outbox) = (file.send_to.clone(), quorate_wasm::uses_outbox(&module));
        Self { install, module: module.into(), settings, send_to, uses_outbox, runs: AtomicBool::new(false) }
    }

    /// The order with its module, which is forgotten here.
    pub(super) fn take(&self) -> Install {
        let module = std::mem::take(&mut *self.module.lock().unwrap_or_else(PoisonError::into_inner));
        Install { module, ..self.install.clone() }
    }

    /// This reads the whole module, so it blocks.
    pub(super) fn handed_over(
        DeployRequest { spec, module, variables }: DeployRequest,
    ) -> Result<Self, String> {
        let mut spec: PodSpec = serde_json::from_str(&spec).map_err(|error| error.to_string())?;
        spec.module.as_mut().ok_or("the specification has no module")?.received = Some(module);
        Ok(Self::of(&spec.set, module_of(&spec).map_err(|error| error.to_string())?, variables))
    }

    pub(super) fn note_running(&self, release: Option<Release>) {
        self.runs.store(release == Some(self.install.release), Ordering::Relaxed);
    }

    /// False only if the version that runs is known to send no messages.
    pub(super) fn may_send(&self) -> bool {
        !self.send_to.is_empty() || !self.runs.load(Ordering::Relaxed)
    }

    /// Whether replicas that run this release have to be asked for it.
    pub(super) fn is_due(&self, runs: Release) -> bool {
        let own = self.install.release;
        // The settings of the same version can have changed in the configuration.
        runs != own
            && (self.settings.switch.is_some() || (runs.version, runs.code) == (own.version, own.code))
    }

    /// What makes an order with its terms for replicas with these rules, or why they can't run it.
    pub(super) fn order(&self, rules: u32) -> Result<impl Fn(Install) -> Order, &'static str> {
        let StateSettings { bytes_max, undoes_5xx, requests_at_once, keeps_traps, .. } = self.settings;
        let requests_at_once = requests_at_once.map(u32::from);
        let more = MoreTerms { requests_at_once, keeps_traps: keeps_traps && self.uses_outbox };
        let needs_terms = self.uses_outbox || !self.send_to.is_empty() || undoes_5xx;
        // A version that is deployed during an upgrade treats traps as the earlier ones do.
        let needs_more = more != MoreTerms::default() && rules >= RULES_OF_OUTCOMES;
        if needs_terms && rules < RULES_OF_MESSAGES
            || requests_at_once.is_some() && !needs_more
            || bytes_max.is_some() && rules < RULES_OF_LINEAGE
        {
            return Err(UPGRADING);
        }
        let terms = Terms {
            bytes_max: bytes_max.unwrap_or(STATE_BYTES_MAX),
            send_to: self.send_to.clone(),
            undoes_5xx,
        };
        Ok(move |install| match bytes_max {
            _ if needs_more => Order::InstallWithMore((install, (terms.clone(), more))),
            _ if needs_terms => Order::InstallWith((install, terms.clone())),
            Some(limit) => Order::InstallWithin((install, limit)),
            None => Order::Install(install),
        })
    }
}
