use super::*;
use quorate_function::testing::{call, set_variable};

/// The signature of `{}` with the secret `development`.
const SIGNATURE: &str = "sha256=787bb5979896d1045f3384d34f7a390e673fa1fb1d8b37b246cbc0bd1aa46710";

fn post(body: &str, signature: &str) -> String {
    set_variable("WEBHOOK_SECRET", "development");
    set_variable("REQUEST_METHOD", "POST");
    set_variable("HTTP_X_HUB_SIGNATURE_256", signature);
    call(main, body).unwrap()
}

#[test]
fn a_signed_delivery_is_accepted() {
    assert!(post("{}", SIGNATURE).starts_with("Status: 200\n"));
}

#[test]
fn a_wrong_or_missing_signature_is_refused() {
    assert!(post("[]", SIGNATURE).starts_with("Status: 401\n"));
    assert!(post("{}", "").starts_with("Status: 401\n"));
}
