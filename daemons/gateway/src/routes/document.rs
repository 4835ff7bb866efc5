//! The parts of the OpenAPI document that belong to no single handler.

use super::{deployment, programs};
use crate::api::NumberOrText;
use utoipa::{
    Modify, OpenApi,
    openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme},
};

#[derive(OpenApi)]
#[openapi(
    paths(crate::routes::programs::post_to_program),
    modifiers(&BearerTokens, &ProgramPages),
    info(
        title = "Quorate",
        description = "A serverless platform for functions in WebAssembly and for exact arithmetic. Replicas agree on every result, so that it is right even when some of them lie.",
    ),
    components(schemas(NumberOrText, deployment::DeploymentForm))
)]
pub(super) struct Document;

/// Adds the authentication by bearer tokens to the document.
struct BearerTokens;

impl Modify for BearerTokens {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some(
            "An access token, if the gateway requires one. 401: the token is missing or unknown; 403: its \
             scopes do not allow the request; 429: it has reached its rate limit or its share, retry after `Retry-After`.",
        ));
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("token", SecurityScheme::Http(bearer.build()));
    }
}

/// Describes GET for programs, too. They take every method, but operations need names of their own.
struct ProgramPages;

impl Modify for ProgramPages {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let Some(item) = document.paths.paths.get_mut(programs::ROUTE) else { return };
        item.get = item.post.clone().map(|mut get| {
            (get.operation_id, get.request_body) = (Some("get_from_program".into()), None);
            get
        });
    }
}
