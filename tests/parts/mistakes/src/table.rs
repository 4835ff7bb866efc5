//! Reads the table of mistakes, and puts them into the functions that they concern.

use std::collections::BTreeMap;

use crate::Result;

/// A deliberate mistake.
pub(crate) struct Mistake<'a> {
    pub(crate) name: &'a str,
    pub(crate) changes: Vec<Change<'a>>,
    /// The tests that notice it.
    pub(crate) tests: Vec<Test<'a>>,
}

/// Lines of a file as they are, and as they are with the mistake, without indentation.
pub(crate) struct Change<'a> {
    pub(crate) file: &'a str,
    right: Vec<&'a str>,
    wrong: Vec<&'a str>,
}

pub(crate) struct Test<'a> {
    pub(crate) name: &'a str,
    /// A part of its output.
    pub(crate) says: &'a str,
}

/// Reads `mistakes.txt`, which describes its format.
pub(crate) fn read(table: &str) -> Result<Vec<Mistake<'_>>> {
    let mut mistakes: Vec<Mistake<'_>> = Vec::new();
    let (_, rows) = table.split_once("\n\n\n").ok_or("mistakes.txt has no rows")?;
    for row in rows.split("\n\n").map(str::trim).filter(|row| !row.is_empty() && !row.starts_with('#')) {
        let mut lines = row.lines();
        let name = lines.next().and_then(|line| line.split_once(": ")).map(|(name, _)| name);
        let name =
            name.ok_or_else(|| format!("mistakes.txt: a name and a sentence are missing in\n{row}"))?;
        let (mut changes, mut tests) = (Vec::<Change<'_>>::new(), Vec::new());
        for line in lines {
            let last = changes.last_mut();
            match (line.split_at_checked(2), last) {
                (Some(("= ", test)), _) => {
                    let (name, says) = test.split_once(": ").unwrap_or((test, ""));
                    tests.push(Test { name, says });
                }
                (Some(("- ", right)), Some(change)) => change.right.push(right),
                (Some(("+ ", wrong)), Some(change)) => change.wrong.push(wrong),
                _ => changes.push(Change { file: line, right: Vec::new(), wrong: Vec::new() }),
            }
        }
        mistakes.push(Mistake { name, changes, tests });
    }
    Ok(mistakes)
}

/// A file in which each function with mistakes has a body for each of them. The sources are formatted, so a
/// function ends at the first line with its own indentation.
pub(crate) fn with_changes<'a>(
    text: &str,
    changes: &[(usize, &Change<'_>)],
    name: impl Fn(usize) -> &'a str,
) -> Result<String> {
    let lines: Vec<_> = text.lines().collect();
    // The bodies by the lines of their functions, and then by their mistakes.
    let mut functions: BTreeMap<(usize, usize), BTreeMap<usize, Vec<String>>> = BTreeMap::new();
    for (number, change) in changes {
        let fault = |what: &str| {
            format!("{}: {what} in {}:\n{}", name(*number), change.file, change.right.join("\n"))
        };
        let is_here =
            |window: &[&str]| window.iter().map(|line| line.trim()).eq(change.right.iter().copied());
        let mut places =
            lines.windows(change.right.len().max(1)).enumerate().filter(|(_, window)| is_here(window));
        let (place, _) = places.next().ok_or_else(|| fault("these lines are not"))?;
        if places.next().is_some() {
            return Err(fault("these lines are more than once").into());
        }
        let (start, end) =
            function_around(&lines, place).ok_or_else(|| fault("no function has these lines"))?;
        let right = || lines[start..end].iter().map(|line| (*line).to_owned()).collect::<Vec<_>>();
        let body = functions.entry((start, end)).or_default().entry(*number).or_insert_with(right);
        // Other changes keep the number of lines.
        body[place - start..place - start + change.right.len()].fill(String::new());
        body[place - start] = change.wrong.join("\n");
    }
    let mut out = Vec::new();
    let mut at = 0;
    for ((start, end), bodies) in functions {
        out.extend(lines[at..start].iter().map(|line| (*line).to_owned()));
        out.push("match crate::mistake() {".to_owned());
        for (number, body) in bodies {
            out.push(format!("{number} => {{\n{}\n}}", body.join("\n")));
        }
        out.push(format!("_ => {{\n{}\n}}\n}}", lines[start..end].join("\n")));
        at = end;
    }
    out.extend(lines[at..].iter().map(|line| (*line).to_owned()));
    Ok(out.join("\n") + "\n")
}

/// The lines of the body of the innermost function around a line.
fn function_around(lines: &[&str], place: usize) -> Option<(usize, usize)> {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let is_function = |line: &str| {
        let line = line.trim_start();
        let words =
            line.strip_prefix("pub(").and_then(|rest| rest.split_once(") ")).map_or(line, |(_, words)| words);
        words.trim_start_matches("pub ").trim_start_matches("async ").starts_with("fn ")
    };
    (0..place).rev().filter(|start| is_function(lines[*start])).find_map(|head| {
        let same = |line: &&str| !line.is_empty() && indentation(line) == indentation(lines[head]);
        let start = head + lines[head..].iter().position(|line| same(line) && line.ends_with('{'))? + 1;
        let end = start + lines[start..].iter().position(same)?;
        (start..end).contains(&place).then_some((start, end))
    })
}
