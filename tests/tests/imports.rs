//! No files of the daemons import one another in a circle.
//!
//! A submodule is a part of its parent, so it may use the parent's items, and the parent may use its. All other imports count.

use crate::house::{files, none};
use std::collections::{BTreeMap, BTreeSet};

/// The folder of a crate, and the names of the modules down to a file.
type Module<'a> = Vec<&'a str>;

/// The names and punctuation of a file, without its comments and its tests.
fn tokens(text: &str) -> Vec<&str> {
    let code = text.split("\nmod tests {").next().unwrap_or_default();
    let is_other = |letter: char| !letter.is_alphanumeric() && letter != '_';
    let parts = code
        .lines()
        .filter_map(|line| line.split("//").next())
        .flat_map(|line| line.split_inclusive(is_other));
    let split =
        parts.flat_map(|part| <[&str; 2]>::from(part.split_at(part.find(is_other).unwrap_or(part.len()))));
    split.filter(|token| !token.trim().is_empty()).collect()
}

/// The paths in a tree such as `a::{b, c::d}` at the start of the tokens.
fn paths<'a>(tokens: &[&'a str]) -> Vec<Vec<&'a str>> {
    let (mut all, mut path, mut open) = (Vec::new(), Vec::new(), Vec::new());
    for (token, next) in tokens.iter().zip(&tokens[1..]) {
        match *token {
            ":" => continue,
            "{" => open.push(path.len()),
            "," => path.truncate(open.last().copied().unwrap_or(0)),
            "}" => _ = open.pop(),
            name => {
                path.push(name);
                all.extend((*next != ":").then(|| path.clone()));
            }
        }
        if open.is_empty() && *next != ":" {
            break;
        }
    }
    all
}

/// The file that has the item at a path, also if a module above it exports it again.
fn resolve<'a>(
    sources: &BTreeMap<Module<'a>, Vec<&'a str>>,
    mut module: Module<'a>,
    path: &[&'a str],
) -> Module<'a> {
    for name in path {
        let child = |name| Some([&module[..], &[name]].concat()).filter(|child| sources.contains_key(child));
        module = match (*name, child(name)) {
            ("crate", _) => module[..1].to_vec(),
            ("super", _) => module[..module.len().max(2) - 1].to_vec(),
            (_, Some(child)) => child,
            (_, None) => {
                let tokens = sources.get(&module).map_or(&[][..], Vec::as_slice);
                let mut used = (1..tokens.len())
                    .filter(|at| tokens[at - 1] == "use")
                    .flat_map(|at| paths(&tokens[at..]));
                return used
                    .find(|used| used.last() == Some(name))
                    .and_then(|used| child(used[0]))
                    .unwrap_or(module);
            }
        };
    }
    module
}

/// The files that import themselves through others.
fn circles(files: &[(String, String)]) -> Vec<String> {
    let mut sources = BTreeMap::new();
    for (path, text) in
        files.iter().filter(|(path, _)| !path.contains("/tests") && !path.contains("/templates/"))
    {
        if let Some((folder, file)) =
            path.strip_prefix("daemons/").and_then(|path| path.strip_suffix(".rs")?.split_once("/src/"))
        {
            sources.insert(
                Vec::from_iter([folder].into_iter().chain(file.split('/').filter(|_| file != "lib"))),
                tokens(text),
            );
        }
    }
    let mut imports = BTreeMap::new();
    for (module, tokens) in &sources {
        let starts = (1..tokens.len())
            .filter(|at| matches!(tokens[at - 1..], [before, "crate" | "super", ":", ..] if before != ":"));
        let used =
            starts.flat_map(|at| paths(&tokens[at..])).map(|path| resolve(&sources, module.clone(), &path));
        imports.insert(
            module,
            BTreeSet::from_iter(used.filter(|used| !module.starts_with(used) && !used.starts_with(module))),
        );
    }
    let is_in_circle = |module: &&Module<'_>| {
        let (mut reached, mut left) = (BTreeSet::new(), vec![*module]);
        while let Some(next) = left.pop() {
            left.extend(imports.get(next).into_iter().flatten().filter(|used| reached.insert(*used)));
        }
        reached.contains(module)
    };
    sources.keys().filter(is_in_circle).map(|module| module.join("::")).collect()
}

#[test]
fn no_files_of_the_daemons_import_one_another_in_a_circle() {
    none(circles(&files()));
}

#[test]
fn a_circle_is_found_through_trees_and_exports() {
    let files = [
        ("lib", "pub use a::{A, B};"),
        ("a", "use crate::{b::{self, c::C}, d::D};"),
        ("b", "use c::C; // crate::a::A"),
        ("b/c", "use super::Parent; fn f() -> crate::B { }"),
        ("d", "use crate::b::Parent;"),
    ];
    assert_eq!(
        circles(&files.map(|(name, text)| (format!("daemons/x/src/{name}.rs"), text.into()))),
        ["x::a", "x::b::c"]
    );
}
