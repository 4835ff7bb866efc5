//! The routes for deployed functions: deploy a module, and list, select and remove versions.

use super::{environment::read_deployment, requests::unknown, state::refuse_if_stopped};
use crate::api::{
    Chosen, DeployedFunction, Deployment, FunctionEnvironment, FunctionLimits, FunctionVersion,
    ModuleFunction, Problem, Settings,
};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
    problem::{self, INTERNAL, KEEPS_STATE, MALFORMED_BODY, NOT_DEPLOYABLE, UNKNOWN_VERSION, VERSION_IN_USE},
};
use axum::{
    Json,
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, StatusCode},
};
use quorate_config::Config;
use quorate_engines::store::StoreError;
use quorate_formats::function::{ALL_FUNCTIONS, NAME_MAX, is_free_name, state::MIGRATE};
use quorate_records::{
    deployed::{self, ExportedFunction, FunctionRecord, NewEnvironment, NewVersion, Removal, Version},
    function_log,
};
use quorate_request::Shape;
use quorate_transport::pod::Switch;
use quorate_wasm::{Module, Rule, Signature};
use serde::Deserialize;
use std::sync::Arc;

/// The most room for kept answers. The memory and the disk of a replica have to hold them beside the entries.
const ANSWERS_MIB_MAX: u16 = 512;

impl From<Version> for FunctionVersion {
    fn from(version: Version) -> Self {
        Self {
            version: version.version,
            export: version.function.shape.export,
            signature: version.function.signature,
            functions: version
                .functions
                .into_iter()
                .map(|function| ModuleFunction { name: function.shape.export, signature: function.signature })
                .collect(),
            settings: version.settings,
            untried: false,
            limits: version.limits,
            rule: version.rule,
            environment: version.environment.map(|environment| FunctionEnvironment {
                variables: environment.variables,
                digest: environment.digest,
            }),
            sha256: version.sha256,
            bytes: version.bytes,
            deployed_ms: version.deployed_ms,
        }
    }
}

impl From<FunctionRecord> for DeployedFunction {
    fn from(deployed: FunctionRecord) -> Self {
        let FunctionRecord { name, current, versions, next, refused, untried, stopped, .. } = deployed;
        let shown = |version: Version| FunctionVersion {
            untried: untried.contains(&version.version),
            ..version.into()
        };
        Self {
            name,
            current,
            versions: versions.into_iter().map(shown).collect(),
            next,
            refused,
            stopped,
            would_keep: None,
            removed: Vec::new(),
        }
    }
}

/// The response about a function after a change. If the replicas have not decided about it yet, it was only accepted.
fn changed(status: StatusCode, deployed: FunctionRecord) -> (StatusCode, Json<DeployedFunction>) {
    (if deployed.next.is_some() { StatusCode::ACCEPTED } else { status }, Json(deployed.into()))
}

