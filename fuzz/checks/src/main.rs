//! Checks some inputs without a fuzzer, so that the stable compiler and a debugger can be used.

use std::{env, fs, process::ExitCode};

const USAGE: &str = "usage: cargo run -p quorate-fuzz [--features daemons] TARGET FILE...";

fn main() -> ExitCode {
    let mut arguments = env::args_os().skip(1);
    let check = arguments.next().and_then(|name| quorate_fuzz::target(name.to_str()?));
    let Some(check) = check.filter(|_| arguments.len() > 0) else {
        eprintln!("{USAGE}\n\nfuzz/README.md lists the targets, and says which of them need the feature.");
        return ExitCode::from(2);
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
