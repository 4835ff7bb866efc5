//! Checks some inputs without a fuzzer, so that the stable compiler and a debugger can be used.

use std::{env, fs, process::ExitCode};

const USAGE: &str = "usage: cargo run -p quorate-fuzz [--features daemons] TARGET FILE...";

fn main() -> ExitCode {
    let mut arguments = env::args_os().skip(1);
    let refuse = |why: &str| {
        eprintln!(
            "{why}\n\nfuzz/README.md lists the targets, and says which of them need `--features daemons`."
        );
        ExitCode::from(2)
    };
    let Some(name) = arguments.next().filter(|_| arguments.len() > 0) else { return refuse(USAGE) };
    let Some(check) = name.to_str().and_then(quorate_fuzz::target) else {
        return refuse(&format!("this build has no target \"{}\"", name.display()));
    };
    for path in arguments {
        println!("{}", path.display());
        let Ok(input) = fs::read(&path).inspect_err(|error| eprintln!("it can't be read: {error}")) else {
            return ExitCode::from(2);
        };
        check(&input);
    }
    ExitCode::SUCCESS
}
