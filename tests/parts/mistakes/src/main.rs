//! Checks that tests notice deliberate mistakes in the rules of consensus, of messages between functions, and of triggers.
//!
//! `tests/mistakes.txt` of a crate has its mistakes. This program writes a copy of the crate into the target folder,
//! in which the variable `MISTAKE` selects one of them, and builds its tests once. Then it runs the tests that
//! should notice a mistake: they have to fail with it.
//!
//! ```sh
//! cargo run -p quorate-mistakes                     # all mistakes
//! cargo run -p quorate-mistakes CommitAtTwoF        # some
//! ```
//!
//! If the table names no test for a mistake, all tests run, and the program lists those that notice it.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::thread;

mod table;

use table::{Change, Mistake};

type Result<T, E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

/// Lets `MISTAKE` select a mistake in the copy.
const SELECT: &str = r#"
/// The number of the selected mistake, from 1; 0 for none.
fn mistake() -> usize {
    static SELECTED: std::sync::LazyLock<usize> = std::sync::LazyLock::new(|| {
        let Ok(name) = std::env::var("MISTAKE") else { return 0 };
        1 + MISTAKES.iter().position(|known| *known == name).expect("MISTAKE is the name of one")
    });
    *SELECTED
}
"#;

/// A crate with a table of mistakes.
struct Subject {
    package: &'static str,
    folder: &'static str,
    /// The arguments of `cargo test` that select its test program.
    tests: &'static [&'static str],
}

const SUBJECTS: [Subject; 3] = [
    Subject { package: "quorate-pbft", folder: "pbft", tests: &["--test=all", "--features=sim"] },
    // With the features of `quorate-unify`, its dependencies are those that `cargo test` has built.
    Subject { package: "quorate-pods", folder: "daemons/pods", tests: &["--package=quorate-unify", "--lib"] },
    Subject {
        package: "quorate-gateway",
        folder: "daemons/gateway",
        tests: &["--package=quorate-unify", "--lib"],
    },
];

fn main() -> Result<ExitCode> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").canonicalize()?;
    let program = std::env::current_exe()?;
    let target = program.parent().and_then(Path::parent).ok_or("this program is not in a target folder")?;
    let read = |subject: &Subject| fs::read_to_string(root.join(subject.folder).join("tests/mistakes.txt"));
    let texts = SUBJECTS.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    let tables = texts.iter().map(|text| table::read(text)).collect::<Result<Vec<_>>>()?;

    let names: Vec<_> = std::env::args().skip(1).collect();
    if let Some(unknown) =
        names.iter().find(|name| !tables.iter().flatten().any(|known| known.name == **name))
    {
        return Err(format!("there is no mistake `{unknown}`").into());
    }
    let is_chosen = |mistake: &&Mistake| names.is_empty() || names.iter().any(|name| name == mistake.name);
    let (mut count, mut failures) = (0, Vec::new());
    for (subject, mistakes) in SUBJECTS.iter().zip(&tables) {
        let chosen: Vec<_> = mistakes.iter().filter(is_chosen).collect();
        if !chosen.is_empty() {
            let copy = target.join("mistakes").join(subject.package);
            write_copy(&root, &copy, &Path::new(subject.folder).join("src"), mistakes)?;
            failures.extend(notice(&build(&copy, subject, target)?, &chosen)?);
            count += chosen.len();
        }
    }
    failures.iter().for_each(|failure| println!("{failure}"));
    println!("{count} mistakes, {} failures", failures.len());
    Ok(if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Writes a workspace in which the folder `sources` has all mistakes, and everything else is a link to the original.
fn write_copy(root: &Path, copy: &Path, sources: &Path, mistakes: &[Mistake]) -> Result<()> {
    for folder in sources.ancestors().skip(1) {
        fs::create_dir_all(copy.join(folder))?;
        for entry in fs::read_dir(root.join(folder))? {
            let path = folder.join(entry?.file_name());
            if !sources.starts_with(&path) && !copy.starts_with(root.join(&path)) {
                // A link that exists may lead to another checkout.
                let _ = fs::remove_file(copy.join(&path));
                std::os::unix::fs::symlink(root.join(&path), copy.join(&path))?;
            }
        }
    }
    let mut changes: BTreeMap<&str, Vec<(usize, &Change)>> = BTreeMap::new();
    for (number, mistake) in (1..).zip(mistakes) {
        for change in &mistake.changes {
            changes.entry(change.file).or_default().push((number, change));
        }
    }
    write_sources(&root.join(sources), &copy.join(sources), "", &mut changes, mistakes)?;
    match changes.pop_first() {
        Some((file, _)) => Err(format!("mistakes.txt: there is no file `{file}`").into()),
        None => Ok(()),
    }
}

fn write_sources(
    from: &Path,
    to: &Path,
    folder: &str,
    changes: &mut BTreeMap<&str, Vec<(usize, &Change)>>,
    mistakes: &[Mistake],
) -> Result<()> {
    for entry in fs::read_dir(from.join(folder))? {
        let entry = entry?;
        let name = format!("{folder}{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            write_sources(from, to, &format!("{name}/"), changes, mistakes)?;
            continue;
        }
        let mut text = fs::read_to_string(entry.path())?;
        if let Some(changes) = changes.remove(&*name) {
            text = table::with_changes(&text, &changes, |number| mistakes[number - 1].name)?;
        }
        if name == "lib.rs" {
            let names: Vec<_> = mistakes.iter().map(|mistake| mistake.name).collect();
            text.insert_str(0, "#![allow(warnings)]\n");
            write!(text, "{SELECT}\nconst MISTAKES: &[&str] = &{names:?};\n")?;
        }
        write(&to.join(name), &text)?;
    }
    Ok(())
}

/// Writes a file if its content changes, so that the next build is short.
fn write(path: &Path, text: &str) -> Result<()> {
    if fs::read_to_string(path).is_ok_and(|before| before == text) {
        return Ok(());
    }
    fs::create_dir_all(path.parent().ok_or("a file without a folder")?)?;
    Ok(fs::write(path, text)?)
}

/// Builds the tests of the copy; returns the program.
fn build(copy: &Path, subject: &Subject, target: &Path) -> Result<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["test", "--locked", "--no-run", "--quiet", "--message-format=json-render-diagnostics"]);
    cargo.args(["--package", subject.package]).args(subject.tests);
    // With the same profile, cargo would give the copy and the crate the same files in the target folder, and take a build
    // of one for a current build of the other.
    cargo.arg(format!("--config=profile.dev.package.{}.codegen-units=5", subject.package));
    // With these variables of `cargo run`, the build script of `ring` would run again, which outdates most other builds.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    let built = cargo.current_dir(copy).arg("--target-dir").arg(target).stderr(Stdio::inherit()).output()?;
    if !built.status.success() {
        return Err("the copy with the mistakes does not compile".into());
    }
    let messages = String::from_utf8(built.stdout)?;
    let program = messages.rsplit_once("\"executable\":\"").and_then(|(_, rest)| rest.split('"').next());
    Ok(program.ok_or("cargo names no test program")?.to_owned())
}

