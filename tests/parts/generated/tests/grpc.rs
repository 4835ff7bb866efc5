//! The gRPC code of the daemons.

use crate::assert_current;
use std::path::Path;

#[test]
fn the_grpc_code_matches_its_schema() {
    let schemas = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../daemons/support/transport/proto");
    let schema = protox::compile(["quorate/v1/quorate.proto"], [schemas]).expect("the schema compiles");
    let folder = tempfile::tempdir().expect("a temporary folder");
    tonic_prost_build::configure()
        .bytes(".")
        .out_dir(folder.path())
        .emit_rerun_if_changed(false)
        .compile_fds(schema)
        .expect("code can be generated");
    let fresh = std::fs::read_to_string(folder.path().join("quorate.v1.rs")).expect("it was generated");
    assert_current("daemons/support/transport/src/proto/quorate.v1.rs", &fresh);
}
