//! Checks the requests in the documentation against the OpenAPI document, because users copy them.

use serde_json::{Value, json};
use std::{fs, path::Path};

/// The bodies of a page's `curl` commands: the quoted text after `-d` or `--json`.
fn bodies(page: &str) -> Vec<Value> {
    let sent = page.split(" -d '").skip(1).chain(page.split(" --json '").skip(1));
    let sent = sent.filter_map(|rest| rest.split_once('\'')).map(|(body, _)| body);
    sent.filter(|body| body.contains("\"expression\"")).map(|body| body.parse().expect(body)).collect()
}

#[test]
fn documented_requests_match_the_openapi_document() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let read = |path: &Path| fs::read_to_string(path).expect("the repository can be read");
    let document: Value = read(&root.join("daemons/gateway/openapi.json")).parse().expect("is JSON");
    let schema = json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$ref": "#/components/schemas/Submission",
        "components": document["components"],
    });
    let schema = jsonschema::validator_for(&schema).expect("is a schema");
    assert!(!schema.is_valid(&json!({ "expression": "a", "parameters": { "a": {} } })), "it refuses others");
    let mut pages = vec![root.join("README.md")];
    let docs = fs::read_dir(root.join("docs")).into_iter().flatten().map(|file| file.expect("a file").path());
    pages.extend(docs.filter(|file| file.extension().is_some_and(|kind| kind == "md")));
    let bodies: Vec<_> = pages.iter().flat_map(|page| bodies(&read(page))).collect();
    assert!(bodies.len() >= 2, "{bodies:?}");
    for body in bodies {
        let wrong: Vec<_> = schema.iter_errors(&body).map(|error| error.to_string()).collect();
        assert!(wrong.is_empty(), "{body}: {wrong:?}");
    }
}
