//! A group of a release upgrades one member at a time, while its users and auditors keep the former program.

use super::REGISTRY;
use quorate_tests::{Parties, binary};
use std::{env, path::PathBuf};

const THREE: [&str; 3] = ["acme", "bolt", "cora"];
const AUDIT: [&str; 2] = ["--key", "acme.key"];

fn former() -> PathBuf {
    env::var_os("PREVIOUS_PROGRAM").expect("`tests/all decade` names the program of the release").into()
}

/// Each program claims a name, and verifies the other's receipt. The former one is selected afterwards.
async fn call_and_verify(parties: &mut Parties, name: &str) {
    for (number, [caller, verifier]) in
        [[former(), binary().into()], [binary().into(), former()]].into_iter().enumerate()
    {
        parties.program = caller;
        parties
            .answer(
                "call",
                &["claim", &format!("{name}{number}.example"), "--key", "ada.key", "--receipt", "r.json"],
            )
            .await;
        parties.program = verifier;
        parties.quorate(&["verify", "r.json", "--group", Parties::GROUP]).await;
        parties.answer("status", &[]).await;
    }
}

#[tokio::test]
#[ignore = "needs the released program: tests/all decade"]
async fn a_released_group_upgrades_under_its_clients_and_auditors() {
    let mut parties = Parties::found_by(former(), REGISTRY, &[]).await;
    Parties::FOUNDERS.iter().for_each(|name| parties.start(name, &[]));
    parties.settled(4, 0).await;
    // The first release with groups can neither close nor prune them.
    let is_first = parties.quorate(&["--version"]).await.starts_with("quorate 0.1.0");
    let first =
        ["claim", "first.example", "--key", "ada.key", "--receipt", "first.json", "--signed", "first.call"];
    parties.answer("call", &first).await;
    parties.program = binary().into();
    if is_first {
        parties
            .fails("approve", &["--allow", "ada.pub", "--key", "acme.key"], 2, "once its members run")
            .await;
    }

    for (seat, name) in Parties::FOUNDERS.into_iter().enumerate() {
        parties.kill(name).await;
        parties.program = binary().into();
        parties.start(name, &[]);
        parties
            .status_when("it is ready", |status| status["members"][seat]["report"]["condition"] == "ready")
            .await;
        call_and_verify(&mut parties, name).await;
        parties.answer("audit", &AUDIT).await;
    }

    // The former program still votes, and audits a change of the members.
    parties.program = binary().into();
    parties.init("erg", "erg").await;
    parties.start("erg", &[]);
    parties.program = former();
    parties.approve(&THREE, &["--remove", "dyn", "--add", "erg.card"]).await;
    let length = parties.settled(4, 1).await["log_length"].to_string();
    call_and_verify(&mut parties, "erg").await;
    parties.answer("audit", &AUDIT).await;
    parties.data.file("log.jsonl", &parties.answer("log", &AUDIT).await);

    parties.program = binary().into();
    parties.answer("prove", &["first.json"]).await;
    assert_eq!(
        parties.answer("outcome", &["first.call", "--key", "ada.key"]).await,
        "first.example is yours"
    );
    parties.approve(&THREE[..2], &["--allow", "ada.pub"]).await;
    call_and_verify(&mut parties, "open").await;
    if is_first {
        parties.fails("audit", &AUDIT, 1, "later version of Quorate").await;
    } else {
        parties.answer("audit", &AUDIT).await;
    }

    parties.program = binary().into();
    parties.approve(&THREE[2..], &["--allow", "ada.pub"]).await;
    parties.approve(&THREE, &["--prune", &length, "--file", "log.jsonl"]).await;
    parties.answer("audit", &AUDIT).await;
    call_and_verify(&mut parties, "pruned").await;
    parties.quorate(&["verify", "first.json", "--group", Parties::GROUP]).await;
}
