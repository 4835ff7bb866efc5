//! Signed calls: which ones count, and that each is executed at most once.

use crate::table::{START_S, Table, ada, said};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use quorate_formats::hex;
use quorate_group::{Call, INPUT_BYTES_MAX, InvalidCall, Key, PublicKey, Request, Rules};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair},
};

#[test]
fn a_function_sees_the_thumbprint_of_the_key_as_its_caller() {
    // RFC 8037, appendices A.1 and A.3.
    let seed = BASE64.decode("nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A").expect("base64");
    let key = Key::from_seed(&seed.try_into().expect("32 bytes"));
    let verdict = Table::new().ask(&key, Request::new("who", ""));
    assert_eq!(said(&verdict), "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
}

#[test]
fn a_call_is_executed_once_however_often_and_late_it_is_relayed() {
    let mut table = Table::new();
    let call = table.sign(&ada(), Request::new("add", "1"));
    let first = table.relay(0, &call.signed);
    for (relay, later_s) in [(0, 0), (1, 1), (2, 300), (3, 301), (0, 900)] {
        table.now_s = START_S + later_s;
        table.report(relay, 0);
        assert_eq!(table.relay(relay, &call.signed), first, "after {later_s} s");
    }
    table.now_s += 1;
    assert_eq!(said(&table.relay(0, &call.signed)), "Forgotten");
    table.report(0, 0);
    assert_eq!(
        (said(&table.relay(0, &call.signed)), table.call("count", "")),
        ("Forgotten".into(), "1".into())
    );
}

#[test]
fn a_refused_call_is_not_executed_when_it_would_succeed() {
    let mut table = Table::new();
    let call = table.sign(&ada(), Request::new("take", ""));
    assert_eq!(said(&table.relay(0, &call.signed)), "failed: nothing left");
    table.call("add", "5");
    assert_eq!(said(&table.relay(3, &call.signed)), "failed: nothing left");
    assert_eq!(table.call("count", ""), "5");
}

#[test]
fn a_call_is_executed_only_within_its_time() {
    let mut table = Table::new();
    let signed = |expires| {
        Request::new("add", "1").sign(&ada(), table.file.fingerprint(), expires).expect("short").signed
    };
    let cases = [
        (START_S - 1, "Expired"),
        (0, "Forgotten"),
        (START_S + 601, "TooEarly"),
        (u64::MAX, "TooEarly"),
        (START_S, "1"),
    ];
    for (signed, expected) in cases.map(|(expires, expected)| (signed(expires), expected)) {
        assert_eq!(said(&table.relay(0, &signed)), expected);
    }
    assert_eq!(table.log.len(), 2);
}

#[test]
fn the_other_signature_of_ecdsa_is_the_same_call() {
    let pkcs8 =
        EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new()).expect("a key");
    let (mut table, key) = (Table::new(), Key::from_pkcs8(pkcs8.as_ref()).expect("it is for P-256"));
    let call = table.sign(&key, Request::new("add", "1"));
    let (content, signature) = str::from_utf8(&call.signed).expect("ASCII").rsplit_once('.').expect("a JWS");
    let mut signature = BASE64.decode(signature).expect("base64");
    // With (r, s), the pair (r, n - s) is valid, too.
    let order =
        hex::decode("ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551").expect("hexadecimal");
    let mut borrow = false;
    for (digit, of_order) in signature[32..].iter_mut().zip(order).rev() {
        (*digit, borrow) = of_order.borrowing_sub(*digit, borrow);
    }
    let other = format!("{content}.{}", BASE64.encode(signature));
    assert_ne!(other.as_bytes(), call.signed);
    assert_eq!([other.as_bytes(), &call.signed].map(|signed| said(&table.relay(0, signed))), ["1", "1"]);
}

#[test]
fn no_byte_of_a_call_can_be_changed() {
    let mut table = Table::new();
    let (signed, before) = (table.sign(&ada(), Request::new("add", "1")).signed, table.pages());
    for place in 0..signed.len() {
        let mut changed = signed.to_vec();
        changed[place] ^= 1 << (place % 6);
        assert_eq!(said(&table.relay(0, &changed)), "Invalid", "byte {place}");
    }
    assert!(table.pages() == before, "invalid calls leave nothing in the state");
}

/// A call with a valid signature on any header.
fn with_header(header: &str) -> Result<Call, InvalidCall> {
    let content = format!("{}.", BASE64.encode(header));
    let signature = Ed25519KeyPair::from_seed_unchecked(&[0xad; 32]).expect("a key").sign(content.as_bytes());
    Call::verify(format!("{content}.{}", BASE64.encode(signature)).into(), &[0xab; 32])
}

