//! Checks the documentation: commands print the shown output, links and file names are valid, and every
//! configuration key is described with its default.

use crate::house::{files, none, root};
use quorate_tests::{BYZANTINE, Data, PATIENCE, Platform, binary};
use std::{collections::BTreeSet, env, fs, ops::Range, path::Path, process::Command};

/// This configuration makes the output independent of the machine's load: no second worker set starts, and
/// slow processes don't count as failed.
const STEADY: &str =
    "sets_max = 1\n[timeouts]\npod_start = \"1m\"\noperation = \"1m\"\nprobes_missed = 100\n";

/// The gateway's address in the documentation. The tested platform listens at another one.
const GATEWAY: &str = "127.0.0.1:7400";

/// The folder of the functions in the documentation.
const FUNCTIONS: &str = "examples/functions/rust";

/// The function that keeps state.
const ACCOUNT: &str = "examples/functions/state";

/// The page whose commands need an accident first.
pub(crate) const RUNBOOK: &str = "docs/runbook.md";

/// All pages with their paths, except those of released versions, which never change.
fn pages() -> Vec<(String, String)> {
    let is_page = |path: &str| path.ends_with(".md") && !path.starts_with("tests/compat/");
    files().into_iter().filter(|(path, _)| is_page(path)).collect()
}

/// A command in a `console` block with the position of its output.
pub(crate) struct Example {
    pub(crate) command: String,
    pub(crate) output: Range<usize>,
}

pub(crate) fn examples(page: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    let (mut end, mut is_console, mut is_continued) = (0, false, false);
    for line in page.split_inclusive('\n') {
        end += line.len();
        if line.starts_with("```") {
            (is_console, is_continued) = (line.trim_end() == "```console", false);
        } else if !is_console {
            continue;
        } else if let Some(command) = line.strip_prefix("$ ") {
            examples.push(Example { command: command.to_owned(), output: end..end });
            is_continued = command.ends_with("\\\n");
        } else if let Some(example) = examples.last_mut() {
            if is_continued {
                example.command.push_str(line);
                example.output.start = end;
                is_continued = line.ends_with("\\\n");
            }
            example.output.end = end;
        }
    }
    examples
}

/// Whether a text matches a pattern, in which `…` stands for any text.
pub(crate) fn is_like(text: &str, pattern: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('…') else { return text == pattern };
    let Some(text) = text.strip_prefix(first) else { return false };
    let starts = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    starts.into_iter().any(|at| is_like(&text[at..], rest))
}

/// Runs a command in a shell and returns the output of a terminal.
pub(crate) async fn shown(platform: &Platform, command: &str) -> String {
    let (_, gateway) = platform.url.split_once("://").expect("a URL has a scheme");
    // `cargo run --` stands for the program, which is already built.
    let script = format!("exec 2>&1; cargo() {{ shift 2; quorate \"$@\"; }}; {command}");
    // A busy machine may need more time than the documented example.
    let script = script.replace("wait=5'", "wait=50'");
    let mut shell = platform.data.command_of(Path::new("sh"), &["-c", &script.replace(GATEWAY, gateway)]);
    let folder = binary().parent().expect("lies in target/");
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths([folder.to_owned()].into_iter().chain(env::split_paths(&path)));
    let output = shell.env("PATH", path.expect("they were a path")).output();
    let output = tokio::time::timeout(PATIENCE, output).await;
    let output =
        output.unwrap_or_else(|_| panic!("has not ended, so it belongs into an `sh` block: {command}"));
    let output = output.expect("there is a shell");
    let text = String::from_utf8(output.stdout).expect("is UTF-8").replace(gateway, GATEWAY);
    // `curl` does not end its output with a line feed.
    if text.is_empty() || text.ends_with('\n') { text } else { text + "\n" }
}

/// With UPDATE=1, writes the current output into the pages.
#[tokio::test]
#[ignore = "needs curl: tests/all slow"]
async fn commands_print_the_documented_output() {
    let platform = Platform::up(&format!("{BYZANTINE}{STEADY}")).await;
    // The documented compiler commands create these files.
    let of_functions = ["price.wasm", "greet.wasm", "words.wasm", "hello.wasm"].map(|name| (FUNCTIONS, name));
    for (folder, module) in of_functions.into_iter().chain([(ACCOUNT, "account.wasm")]) {
        fs::copy(root().join(folder).join(module), platform.data.path().join(module)).expect("is there");
    }
    let mut pages = pages();
    pages.retain(|(path, _)| path != RUNBOOK);
    // After the first token was created, the platform requires one for every request.
    pages.sort_by_key(|(_, page)| page.contains("$ quorate tokens make"));
    let mut wrong = Vec::new();
    for (path, page) in pages {
        let (mut now, mut copied) = (String::new(), 0);
        for Example { command, output } in examples(&page) {
            let shown = shown(&platform, &command).await;
            if !is_like(&shown, &page[output.clone()]) {
                now.push_str(&page[copied..output.start]);
                now.push_str(&shown);
                copied = output.end;
                wrong.push(format!("{path}: $ {command}{shown}"));
            }
        }
        if copied > 0 && env::var_os("UPDATE").is_some() {
            fs::write(root().join(&path), now + &page[copied..]).expect("the repository is writable");
        }
    }
    platform.stop().await;
    none(wrong);
}

