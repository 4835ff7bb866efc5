//! Every input is read as a signed call or refused. A call that is accepted means the same to any reader of JSON, and no other
//! text is the same call.
//!
//! The input is read as it is. The harness also signs its first line as the header of a call, with the rest as the payload.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use bytes::Bytes;
use quorate_group::{Call, Key};
use ring::signature::Ed25519KeyPair;
use serde_json::Value;

const GROUP: [u8; 32] = [0x11; 32];
const SEED: [u8; 32] = [7; 32];

/// Checks one input: as a whole call, and as a header and a payload on two lines, which get a valid signature.
pub fn check(data: &[u8]) {
    accepted(data);
    let (header, payload) = data.split_at(data.iter().position(|byte| *byte == b'\n').unwrap_or(data.len()));
    let content = [BASE64.encode(header), BASE64.encode(payload)].join(".");
    let pair = Ed25519KeyPair::from_seed_unchecked(&SEED).expect("any seed is a key");
    let signed = format!("{content}.{}", BASE64.encode(pair.sign(content.as_bytes())));
    let Some(call) = accepted(signed.as_bytes()) else { return };
    assert_eq!((call.key, &call.request.input[..]), (Key::from_seed(&SEED).public(), payload));
    for other in
        [format!("{signed}="), format!("{signed}."), format!(" {signed}"), signed.replacen('.', "=.", 1)]
    {
        assert!(accepted(other.as_bytes()).is_none(), "{other} is another spelling of a call");
    }
}

fn accepted(signed: &[u8]) -> Option<Call> {
    let call = Call::verify(Bytes::copy_from_slice(signed), &GROUP).ok()?;
    assert!(Call::verify(call.signed.clone(), &[0x12; 32]).is_err(), "it is for one group");
    let header = signed.split(|byte| *byte == b'.').next().expect("it has a header");
    let header: Value =
        serde_json::from_slice(&BASE64.decode(header).expect("it is base64")).expect("it is JSON");
    assert_eq!(header["fn"], *call.request.function);
    assert_eq!(header["exp"], call.expires);
    assert_eq!(header["read"] == true, call.request.is_read);
    assert_eq!(header["module"].is_string(), call.request.module.is_some());
    assert!(header["jwk"]["d"].is_null(), "no private key enters the log");
    assert!(call.key.to_json().contains(header["jwk"]["x"].as_str().expect("a key has a point")));
    Some(call)
}