#[test]
fn a_header_that_readers_could_differ_on_is_refused() {
    let (jwk, aud) = (ada().public().to_json(), "ab".repeat(32));
    let good = format!(
        r#"{{"alg":"Ed25519","jwk":{jwk},"typ":"quorate-call","aud":"{aud}","fn":"add","exp":5,"jti":"a"}}"#
    );
    for (from, to) in
        [("", ""), (r#""alg":"Ed25519""#, r#""alg":"EdDSA""#), (r#"{"crv""#, r#"{"ext":true,"crv""#)]
    {
        with_header(&good.replacen(from, to, 1)).expect("it is valid");
    }
    let wrong = [
        (r#""fn":"add""#, r#""fn":"add","fn":"take""#),
        (r#""fn":"add""#, r#""fn":"add","\u0066n":"take""#),
        (r#""fn":"add""#, r#""fn":"add","crit":["b64"]"#),
        (r#""fn":"add""#, r#""fn":"add","module":"1""#),
        (r#""alg":"Ed25519""#, r#""alg":"none""#),
        (r#""alg":"Ed25519""#, r#""alg":"ES256""#),
        ("quorate-call", "JWT"),
        (r#""exp":5"#, r#""exp":5.0"#),
        (r#""exp":5"#, r#""exp":-5"#),
        (r#""exp":5,"#, ""),
        (r#""jti":"a""#, r#""jti":"""#),
        (r#"{"crv""#, r#"{"d":"secret","crv""#),
        (&aud, &aud.to_uppercase()),
        (&aud, &"cd".repeat(32)),
        (r#""jti":"a""#, &format!(r#""jti":"{}""#, "a".repeat(2000))),
        (&good, &format!(r#"["Ed25519",{jwk},"quorate-call","{aud}","add",5,"a",null,false]"#)),
    ];
    for (from, to) in wrong {
        assert!(good.contains(from) && with_header(&good.replacen(from, to, 1)).is_err(), "{to}");
    }
}

/// ZIP 215 accepts a key and a commitment of small order, and refuses a scalar that is not reduced.
#[test]
fn the_edge_cases_of_ed25519_are_pinned() {
    let point = [&[1][..], &[0; 31]].concat();
    let jwk = PublicKey::Ed25519(point.clone().try_into().expect("32 bytes")).to_json();
    let header = format!(
        r#"{{"alg":"EdDSA","jwk":{jwk},"typ":"quorate-call","aud":"{}","fn":"f","exp":5,"jti":"a"}}"#,
        "00".repeat(32)
    );
    let is_valid = |commitment: &[u8], scalar: &str| {
        let signature = [commitment, &hex::decode(scalar).expect("hexadecimal")].concat();
        Call::verify(format!("{}..{}", BASE64.encode(&header), BASE64.encode(signature)).into(), &[0; 32])
            .is_ok()
    };
    let (zero, order) = ("00".repeat(32), "edd3f55c1a631258d69cf7a2def9de1400000000000000000000000000000010");
    assert_eq!(
        [is_valid(&point, &zero), is_valid(&[0; 32], &zero), is_valid(&point, order)],
        [true, true, false]
    );
}

#[test]
fn a_read_changes_nothing_and_is_not_logged() {
    let mut table = Table::new();
    // Later rules note the size of a read in its relay's quota.
    table.version = 0;
    table.call("add", "3");
    let before = table.pages();
    let mut read = |function, input| said(&table.ask(&ada(), Request::new(function, input).read()));
    assert_eq!(
        [read("count", ""), read("add", "1"), read("later", "")],
        ["3", "not-a-read: ", "not-a-read: "]
    );
    assert!(table.pages() == before);
}

#[test]
fn failures_have_stable_kinds() {
    let mut table = Table::new();
    let cases = [
        ("spin", "", "out-of-fuel: "),
        ("missing", "", "unknown-function: "),
        ("_alarm", "n", "unknown-function: "),
        ("_status", "", "unknown-function: "),
        ("add", "1 2", "wrong-operands: "),
        ("add", "one", "wrong-operands: "),
        ("add", "0.5", "inexact-operand: "),
        ("add", " -7\n", "-7"),
    ];
    for (function, input, expected) in cases {
        assert_eq!(table.call(function, input), expected, "{function} {input}");
    }
    let mut request = Request::new("add", "1");
    request.module = Some([0; 32]);
    assert_eq!(said(&table.ask(&ada(), request.clone())), "other-module: ");
    request.module = Some(table.status().module);
    assert_eq!(said(&table.ask(&ada(), request)), "-6");
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_member_that_floods_uses_up_only_its_own_quota_and_only_for_a_while() {
    let mut table = Table::new();
    let large = || Request::new("echo", vec![b'x'; INPUT_BYTES_MAX as usize]);
    assert_eq!(
        Request::new("echo", vec![0; INPUT_BYTES_MAX as usize + 1]).sign(&ada(), &[0; 32], 0),
        Err(InvalidCall::TooLarge(256 << 10))
    );
    let mut accepted = 0;
    while table.relay(3, &table.sign(&ada(), large()).signed).head.length > accepted + 1 {
        accepted += 1;
        (0..3).for_each(|relay| table.report(relay, accepted + 1));
        table.log.iter_mut().for_each(|entry| entry.event = quorate_group::Event::Growth);
    }
    assert_eq!((accepted, Rules::entries(&table.state, 0).count()), (512, 0));
    let call = table.sign(&ada(), Request::new("add", "1"));
    assert_eq!([3, 0, 3].map(|relay| said(&table.relay(relay, &call.signed))), ["Busy", "1", "1"]);
    table.now_s += 901;
    table.report(0, 0);
    assert_eq!(said(&table.relay(3, &table.sign(&ada(), Request::new("add", "1")).signed)), "2");
}
