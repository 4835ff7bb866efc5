//! Compares expressions and graphs with other crates in one run.
//!
//!     cargo run --profile production -p quorate-benches --bin dag [-- --json] [-- --quick] [-- --dask]
//!
//! Single-threaded work is measured in processor time, which depends little on other programs. The figures
//! are medians over samples, in which the crates alternate. `--json` prints one object per line: `name`,
//! `peer`, `value`, `unit`. `--quick` takes few samples and omits exmex, which needs 50 s for a megabyte.
//! `--dask` installs Dask from PyPI and measures it, too.

mod large;
mod memory;
mod report;
mod schedule;
mod small;

use report::{Effort, Report};

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments == [memory::CHILD] {
        return memory::child();
    }
    let known = ["--json", "--quick", "--dask"];
    if let Some(unknown) = arguments.iter().find(|argument| !known.contains(&argument.as_str())) {
        eprintln!("unknown argument {unknown}; there are {}", known.join(", "));
        std::process::exit(2);
    }
    let is_asked = |what: &str| arguments.iter().any(|argument| argument == what);
    let effort = if is_asked("--quick") { Effort::QUICK } else { Effort::FULL };
    let mut report = Report::default();
    small::measure(&effort, &mut report);
    large::measure(&effort, &mut report);
    schedule::measure(&effort, &mut report);
    memory::measure(&mut report);
    let dask = if is_asked("--dask") { schedule::dask(&mut report) } else { Ok(()) };
    // The former results are printed even if this part fails.
    report.print(is_asked("--json"));
    if let Err(error) = dask {
        eprintln!("Dask was not measured: {error}");
        std::process::exit(1);
    }
}
