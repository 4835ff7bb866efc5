//! Platforms that can't start, and backups into folders of every kind.

use crate::cli::{Ended, command, ended};
use quorate_engines::{Durability, sqlite};
use rcgen::{CertificateParams, KeyPair};
use std::{fs, path::Path};

/// The command has to end by itself. A platform that starts nevertheless is ended by `timeout`, with another exit
/// code.
#[track_caller]
fn refused(folder: &Path, arguments: &[&str], expected: &str) {
    let mut wanted = std::process::Command::new("timeout");
    let quorate = command(folder, arguments);
    wanted.arg("60").arg(quorate.get_program()).args(quorate.get_args());
    wanted.current_dir(folder).env_clear().env("HOME", folder).env("QUORATE_LISTEN", "127.0.0.1:0");
    let Ended { code, out, err } = ended(wanted);
    assert_eq!((code, out.as_str()), (2, ""), "{arguments:?}: {err}");
    assert!(err.contains(expected), "{arguments:?}: {expected} is not in\n{err}");
    assert_eq!(err.lines().count(), 1, "it is said once: {err}");
}

#[test]
fn a_gateway_that_can_t_serve_ends_its_program_with_exit_code_2() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path();
    let pair = || KeyPair::generate().expect("randomness");
    let (own, other) = (pair(), pair());
    let named = CertificateParams::new(["localhost".to_owned()]).expect("a name");
    fs::write(path.join("web.pem"), named.self_signed(&own).expect("signed").pem()).expect("written");
    fs::write(path.join("other.key"), other.serialize_pem()).expect("written");
    fs::write(path.join("rubbish"), "rubbish").expect("written");
    for program in ["up", "gateway"] {
        refused(path, &[program, "--set", "listen=0.0.0.0:0"], "quorate tokens make");
        refused(path, &[program, "--set", "gateway.tokens=rubbish"], "rubbish is not a file of tokens");
        for (cert, key, expected) in [
            ("web.pem", "other.key", "other.key has no valid key: it belongs to no certificate in web.pem"),
            ("web.pem", "rubbish", "rubbish has no valid key"),
            ("rubbish", "other.key", "rubbish has no valid certificate"),
            ("missing", "other.key", "missing: No such file"),
        ] {
            let [cert, key] = [format!("gateway.tls_cert={cert}"), format!("gateway.tls_key={key}")];
            refused(path, &[program, "--set", &cert, "--set", &key], expected);
        }
    }
}

#[test]
fn unusable_authorities_for_outbound_requests_end_the_program_with_exit_code_2() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    fs::write(folder.path().join("rubbish"), "rubbish").expect("written");
    fs::write(folder.path().join("cut"), "-----BEGIN CERTIFICATE-----\nMIIB").expect("written");
    for program in ["up", "scheduler"] {
        refused(folder.path(), &[program, "--set", "outbound.ca=cut"], "the file is cut off");
        refused(folder.path(), &[program, "--set", "outbound.ca=missing"], "missing: No such file");
        refused(
            folder.path(),
            &[program, "--set", "outbound.ca=rubbish"],
            "rubbish has no valid certificate",
        );
    }
}

#[test]
fn a_backup_can_be_made_in_every_empty_folder() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let [data, empty, disk] = ["data", "empty", "disk"].map(|name| folder.path().join(name));
    for place in [&data.join("platform"), &data.join("identities"), &empty, &disk.join("lost+found")] {
        fs::create_dir_all(place).expect("made");
    }
    drop(sqlite::open(&data.join("platform/quorate.db"), Durability::Process).expect("made"));
    let content = |place: &Path| {
        let mut names: Vec<_> =
            fs::read_dir(place).expect("there").map(|entry| entry.expect("read").file_name()).collect();
        names.sort();
        names
    };
    for (here, to, expected) in [
        (empty.as_path(), ".", &["backup.json", "identities", "platform"][..]),
        (folder.path(), "disk", &["backup.json", "identities", "lost+found", "platform"]),
        (folder.path(), "new/backup/", &["backup.json", "identities", "platform"]),
    ] {
        let Ended { code, err, .. } =
            ended(command(here, &["backup", to, "--data", data.to_str().expect("text")]));
        assert_eq!((code, err.as_str()), (0, ""), "{to}");
        assert_eq!(content(&here.join(to)), expected, "{to}");
    }
    let Ended { code, err, .. } = ended(command(&empty, &["backup", ".", "--data", "../data"]));
    assert!(code == 2 && err.contains("is not empty"), "{err}");
    // An attempt that fails leaves nothing behind.
    let Ended { code, .. } = ended(command(folder.path(), &["backup", "none", "--data", "nowhere"]));
    assert_eq!((code, folder.path().join("none").exists()), (2, false));
}