/// Deploys a WebAssembly module as a new version of a function, which new requests call from then on.
#[utoipa::path(
    post, path = "/v1/functions", security(("token" = ["deploy"])), tag = "functions", params(Deployment, Settings),
    request_body(
        description = "The module, up to 32 MiB; in a form, it can have environment variables",
        content((inline(crate::api::Binary) = "application/octet-stream"), (DeploymentForm = "multipart/form-data")),
    ),
    responses(
        (status = 200, description = "After a dry run, the function as it is", body = DeployedFunction),
        (status = 202, description = "The replicas of its state have not switched to the version in `next` yet, nor refused it", body = DeployedFunction),
        (status = 201, description = "The function; the version in `current` is the module's", body = DeployedFunction),
        (status = 413, description = "The module is too large", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The module can't be a function, or the name or a variable can't be used", body = Problem, content_type = "application/problem+json"),
        (status = 500, description = "Another version was chosen meanwhile, and the replicas of its state have not decided about both", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "The cluster service, which encrypts variables, is not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn deploy(
    State(gateway): State<Arc<Gateway>>,
    Query(how): Query<Deployment>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<DeployedFunction>), Problem> {
    let (is_dry, switch, settings) =
        (how.dry_run, Switch { is_forced: how.skip_migration }, how.settings.clone());
    let (module, changes) = read_deployment(&gateway, &headers, body).await?;
    let checked = {
        let (module, gateway) = (module.clone(), Arc::clone(&gateway));
        // Compiling a large module takes long and would delay other requests.
        tokio::task::spawn_blocking(move || check(&module, how, &gateway.config)).await
    };
    let CheckedModule { name, function, functions, limits } =
        checked.unwrap_or_else(|error| Err(INTERNAL.with(error.to_string())))?;
    let keeps_state = !functions.is_empty();
    let mut new = NewVersion {
        function,
        functions,
        settings,
        switch,
        limits,
        rule: Rule::NEWEST.number(),
        environment: NewEnvironment::default(),
        module: &module,
    };
    let store = gateway.engine.store();
    let (before, deployed) = loop {
        let current = deployed::find(store, &name).await?;
        if !keeps_state && current.as_ref().is_some_and(|current| current.state().is_some()) {
            return Err(KEEPS_STATE.with(format!(
                "`{name}` keeps state, and this module would not; remove the function with its state first, or use \
                 another name"
            )));
        }
        current.iter().try_for_each(refuse_if_stopped)?;
        let variables = current.as_ref().and_then(FunctionRecord::environment);
        new.environment = gateway.new_environment(&name, variables, &changes).await?;
        if is_dry {
            let current = current.unwrap_or_else(|| FunctionRecord { name, ..FunctionRecord::default() });
            let would_keep = gateway.try_version(&current, &new).await?;
            return Ok((StatusCode::OK, Json(DeployedFunction { would_keep, ..current.into() })));
        }
        match deployed::deploy(store, &name, &new).await {
            // Another deployment has changed the variables meanwhile.
            Err(StoreError::Conflict { .. }) => {}
            deployed => break (current, deployed?),
        }
    };
    gateway.callees.forget();
    tracing::info!(function = %name, version = deployed.next.unwrap_or(deployed.current), "deployed");
    let FunctionRecord { versions, latest, .. } = before.unwrap_or_default();
    // Another deployment may have added a version meanwhile.
    let before = versions.iter().map(|version| version.version).chain(latest + 1..deployed.latest);
    let removed: Vec<_> = before.filter(|version| deployed.version(*version).is_none()).collect();
    let settled = gateway.settled(deployed).await.map_err(|problem| {
        let notes: String =
            removed.iter().map(|version| format!("; version {version} was removed to make room")).collect();
        Problem { detail: problem.detail + &notes, ..problem }
    })?;
    let (status, Json(function)) = changed(StatusCode::CREATED, settled);
    Ok((status, Json(DeployedFunction { removed, ..function })))
}

/// A module with its environment variables.
#[derive(utoipa::ToSchema)]
#[expect(dead_code, reason = "it only describes the form")]
pub(crate) struct DeploymentForm {
    /// The module.
    #[schema(value_type = String, format = Binary)]
    module: Vec<u8>,
    /// The new value of each variable, or null to remove it. The version also has the other variables of the one that is
    /// current now.
    environment: Option<std::collections::BTreeMap<String, Option<String>>>,
}

struct CheckedModule {
    name: String,
    /// The function; nothing for a module that keeps state.
    function: ExportedFunction,
    /// All functions of such a module.
    functions: Vec<ExportedFunction>,
    limits: FunctionLimits,
}

/// What each call may use: what the deployment says, and else what the configuration does.
fn limits(how: &Deployment, default: FunctionLimits) -> Result<FunctionLimits, Problem> {
    let limit = |name: &str, given: Option<u32>, default: u32, most: u32| match given {
        Some(given) if !(1..=most).contains(&given) => {
            Err(NOT_DEPLOYABLE.with(format!("{name} is {given}, but must be from 1 to {most}")))
        }
        given => Ok(given.unwrap_or(default)),
    };
    let most = FunctionLimits::MOST;
    Ok(FunctionLimits {
        fuel: limit("fuel", how.fuel, default.fuel, most.fuel)?,
        memory: limit("memory", how.memory, default.memory, most.memory)?,
        input: limit("input", how.input, default.input, most.input)?,
        output: limit("output", how.output, default.output, most.output)?,
    })
}

/// Whether a text is a media type, such as `text/plain; charset=utf-8`.
fn is_media_type(text: &str) -> bool {
    let (kind, parameters) = text.split_once(';').unwrap_or((text, ""));
    let token = |part: &str| {
        let sign = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte);
        !part.is_empty() && part.bytes().all(sign)
    };
    text.len() <= 255
        && kind.trim_end().split_once('/').is_some_and(|(kind, subtype)| token(kind) && token(subtype))
        && parameters.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

fn exported(export: &str, signature: &Signature) -> ExportedFunction {
    let operands = match signature {
        Signature::Numbers { operands, .. } => {
            u8::try_from(operands.len()).expect("functions have up to 16 operands")
        }
        Signature::Bytes | Signature::Measure { .. } => 1,
    };
    let (is_text, returns_number) =
        (!matches!(signature, Signature::Numbers { .. }), matches!(signature, Signature::Measure { .. }));
    ExportedFunction {
        shape: Shape { export: export.to_owned(), operands, is_text, returns_number },
        signature: signature.to_string(),
    }
}

fn check(bytes: &Bytes, how: Deployment, config: &Config) -> Result<CheckedModule, Problem> {
    let module = Module::new(bytes).map_err(|error| problem::of_module(&error))?;
    let exports = module.exports();
    if let Some(name) = exports.keys().find(|name| name.len() > usize::from(u8::MAX)) {
        return Err(NOT_DEPLOYABLE.with(format!("the function's name `{name:.20}…` is over 255 bytes")));
    }
    let (name, function, functions) = if module.keeps_state() {
        let functions = exports.iter().filter(|(name, _)| *name != MIGRATE);
        let functions: Vec<_> = functions.map(|(name, signature)| exported(name, signature)).collect();
        let name = how.name.clone().ok_or_else(|| {
            NOT_DEPLOYABLE.with("the module keeps state, so it needs a name of its own: `name` (`--name`)")
        })?;
        if how.export.is_some() || functions.is_empty() {
            return Err(
                NOT_DEPLOYABLE.with("a module that keeps state is deployed with all of its functions")
            );
        }
        (name, ExportedFunction::default(), functions)
    } else {
        let (export, signature) = chosen(&module, how.export.as_deref())?;
        (how.name.clone().unwrap_or_else(|| export.clone()), exported(export, signature), Vec::new())
    };
    let is_program = exports.contains_key("_start");
    if how.settings.public && !is_program {
        return Err(NOT_DEPLOYABLE.with("this is no program, and only programs can be public"));
    }
    if how
        .settings
        .answers_mib
        .is_some_and(|mib| !module.keeps_state() || !(1..=ANSWERS_MIB_MAX).contains(&mib))
    {
        let detail =
            format!("answers_mib is for modules that keep state, and must be from 1 to {ANSWERS_MIB_MAX}");
        return Err(NOT_DEPLOYABLE.with(detail));
    }
    if let Some(content_type) = &how.settings.content_type {
        let returns_text =
            |function: &ExportedFunction| function.shape.is_text && !function.shape.returns_number;
        if !functions.iter().chain([&function]).any(returns_text) {
            return Err(NOT_DEPLOYABLE.with("the function returns a number, which has no content type"));
        }
        if !is_media_type(content_type) {
            return Err(NOT_DEPLOYABLE.with(format!(
                "`{content_type:.80}` is no content type; expected one such as `application/json`"
            )));
        }
    }
    if !is_free_name(&name) {
        return Err(NOT_DEPLOYABLE.with(format!(
            "`{name:.80}` can't name a function: use up to {NAME_MAX} small letters, digits and `_` (letters \
             outside a-z count more), and neither `{ALL_FUNCTIONS}` nor the name of a built-in function; `name` \
             (`--name`) gives it another one"
        )));
    }
    let limits = limits(&how, config.call_limits(&name))?;
    if module.memory_bytes() > limits.memory.into() {
        return Err(NOT_DEPLOYABLE.with(format!(
            "each call begins with {} bytes of memory, but may have only {}; `memory` (`--memory`) allows up to {}",
            module.memory_bytes(),
            limits.memory,
            FunctionLimits::MOST.memory
        )));
    }
    Ok(CheckedModule { name, function, functions, limits })
}

/// The function of a module that is deployed: the one with this name, or the only one.
fn chosen<'a>(module: &'a Module, export: Option<&str>) -> Result<(&'a String, &'a Signature), Problem> {
    let exports = module.exports();
    let named = || {
        let all: Vec<_> = exports.iter().map(|(name, signature)| format!("`{name}{signature}`")).collect();
        format!("the module has {}", all.join(", "))
    };
    let found = match export {
        Some(export) => module.export(export),
        None if exports.len() == 1 => exports.first_key_value(),
        None => {
            return Err(
                NOT_DEPLOYABLE.with(format!("{}: say which one, with `export` (`--export`)", named()))
            );
        }
    };
    let (export, signature) = found.ok_or_else(|| {
        NOT_DEPLOYABLE.with(format!("there is no function `{:.80}`: {}", export.unwrap_or_default(), named()))
    })?;
    if matches!(signature, Signature::Numbers { operands, .. } if operands.is_empty()) {
        let detail = format!("`{export}{signature}` takes no operands, so its result would never change");
        return Err(NOT_DEPLOYABLE.with(detail));
    }
    Ok((export, signature))
}

/// Lists all deployed functions.
#[utoipa::path(
    get, path = "/v1/functions", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    responses((status = 200, description = "All functions, sorted by name", body = [DeployedFunction])),
)]
pub(super) async fn functions(
    State(gateway): State<Arc<Gateway>>,
) -> Result<Json<Vec<DeployedFunction>>, Problem> {
    Ok(Json(deployed::all(gateway.engine.store()).await?.into_iter().map(Into::into).collect()))
}

