//! Looks up deployed functions.
//!
//! While the store waits for the backup in `backup.restore`, a missing record proves nothing. Every lookup then fails as
//! `unavailable`, because clients would take `unknown-function` as final.

use crate::{api::Problem, gateway::Gateway, problem::WithDetail};
use quorate_engines::store::Store;
use quorate_records::{
    deployed::{self, FunctionRecord},
    restore::Restore,
};
use quorate_request::ProblemKind;
use std::sync::{Arc, atomic::Ordering};

impl Gateway {
    /// The records of all functions, sorted by name.
    pub(crate) async fn all_deployed(&self) -> Result<Vec<FunctionRecord>, Problem> {
        Ok(deployed::all(self.restored_store().await?).await?)
    }

    /// The record of a function as it is now.
    pub(crate) async fn deployed(&self, name: &str) -> Result<Option<FunctionRecord>, Problem> {
        Ok(deployed::find(self.restored_store().await?, name).await?)
    }

    /// The record of the function that a name calls, which may be a moment old.
    pub(crate) async fn called(&self, name: &str) -> Result<Option<Arc<FunctionRecord>>, Problem> {
        Ok(self.callees.record(self.restored_store().await?, name).await?)
    }

    /// The store, unless it still lacks the records of the backup. Visitors see the text of the refusal, too.
    pub(crate) async fn restored_store(&self) -> Result<&dyn Store, Problem> {
        match self.pending_restore().await? {
            Some(_) => Err(ProblemKind::Unavailable.with("the platform's backup is not restored yet")),
            None => Ok(self.engine.store()),
        }
    }

    /// What to tell a client while the store lacks the records of the backup in `backup.restore`.
    pub(crate) async fn pending_restore(&self) -> Result<Option<String>, Problem> {
        let (store, Some(backup)) = (self.engine.store(), &self.config.backup.restore) else {
            return Ok(None);
        };
        if self.is_restored.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let is_pending = Restore::is_pending(store).await?;
        self.is_restored.store(!is_pending, Ordering::Relaxed);
        Ok(is_pending.then(|| {
            format!(
                "the backup `{backup}` is not restored yet; the log of the cluster service says why. \
                 Correct backup.restore or backup.key; to begin empty, remove backup.restore and choose another backup.url"
            )
        }))
    }
}
