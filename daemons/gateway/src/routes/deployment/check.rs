//! Whether a module can be deployed with the settings that were asked for.

use crate::{
    api::{Deployment, FunctionLimits, Problem},
    problem::{self, WithDetail},
};
use bytes::Bytes;
use quorate_config::Config;
use quorate_formats::{
    function::{ALL_FUNCTIONS, NAME_MAX, is_free_name, state::MIGRATE},
    state::{
        STATE_BYTES_MAX,
        outbox::{RECEIVERS_MAX, REQUESTS_AT_ONCE_MAX},
    },
    target::{Target, is_function},
};
use quorate_records::deployed::ExportedFunction;
use quorate_request::{ProblemKind, Shape};
use quorate_wasm::{Module, Rule, Signature};
use std::collections::BTreeSet;

/// The most room for kept answers. The memory and the disk of a replica have to hold them beside the entries.
const ANSWERS_MIB_MAX: u16 = 512;

pub(super) struct CheckedModule {
    pub(super) name: String,
    /// The function; nothing for a module that keeps state.
    pub(super) function: ExportedFunction,
    /// All functions of such a module.
    pub(super) functions: Vec<ExportedFunction>,
    pub(super) limits: FunctionLimits,
    pub(super) rule: Rule,
}

/// What each call may use: what the deployment says, and else what the configuration does.
fn limits(how: &Deployment, default: FunctionLimits) -> FunctionLimits {
    FunctionLimits {
        fuel: how.fuel.unwrap_or(default.fuel),
        memory: how.memory.unwrap_or(default.memory),
        input: how.input.unwrap_or(default.input),
        output: how.output.unwrap_or(default.output),
    }
}

/// The entries of `send_to` in their one spelling and order. An empty one stands for none.
pub(super) fn receivers(listed: &[String]) -> Result<Vec<String>, Problem> {
    let receiver = |entry: &String| match Target::listed(entry)? {
        name if is_function(&name) && !is_free_name(&name) => {
            Err(format!("no function can have the name `{name:.80}`"))
        }
        receiver => Ok(receiver),
    };
    let all: Result<BTreeSet<_>, _> =
        listed.iter().filter(|entry| !entry.trim().is_empty()).map(receiver).collect();
    match all {
        Ok(all) if all.len() <= RECEIVERS_MAX => Ok(Vec::from_iter(all)),
        Ok(all) => Err(format!("there are {} receivers, but at most {RECEIVERS_MAX} are allowed", all.len())),
        Err(why) => Err(why),
    }
    .map_err(|why| ProblemKind::NotDeployable.with(format!("in `send_to` (`--send-to`), {why}")))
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

pub(super) fn check(
    bytes: &Bytes,
    rule: Rule,
    how: Deployment,
    config: &Config,
) -> Result<CheckedModule, Problem> {
    let module = Module::with_rule(bytes, rule).map_err(|error| problem::of_module(&error))?;
    let exports = module.exports();
    if let Some(name) = exports.keys().find(|name| name.len() > usize::from(u8::MAX)) {
        return Err(
            ProblemKind::NotDeployable.with(format!("the function's name `{name:.20}…` is over 255 bytes"))
        );
    }
    let (name, function, functions) = if module.keeps_state() {
        let functions = exports.iter().filter(|(name, _)| *name != MIGRATE);
        let functions: Vec<_> = functions.map(|(name, signature)| exported(name, signature)).collect();
        let name = how.name.clone().ok_or_else(|| {
            ProblemKind::NotDeployable
                .with("the module keeps state, so it needs a name of its own: `name` (`--name`)")
        })?;
        if how.export.is_some() || functions.is_empty() {
            return Err(ProblemKind::NotDeployable
                .with("a module that keeps state is deployed with all of its functions"));
        }
        (name, ExportedFunction::default(), functions)
    } else {
        let (export, signature) = chosen(&module, how.export.as_deref())?;
        (how.name.clone().unwrap_or_else(|| export.clone()), exported(export, signature), Vec::new())
    };
    let is_program = exports.contains_key("_start");
    if how.settings.public && !is_program {
        return Err(ProblemKind::NotDeployable.with("this is no program, and only programs can be public"));
    }
    let sizes = [
        ("answers_mib", how.settings.answers_mib, ANSWERS_MIB_MAX.into()),
        ("state_mib", how.settings.state_mib, STATE_BYTES_MAX >> 20),
        ("requests_at_once", how.settings.requests_at_once, REQUESTS_AT_ONCE_MAX.into()),
    ];
    for (name, size, most) in sizes {
        if size.is_some_and(|size| !module.keeps_state() || !(1..=most).contains(&size.into())) {
            let detail = format!("{name} is for modules that keep state, and must be from 1 to {most}");
            return Err(ProblemKind::NotDeployable.with(detail));
        }
    }
    if !how.settings.send_to.is_empty() && !module.keeps_state() {
        return Err(ProblemKind::NotDeployable
            .with("send_to is for modules that keep state, as all do that send messages"));
    }
    if let Some(content_type) = &how.settings.content_type {
        let returns_text =
            |function: &ExportedFunction| function.shape.is_text && !function.shape.returns_number;
        if !functions.iter().chain([&function]).any(returns_text) {
            return Err(
                ProblemKind::NotDeployable.with("the function returns a number, which has no content type")
            );
        }
        if !is_media_type(content_type) {
            return Err(ProblemKind::NotDeployable.with(format!(
                "`{content_type:.80}` is no content type; expected one such as `application/json`"
            )));
        }
    }
    if !is_free_name(&name) {
        return Err(ProblemKind::NotDeployable.with(format!(
            "`{name:.80}` can't name a function: use up to {NAME_MAX} small letters, digits and `_` (letters \
             outside a-z count more), beginning with a letter and not ending with `_`, and neither `{ALL_FUNCTIONS}` \
             nor the name of a built-in function; `name` (`--name`) gives it another one"
        )));
    }
    let limits = limits(&how, config.call_limits(&name));
    let fit = limits.check().and_then(|()| limits.check_initial_memory(module.memory_bytes()));
    fit.map_err(|why| ProblemKind::NotDeployable.with(why))?;
    Ok(CheckedModule { name, function, functions, limits, rule: module.oldest_rule() })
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
            return Err(ProblemKind::NotDeployable
                .with(format!("{}: say which one, with `export` (`--export`)", named())));
        }
    };
    let (export, signature) = found.ok_or_else(|| {
        ProblemKind::NotDeployable.with(format!(
            "there is no function `{:.80}`: {}",
            export.unwrap_or_default(),
            named()
        ))
    })?;
    if matches!(signature, Signature::Numbers { operands, .. } if operands.is_empty()) {
        let detail = format!("`{export}{signature}` takes no operands, so its result would never change");
        return Err(ProblemKind::NotDeployable.with(detail));
    }
    Ok((export, signature))
}
