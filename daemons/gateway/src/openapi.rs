//! Generates the OpenAPI document from the handlers and their types. The program embeds the generated file
//! and is built without the generator; a test compares them.

use crate::api::{
    Answer, Chosen, DeadMessage, DeployedFunction, FaultStatus, FunctionEnvironment, FunctionLimits,
    FunctionVersion, Health, LogEntry, LogPart, ModuleFunction, NodeRun, NumberOrText, Problem,
    ProcessStatus, QueueStatus, Redriven, Scale, ScalingStatus, SignedResult, StateEntry, StatePart, Status,
    Submission, VerifiedReceipt,
};
use crate::routes::{calls, expressions, faults, functions, logs, platform, scaling, state};
use utoipa::{
    Modify, OpenApi,
    openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme},
};

#[derive(OpenApi)]
#[openapi(
    modifiers(&BearerTokens),
    security(
        ("token" = ["submit"]),
        ("token" = ["read"]),
        ("token" = ["deploy"]),
        ("token" = ["admin"]),
        (),
    ),
    info(
        title = "Quorate",
        description = "A serverless platform for arithmetic. Replicas agree on every result, so that it is right even when some of them lie.",
    ),
    paths(
        expressions::calculate_expression,
        expressions::get_expression,
        expressions::get_events,
        expressions::get_graph,
        expressions::get_receipt,
        expressions::get_signatures,
        platform::status,
        faults::faults,
        faults::proof,
        platform::queues,
        scaling::scaling,
        scaling::scaling_history,
        platform::dead_letters,
        platform::redrive,
        functions::functions,
        functions::deploy,
        functions::function,
        calls::call,
        logs::logs,
        state::state,
        functions::remove,
        functions::choose,
        functions::remove_version,
        platform::scale,
        platform::healthz,
        platform::readyz,
        platform::metrics,
    ),
    components(schemas(
        Answer,
        FunctionLimits,
        Chosen,
        DeadMessage,
        DeployedFunction,
        FaultStatus,
        FunctionEnvironment,
        FunctionVersion,
        functions::DeploymentForm,
        Health,
        LogEntry,
        LogPart,
        ModuleFunction,
        NodeRun,
        NumberOrText,
        Problem,
        ProcessStatus,
        QueueStatus,
        Redriven,
        Scale,
        ScalingStatus,
        SignedResult,
        StateEntry,
        StatePart,
        Status,
        Submission,
        VerifiedReceipt,
    ))
)]
struct Document;

/// Adds the authentication by bearer tokens to the document.
struct BearerTokens;

impl Modify for BearerTokens {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some(
            "An access token, if the gateway requires one. 401: the token is missing or unknown; 403: its \
             scopes do not allow the request; 429: it has reached its rate limit, retry after `Retry-After`.",
        ));
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("token", SecurityScheme::Http(bearer.build()));
    }
}

/// The document as JSON.
///
/// # Panics
/// Never: the document is plain data.
#[must_use]
pub fn generated() -> String {
    let document = Document::openapi().to_pretty_json().expect("the document is plain data") + "\n";
    // All integers are unsigned. Generated clients would give half of their 32 bits to negative numbers.
    document.replace(r#""format": "int32""#, r#""format": "int64""#)
}
