//! `quorate tokens`: access tokens for the gateway.

use super::{
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
    outcome::note,
    output::{print, print_json},
    table::table,
};
use clap::{Args, Subcommand};
use quorate_gateway::client::ChangeEvent;
use quorate_transport::token::{Scope, Tokens as Known};
use serde_json::json;
use std::path::Path;

#[derive(Debug, Subcommand)]
pub(crate) enum Tokens {
    /// Creates a token and prints it; it can't be shown again.
    Make(Make),
    /// Lists all tokens with name, scopes, rate limit and date of creation.
    List(ConfigOptions),
    /// Revokes a token; gateways refuse it within a second.
    Revoke(Revoke),
}

const AFTER_HELP: &str = "\
Examples:
  quorate tokens make ci --scope submit                 prints quorate_…
  quorate tokens make team --scope deploy --function shop
  QUORATE_TOKEN=quorate_… quorate eval '1+1' --url http://HOST:7400
  curl -H 'Authorization: Bearer quorate_…' http://HOST:7400/v1/status

As soon as one token exists, the gateway requires a token for every request, except for those to
public programs, its page, its health checks and /openapi.json.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Make {
    /// Name of the token, for example its user's: letters, digits, `-`, `_` and `.`
    name: String,
    /// Permission: submit (send expressions and calls, and read their results), read (read results, status, metrics, and
    /// the state, logs and events of functions), deploy (deploy and remove functions, operate their outboxes, and read their
    /// state, logs and events) or admin (everything). Can be given several times.
    #[arg(long = "scope", value_enum, required = true, hide_possible_values = true)]
    #[arg(value_name = "submit|read|deploy|admin")]
    scopes: Vec<Scope>,
    /// Limits the scopes to this function, which need not exist yet. Can be given several times.
    #[arg(long = "function", value_name = "NAME", value_delimiter = ',')]
    functions: Vec<String>,
    /// Limit of requests per second; without it, limits.requests_per_second.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    #[command(flatten)]
    settings: ConfigOptions,
}

#[derive(Args, Debug)]
pub(crate) struct Revoke {
    /// The token's name.
    name: String,
    #[command(flatten)]
    settings: ConfigOptions,
}

impl Tokens {
    pub(super) fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let settings = match &self {
            Self::Make(make) => &make.settings,
            Self::List(settings) => settings,
            Self::Revoke(revoke) => &revoke.settings,
        };
        let config = settings.load(&[])?.config;
        let path = config.gateway.tokens(&config.data);
        let writes = match self {
            Self::Make(_) => true,
            Self::Revoke(_) => path.exists(),
            Self::List(_) => false,
        };
        let _lock = writes.then(|| Known::lock(&path)).transpose()?;
        let mut known = Known::read(&path)?.unwrap_or_default();
        match self {
            Self::Make(Make { name, scopes, functions, rate, .. }) => {
                let text = known.make_for(&functions, &name, scopes, rate)?;
                write(&known, &path)?;
                if global.json { print_json(&json!({ "name": name, "token": *text })) } else { print(&text) }
            }
            Self::List(_) => {
                let all = known.all();
                if global.json {
                    let all = all.into_iter().map(|token| {
                        json!({
                            "name": token.name, "scopes": token.scopes,
                            "functions": Some(&token.functions).filter(|functions| !functions.is_empty()),
                            "requests_per_second": token.requests_per_second, "made": token.made,
                        })
                    });
                    return print_json(&all.collect::<Vec<_>>());
                }
                if all.is_empty() {
                    return print("no tokens; `quorate tokens make NAME --scope submit` creates one");
                }
                let rows: Vec<_> = all
                    .into_iter()
                    .map(|token| {
                        let scopes: Vec<_> = token.scopes.iter().map(Scope::to_string).collect();
                        let rate =
                            token.requests_per_second.map_or("default".into(), |rate| rate.to_string());
                        let mut scopes = scopes.join(", ");
                        if !token.functions.is_empty() {
                            scopes += &format!(" for {}", token.functions.join(", "));
                        }
                        [token.name.clone(), scopes, rate, token.made.to_string()]
                    })
                    .collect();
                print(&table(["NAME", "SCOPES", "REQUESTS/S", "MADE"], &rows))
            }
            Self::Revoke(Revoke { name, .. }) => {
                known.revoke(&name)?;
                write(&known, &path)?;
                if global.json {
                    print_json(&json!({ "revoked": name }))
                } else {
                    print(&format!("revoked {name}"))
                }
            }
        }
    }
}

fn write(known: &Known, path: &Path) -> Result<(), Failure> {
    note(ChangeEvent::Sent("tokens list".into()));
    known.write(path)?;
    note(ChangeEvent::Made);
    Ok(())
}
