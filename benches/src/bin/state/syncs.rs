//! How often all processes of a platform call `fsync` or `fdatasync` for one deposit, as counted by strace.

use crate::{CONFIG, call, open_bank};
use quorate_tests::Platform;
use std::{fs, path::Path, process::Stdio, time::Duration};
use tokio::{process::Command, time::sleep};

/// A worker asks for a checkpoint within 15 s of a change, and those syncs count, too.
const AFTERMATH: Duration = Duration::from_secs(20);

/// The numbers of deposits that follow one another without a pause.
const SERIES: [u32; 2] = [1000, 1];

pub(crate) async fn measure() {
    let strace = Command::new("strace").arg("--version").output().await;
    strace.expect("strace is installed (Debian: strace)");
    let log = tempfile::NamedTempFile::new().expect("there is room");
    let platform = Platform::up_with(CONFIG, |command| *command = traced(command, log.path())).await;
    // strace may print a call in two lines, of which only the first has the parenthesis after the name.
    let count = || fs::read_to_string(log.path()).expect("the file is ours").matches("sync(").count() as f64;
    let syncs_of = async |deposits: u32| {
        let before = count();
        for _ in 0..deposits {
            call(&platform, "bank.deposit", "ada 1").await;
        }
        let answered = count();
        sleep(AFTERMATH).await;
        (answered - before, count() - before)
    };
    open_bank(&platform, "bank").await;
    sleep(AFTERMATH).await;

    let (_, background) = syncs_of(0).await;
    println!(
        "| deposits in a row | syncs for each until the last response | with the following {AFTERMATH:?} |"
    );
    println!("| ---: | ---: | ---: |");
    for deposits in SERIES {
        let (answered, all) = syncs_of(deposits).await;
        let [answered, all] = [answered, all - background].map(|syncs| syncs / f64::from(deposits));
        println!("| {deposits} | {answered:.1} | {all:.1} |");
    }
    println!("\nThe last column leaves out the {background} syncs of an idle platform in that time.");
    platform.stop().await;
}

/// The same command under strace. The program stays our child, so that signals reach it.
fn traced(command: &Command, log: &Path) -> Command {
    let (command, mut traced) = (command.as_std(), Command::new("strace"));
    traced.args(["--daemonize", "--follow-forks", "--seccomp-bpf", "--quiet=all"]);
    traced.args(["--trace=fsync,fdatasync", "--signal=none", "--output"]).arg(log);
    traced.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => traced.env(name, value),
            None => traced.env_remove(name),
        };
    }
    traced.current_dir(command.get_current_dir().expect("it is the data folder")).kill_on_drop(true);
    traced.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    traced
}