/// No test runs the commands in `sh` blocks, but a shell can at least parse them.
#[test]
fn commands_that_are_not_run_have_a_valid_syntax() {
    let (mut wrong, mut blocks) = (Vec::new(), 0);
    for (path, page) in pages() {
        for block in page.split("```").filter_map(|block| block.strip_prefix("sh\n")) {
            let parsed = Command::new("bash").args(["-n", "-c", block]).output().expect("there is bash");
            if !parsed.status.success() {
                wrong.push(format!("{path}: {}{block}", String::from_utf8_lossy(&parsed.stderr)));
            }
            blocks += 1;
        }
    }
    assert!(blocks > 0, "no block was found");
    none(wrong);
}

/// The anchors that GitHub creates for the headings of a page.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let kept = |character: char| match character {
            ' ' => Some('-'),
            '-' | '_' => Some(character),
            _ => character.is_alphanumeric().then(|| character.to_ascii_lowercase()),
        };
        heading.trim_start_matches('#').trim().chars().filter_map(kept).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let mut broken = Vec::new();
    for (path, page) in pages() {
        let folder = root().join(&path).parent().expect("lies in a folder").to_owned();
        let links = page.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link);
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { root().join(&path) } else { folder.join(file) };
            let has_anchor = |text: String| anchors(&text).contains(anchor);
            let is_there =
                target.exists() && (anchor.is_empty() || fs::read_to_string(&target).is_ok_and(has_anchor));
            if !is_there {
                broken.push(format!("{path}: {link}"));
            }
        }
    }
    none(broken);
}

#[test]
fn mentioned_files_exist() {
    let folders: BTreeSet<String> =
        files().iter().filter_map(|(path, _)| Some(path.split_once('/')?.0.to_owned())).collect();
    let mut missing = Vec::new();
    for (path, page) in pages() {
        // Paths in backquotes, relative to the root: `tests/check`, `daemons/deploy/`.
        for code in page.split('`').skip(1).step_by(2) {
            let name = code.split_whitespace().next().unwrap_or_default();
            let is_from_root = name.split_once('/').is_some_and(|(folder, _)| folders.contains(folder));
            let is_exact = !name.contains(['*', '{', '…']) && !name.chars().any(char::is_uppercase);
            if is_from_root && is_exact && !root().join(name).exists() {
                missing.push(format!("{path}: {name}"));
            }
        }
    }
    none(missing);
}

#[test]
fn the_functions_in_the_documentation_match_the_example_files() {
    let pages = ["docs/functions/modules.md", "docs/programs.md"];
    let page = pages.map(|page| fs::read_to_string(root().join(page)).expect("is there")).concat();
    let sources = ["price.rs", "greet.rs", "words.rs", "hello.rs"];
    let sources = sources.map(|name| root().join(FUNCTIONS).join(name));
    let sources = sources.map(|path| fs::read_to_string(path).expect("is there")).concat();
    let blocks: Vec<_> = page.split("```rust\n").skip(1).filter_map(|rest| rest.split_once("```")).collect();
    assert_eq!(blocks.len(), 4);
    let ledger = fs::read_to_string(root().join(ACCOUNT).join("src/lib.rs")).expect("is there");
    let (_, ledger) = ledger.split_once("\n\n").expect("a comment and the code");
    let page_of_state = fs::read_to_string(root().join("docs/state.md")).expect("is there");
    assert!(page_of_state.contains(ledger), "docs/state.md has the code of {ACCOUNT}");
    let migrated = fs::read_to_string(root().join(ACCOUNT).join("examples/migrated.rs")).expect("is there");
    let migration = &migrated[migrated.find("/// The key of the form").expect("is there")..];
    assert!(page_of_state.contains(migration), "docs/state.md has the migration of {ACCOUNT}");
    // Code blocks in lists are indented.
    let plain = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    none(
        blocks
            .iter()
            .map(|(block, _)| plain(block))
            .filter(|block| !plain(&sources).contains(block))
            .collect(),
    );
}

#[tokio::test]
async fn every_command_and_every_route_is_documented() {
    let page = |name: &str| fs::read_to_string(root().join("docs").join(name)).expect("is there");
    let help = Data::empty().answer(&["--help"]).await;
    let (_, commands) = help.split_once("Usage:").expect("lists them");
    let names = commands.lines().take_while(|line| *line != "Options:").filter_map(|line| {
        let name = line.strip_prefix("  ")?.split(' ').next()?;
        (!name.is_empty()).then(|| format!("`{name}"))
    });
    let api = fs::read_to_string(root().join("daemons/gateway/openapi.json")).expect("is there");
    let api: serde_json::Value = serde_json::from_str(&api).expect("is JSON");
    let routes = api["paths"].as_object().expect("has paths").iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().expect("has methods").keys();
        methods.map(move |method| format!("`{} {path}`", method.to_uppercase()))
    });
    let explained = [(names.collect::<Vec<_>>(), page("commands.md")), (routes.collect(), page("http.md"))];
    assert!(explained.iter().all(|(all, _)| all.len() > 10), "{explained:?}");
    let missing = |(all, page): (Vec<String>, String)| all.into_iter().filter(move |one| !page.contains(one));
    none(explained.into_iter().flat_map(missing).collect());
}
