//! The OpenAPI document of the gateway. The comparison makes changes visible in reviews.

use crate::assert_current;

#[test]
fn the_openapi_document_matches_the_handlers_and_types() {
    assert_current("daemons/gateway/openapi.json", &quorate_gateway::openapi::generated());
}
