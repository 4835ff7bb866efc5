//! Accepts the deliveries of a webhook that are signed with `WEBHOOK_SECRET`, as GitHub signs them.

use hmac::{Hmac, KeyInit, Mac};
use quorate_function::{fail, input, log, output, variable};
use sha2::Sha256;

fn main() {
    let Some(secret) = variable("WEBHOOK_SECRET").filter(|secret| !secret.is_empty()) else {
        fail("the variable WEBHOOK_SECRET is not set");
    };
    if variable("REQUEST_METHOD").as_deref() != Some("POST") {
        output("Allow: POST\n");
        return answer(405, "Only POST is allowed");
    }
    let body = input();
    let signature = variable("HTTP_X_HUB_SIGNATURE_256").unwrap_or_default();
    if !is_signed(&body, &signature, &secret) {
        return answer(401, "The signature is wrong or missing");
    }
    // The delivery is authentic. Act on it here.
    log(format_args!("received {} bytes", body.len()));
    answer(200, "Accepted");
}

/// Checks a signature such as `sha256=0123…` in constant time.
fn is_signed(body: &[u8], signature: &str, secret: &str) -> bool {
    let Some(Ok(signature)) = signature.strip_prefix("sha256=").map(hex::decode) else {
        return false;
    };
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("keys have any length");
    mac.chain_update(body).verify_slice(&signature).is_ok()
}

fn answer(status: u16, text: &str) {
    output(format!("Status: {status}\n"));
    output(format!("Content-Type: text/plain\n\n{text}\n"));
}

#[cfg(test)]
mod tests;
