//! `quorate keys`: the signing keys of workers and replicas.

use super::{
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
    output::{print, print_json},
    platform::progress,
    table::table,
};
use clap::Subcommand;
use quorate_config::Replication;
use quorate_dag::BuiltIn;
use quorate_formats::hex;
use quorate_records::receipt::ReplicaKeys;
use quorate_transport::identity::Identities;

const NO_KEYS: &str =
    "no keys yet; the first start of a worker set creates them, and so does `quorate keys make`";

#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Shows the replicas' public keys; the output of --json is the file for `quorate verify --keys`.
    Show(ConfigOptions),
    /// Creates the keys of each function's first worker set now, so that its first start is faster.
    Make(ConfigOptions),
}

impl Keys {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        match self {
            Self::Show(settings) => show(&settings, global).await,
            Self::Make(settings) => make(&settings, global).await,
        }
    }
}

async fn show(settings: &ConfigOptions, global: &GlobalOptions) -> Result<(), Failure> {
    let config = settings.load(&[])?.config;
    let sets = match config.backend {
        #[cfg(feature = "kubernetes")]
        quorate_config::PodBackend::Kubernetes => {
            quorate_cluster::backend::kubernetes::public_keys(&config.kubernetes)
                .await
                .map_err(Failure::Daemon)?
        }
        _ => Identities::at(&config.data).sets()?,
    };
    if global.json {
        if sets.is_empty() {
            eprintln!("warning: {NO_KEYS}");
        }
        let keys = sets.into_iter().map(|set| {
            let keys = set.replicas.iter().map(|replica| hex::encode(&replica.public.to_der())).collect();
            (set.set, keys)
        });
        return print_json(&ReplicaKeys { sets: keys.collect() });
    }
    if sets.is_empty() {
        return print(NO_KEYS);
    }
    let rows: Vec<_> = sets
        .iter()
        .flat_map(|set| {
            let replicas = set.replicas.iter().zip(0..).map(|(replica, index): (_, u32)| {
                [set.set.clone(), format!("replica {index}"), replica.public.fingerprint()]
            });
            std::iter::once([set.set.clone(), "worker".into(), set.worker.public.fingerprint()])
                .chain(replicas)
        })
        .collect();
    print(&table(["SET", "MEMBER", "KEY"], &rows))
}

async fn make(settings: &ConfigOptions, global: &GlobalOptions) -> Result<(), Failure> {
    let config = settings.load(&[])?.config;
    crate::data_lock::check(&config.data)?;
    let identities = Identities::at(&config.data);
    let _progress = progress("creating keys");
    let mut made = Vec::new();
    for &function in BuiltIn::ALL {
        let replicas = match config.functions.of(function).replication {
            Replication::None => continue,
            replicated => replicated.replicas(),
        };
        let (identities, set) = (identities.clone(), format!("{}-0", function.name()));
        let keys = tokio::task::spawn_blocking(move || identities.obtain(&set, replicas))
            .await
            .map_err(|error| Failure::Runtime(error.into()))??;
        made.push(keys.set);
    }
    if global.json {
        return print_json(&made);
    }
    print(&format!("keys exist for {}", made.join(", ")))
}
