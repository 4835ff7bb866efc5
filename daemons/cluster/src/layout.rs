//! Lets the daemons begin with new formats once an upgrade is final, and keeps modules where they belong.

use quorate_config::{Config, Upgrades};
use quorate_engines::{Engine, registry::EMBEDDED, store::StoreError};
use quorate_records::{deployed, set::AnnouncedDaemon};
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

/// The pause between two looks at the daemons.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// The pause between two looks at the modules.
const TIDY_EVERY: Duration = Duration::from_secs(120);

/// Writes the layout that the settings ask for, unless an earlier release runs or may have to. Returns whether it has.
pub(crate) async fn advance(config: &Config, engine: &Engine) -> Result<bool, StoreError> {
    if engine.bulk.is_current() || config.kubernetes.upgrades == Upgrades::Reversible {
        return Ok(false);
    }
    let daemons = AnnouncedDaemon::table(engine.store()).list().await?;
    if !daemons.whole().is_ok_and(|all| all.values().all(|daemon| daemon.follows_layout)) {
        return Ok(false);
    }
    engine.bulk.write_layout(engine.store()).await?;
    let (bucket, shards) = (engine.bulk.bucket_name(), engine.bulk.shards_to_write());
    tracing::info!(bucket, shards, "all daemons know the new formats, which begin now");
    Ok(true)
}

/// Never returns, unless all data is in the embedded database.
pub(crate) async fn keep(config: Arc<Config>, engine: Arc<Engine>) {
    let (mut unused, mut tidy_at) = (BTreeSet::new(), Instant::now());
    while engine.bulk.needs_layout() {
        let has_advanced = advance(&config, &engine).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "can't begin with the new formats yet");
            false
        });
        if has_advanced {
            // Their deployments may still be under way.
            unused.clear();
        }
        if config.engines.store != EMBEDDED && (has_advanced || Instant::now() >= tidy_at) {
            if let Err(error) = deployed::tidy(&engine, &mut unused).await {
                tracing::warn!(%error, "can't move or delete a module; retrying later");
            }
            tidy_at = Instant::now() + TIDY_EVERY;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