/// Runs the tests for each mistake. They also run without a mistake, unless they have to print why they fail.
/// Returns what is not as it should be.
fn notice(program: &str, mistakes: &[&Mistake]) -> Result<Vec<String>> {
    let tests = || mistakes.iter().flat_map(|mistake| mistake.tests.iter().map(|test| (mistake.name, test)));
    let plain: BTreeSet<_> =
        tests().filter(|(_, test)| test.says.is_empty()).map(|(_, test)| test.name).collect();
    let mut runs: Vec<_> = plain.into_iter().map(|test| (None, test, "")).collect();
    runs.extend(tests().map(|(mistake, test)| (Some(mistake), test.name, test.says)));
    let untested = mistakes.iter().filter(|mistake| mistake.tests.is_empty());
    runs.extend(untested.map(|mistake| (Some(mistake.name), "", "")));
    let (runs, failures) = (Mutex::new(runs), Mutex::new(Vec::new()));
    let next = || runs.lock().expect("nobody panics").pop();
    let work = || -> Result<()> {
        while let Some((mistake, test, says)) = next() {
            let failure = run(program, mistake, test, says)?;
            failures.lock().expect("nobody panics").extend(failure);
        }
        Ok(())
    };
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("nobody panics"))
    })?;
    Ok(failures.into_inner().expect("nobody panics"))
}

/// Runs a test with a mistake or without one. Returns what is not as it should be.
fn run(program: &str, mistake: Option<&str>, test: &str, says: &str) -> Result<Option<String>> {
    let mut command = Command::new(program);
    command.arg("--include-ignored");
    match (mistake, test) {
        (Some(mistake), "") => command.env("MISTAKE", mistake),
        (Some(mistake), test) => command.env("MISTAKE", mistake).args(["--exact", test]),
        (None, test) => command.args(["--exact", test]),
    };
    let output = command.env("RUST_BACKTRACE", "0").output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let failed: Vec<_> = text.lines().filter_map(|line| line.strip_suffix(" ... FAILED")).collect();
    Ok(match mistake {
        None if !text.contains("test result: ok. 1 passed") => Some(format!("{test} does not pass:\n{text}")),
        None => None,
        Some(mistake) if test.is_empty() => {
            Some(format!("{mistake} has no test yet; these notice it:\n{}", failed.join("\n")))
        }
        Some(mistake) if output.status.success() => Some(format!("{test} does not notice {mistake}")),
        Some(mistake) if !text.contains(says) => {
            Some(format!("{test} does not say `{says}` with {mistake}:\n{text}"))
        }
        Some(_) => None,
    })
}