/// Returns a deployed function with its versions.
#[utoipa::path(
    get, path = "/v1/functions/{function}", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    params(("function" = String, Path, description = "Its name")),
    responses(
        (status = 200, description = "The function", body = DeployedFunction),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn function(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
) -> Result<Json<DeployedFunction>, Problem> {
    let deployed = deployed::find(gateway.engine.store(), &name).await?;
    deployed.map(|deployed| Json(deployed.into())).ok_or_else(|| unknown(&name))
}

/// Makes another version current: new requests call it.
#[utoipa::path(
    put, path = "/v1/functions/{function}/current", security(("token" = ["deploy"])),
    tag = "functions",
    params(("function" = String, Path, description = "Its name")),
    request_body = Chosen,
    responses(
        (status = 202, description = "The replicas of its state have not switched to the version in `next` yet, nor refused it", body = DeployedFunction),
        (status = 200, description = "The function", body = DeployedFunction),
        (status = 404, description = "No such function or version", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The replicas of its state have refused the version, or run another one", body = Problem, content_type = "application/problem+json"),
        (status = 500, description = "Another version was chosen meanwhile, and the replicas of its state have not decided about both", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn choose(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<DeployedFunction>), Problem> {
    let body = gateway.bodies.read_small(&headers, body).await?;
    let Chosen { version, skip_migration } = serde_json::from_slice(&body)
        .map_err(|error| MALFORMED_BODY.with(format!("{error}; expected {{\"version\": 1}}")))?;
    let store = gateway.engine.store();
    let unknown = || UNKNOWN_VERSION.with(format!("there is no version {version} of `{name:.80}`"));
    let deployed = deployed::find(store, &name).await?.ok_or_else(unknown)?;
    if deployed.state().is_some() && deployed.version(version).is_some_and(|version| version.state.is_none())
    {
        return Err(KEEPS_STATE.with(format!("`{name}` keeps state, which version {version} can't continue")));
    }
    refuse_if_stopped(&deployed)?;
    let deployed = deployed::choose(store, &name, version, Switch { is_forced: skip_migration })
        .await?
        .ok_or_else(unknown)?;
    gateway.callees.forget();
    Ok(changed(StatusCode::OK, gateway.settled(deployed).await?))
}

/// Query parameters of a removal.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct RemovalOptions {
    /// Deletes the state, too. Without this, a function that keeps state is not removed.
    #[serde(default)]
    delete_state: bool,
}

/// Removes a function with all its versions. Accepted requests that have not started fail.
#[utoipa::path(
    delete, path = "/v1/functions/{function}", security(("token" = ["deploy"])), tag = "functions",
    params(("function" = String, Path, description = "Its name"), RemovalOptions),
    responses(
        (status = 204, description = "The function or version was removed"),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "The function keeps state", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn remove(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(RemovalOptions { delete_state }): Query<RemovalOptions>,
) -> Result<StatusCode, Problem> {
    let store = gateway.engine.store();
    let deployed = deployed::find(store, &name).await?;
    if !delete_state && deployed.is_some_and(|deployed| deployed.state().is_some()) {
        return Err(KEEPS_STATE.with(format!(
            "`{name}` keeps state, which would be lost; `delete_state=true` (`--delete-state`) deletes it"
        )));
    }
    let removal = deployed::remove(store, &name, None).await?;
    gateway.callees.forget();
    function_log::remove(store, &name).await?;
    match removal {
        Removal::Gone => Ok(StatusCode::NO_CONTENT),
        _ => Err(unknown(&name)),
    }
}

/// Removes one version that is not current.
#[utoipa::path(
    delete, path = "/v1/functions/{function}/versions/{version}", security(("token" = ["deploy"])),
    tag = "functions",
    params(
        ("function" = String, Path, description = "Its name"),
        ("version" = u32, Path, description = "The version's number"),
    ),
    responses(
        (status = 204, description = "The function or version was removed"),
        (status = 404, description = "No such function or version", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "The version is current", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn remove_version(
    State(gateway): State<Arc<Gateway>>,
    Path((name, version)): Path<(String, u32)>,
) -> Result<StatusCode, Problem> {
    match deployed::remove(gateway.engine.store(), &name, Some(version)).await? {
        Removal::Gone => Ok(StatusCode::NO_CONTENT),
        Removal::Unknown => {
            Err(UNKNOWN_VERSION.with(format!("there is no version {version} of `{name:.80}`")))
        }
        Removal::Current => Err(VERSION_IN_USE.with(format!(
            "new requests call version {version} of `{name}`; make another one current, or remove the function"
        ))),
    }
}
