//! `quorate tls`: certificates for mutual TLS inside a platform on several machines.

use super::{
    failure::Failure,
    options::GlobalOptions,
    output::{print, print_json},
};
use clap::{Args, Subcommand};
use quorate_transport::tls::{Authority, NAMES, Role, TlsError};
use serde_json::json;
use std::{fs, path::PathBuf};

#[derive(Debug, Subcommand)]
pub(crate) enum Tls {
    /// Creates a CA, unless FOLDER has one, and a certificate for the control plane's daemons.
    Make(Make),
}

const AFTER_HELP: &str = "\
Files in FOLDER and their settings:
  ca.crt             certificate of the CA, for every daemon (tls.ca)
  ca.key             key of the CA, for the cluster service only (tls.ca_key)
  tls.crt, tls.key   certificate and key for every daemon (tls.cert, tls.key)

The cluster service issues the certificates of workers and replicas. `quorate up` and daemons that
share a data folder need none of these files: they create their own.

Examples:
  quorate tls make /etc/quorate/tls
  quorate tls make tls --secrets | kubectl -n quorate create -f -

To renew the certificate with the same CA, run the command again.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Make {
    /// Folder for the files; only their owner can read the keys.
    folder: PathBuf,
    /// Also prints the Kubernetes Secrets quorate-tls (certificates and the daemons' key) and
    /// quorate-authority (the CA key).
    #[arg(long)]
    secrets: bool,
}

impl Tls {
    pub(super) fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let Self::Make(make) = self;
        make.run(global)
    }
}

impl Make {
    fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let authority = Authority::at(&self.folder)?;
        let issued = authority.issue(Role::Control, None)?;
        let files = issued.write(&self.folder)?;
        let ca_key = self.folder.join(Authority::KEY);
        if self.secrets {
            let ca_key = fs::read_to_string(&ca_key).map_err(TlsError::file(&ca_key))?;
            return print_json(&json!({ "apiVersion": "v1", "kind": "List", "items": [
                secret("quorate-tls", NAMES.into_iter().zip([authority.pem(), &issued.cert, &issued.key])),
                secret("quorate-authority", [(Authority::KEY, ca_key.as_str())]),
            ] }));
        }
        let paths = [&files.ca, &ca_key, &files.cert, &files.key];
        if global.json {
            return print_json(&paths);
        }
        print(&paths.map(|path| path.display().to_string()).join("\n"))
    }
}

fn secret<'a>(name: &str, items: impl IntoIterator<Item = (&'a str, &'a str)>) -> serde_json::Value {
    let data: serde_json::Map<_, _> =
        items.into_iter().map(|(key, text)| (key.into(), json!(text))).collect();
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": name, "labels": { "app.kubernetes.io/name": "quorate" } },
        "type": "Opaque",
        "stringData": data,
    })
}
