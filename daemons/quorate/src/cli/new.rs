//! `quorate new`: makes a project from a template. `templates/README.md` describes their files.

use super::{
    failure::Failure,
    options::GlobalOptions,
    output::{print, print_json},
    project_error::NewError,
    sdk::{
        Named,
        files::{VERSION, real_path},
    },
};
use clap::{Args, ValueEnum};
use include_dir::{Dir, File, include_dir};
use quorate_formats::function::is_free_name;
use std::{
    collections::BTreeMap,
    fs,
    path::{self, Path, PathBuf},
};

static TEMPLATES: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/templates");

const AFTER_HELP: &str = "\
Examples:
  quorate new shop                                       a ledger in Rust
  quorate new shop --template checkout                   a whole application
  quorate new site --template http --language typescript
  quorate new bank --language python
  quorate new hook --template webhook --language go

The project has a test, and its README.md names the tools that it needs. `quorate dev` in its
folder builds and runs it.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct New {
    /// The new folder, whose name becomes that of the function.
    folder: PathBuf,
    /// What the project begins with.
    #[arg(short, long, value_enum, ignore_case = true, default_value_t = Template::Ledger)]
    template: Template,
    /// The language that it is written in.
    #[arg(short, long, value_enum, ignore_case = true, default_value_t = Language::Rust)]
    language: Language,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Template {
    /// Accounts and transfers: stateful functions
    Ledger,
    /// A program that answers browsers
    Http,
    /// A program that checks the signature of what it receives
    Webhook,
    /// A ticket shop of several functions, with messages, a payment API and a live page; in Rust, TypeScript and Python
    Checkout,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Language {
    Rust,
    #[value(alias = "ts")]
    Typescript,
    #[value(alias = "py")]
    Python,
    #[value(alias = "golang")]
    Go,
    #[value(alias = "js")]
    Javascript,
    C,
}

/// Cargo or Go refuse packages with these names, or take them for their own.
const RESERVED: &[&str] = &[
    "alloc",
    "build",
    "cmd",
    "core",
    "deps",
    "examples",
    "go",
    "incremental",
    "main",
    "quorate_function",
    "self",
    "std",
    "test",
];

impl New {
    pub(super) fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let name = function_name(&self.folder)?;
        // An empty repository is a place for a project, too.
        let mut there = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        if there.any(|entry| entry.file_name() != ".git") {
            return Err(NewError::NotEmpty(self.folder).into());
        }
        let files = files(self.language, self.template, &name).ok_or_else(|| NewError::NoSuchLanguage {
            template: name_of(&self.template),
            languages: languages_of(self.template),
        })?;
        for (path, text) in &files {
            let path = self.folder.join(path);
            let written =
                path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, text));
            written.map_err(|source| Failure::Write { path, source })?;
        }
        Named::by(&self.folder)?.map_or(Ok(()), |named| named.supply())?;
        if global.json {
            return print_json(
                &serde_json::json!({ "name": name, "files": files.keys().collect::<Vec<_>>() }),
            );
        }
        let folder = self.folder.display();
        print(&format!("made the project {folder}; run `quorate dev` in it, and see its README.md"))
    }
}

fn function_name(folder: &Path) -> Result<String, NewError> {
    let whole = path::absolute(folder).unwrap_or_default();
    let given = whole.file_name().unwrap_or_default().to_string_lossy();
    let name = given.replace('-', "_").to_lowercase();
    let is_plain = name.is_ascii() && name.starts_with(char::is_alphabetic) && !RESERVED.contains(&&*name);
    if is_plain && is_free_name(&name) { Ok(name) } else { Err(NewError::Name(given.into_owned())) }
}

fn name_of(choice: &impl ValueEnum) -> String {
    choice.to_possible_value().expect("none is hidden").get_name().to_owned()
}

fn languages_of(template: Template) -> Vec<String> {
    let has_it = |language: &String| TEMPLATES.contains(Path::new(language).join(name_of(&template)));
    Language::value_variants().iter().map(name_of).filter(has_it).collect()
}

/// The texts of a new project, by their paths in it; `None` if the language lacks the template.
fn files(language: Language, template: Template, name: &str) -> Option<BTreeMap<PathBuf, String>> {
    let (language, template) = (name_of(&language), name_of(&template));
    let text_of = |file: &File<'_>| {
        let text = file.contents_utf8().expect("templates are texts");
        text.replace("{{name}}", name).replace("{{version}}", VERSION)
    };
    let mut files = BTreeMap::new();
    for layer in ["common", &template] {
        let root = Path::new(&language).join(layer);
        let mut folders = vec![TEMPLATES.get_dir(&root)?];
        while let Some(folder) = folders.pop() {
            folders.extend(folder.dirs());
            for file in folder.files() {
                files
                    .insert(real_path(file.path().strip_prefix(&root).expect("it is inside")), text_of(file));
            }
        }
    }
    let readme = [
        format!("shared/{template}.md"),
        format!("{language}/{template}/README.md"),
        format!("{language}/common/README.md"),
    ];
    let readme = readme.map(|part| text_of(TEMPLATES.get_file(part).expect("each template has these parts")));
    files.insert("README.md".into(), readme.join("\n"));
    Some(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{project::Project, project_error::FILE};

    #[test]
    fn each_template_is_a_project_in_each_language() {
        for &language in Language::value_variants() {
            for &template in Template::value_variants() {
                let Some(files) = files(language, template, "shop") else {
                    assert!(matches!(template, Template::Checkout), "{language:?}");
                    continue;
                };
                let projects = files.iter().filter(|(path, _)| path.ends_with(FILE));
                for (path, text) in projects.clone() {
                    assert!(text.contains("undo_5xx = true"), "{language:?}: {path:?}");
                }
                let names: Result<Vec<_>, _> = projects
                    .map(|(_, text)| Project::parse(text.as_bytes()).map(|project| project.name))
                    .collect();
                assert!(
                    names.as_ref().is_ok_and(|names| names.contains(&"shop".into())),
                    "{template:?}: {names:?}"
                );
                assert!(files[Path::new(".gitignore")].contains(".quorate"));
                let readme = &files[Path::new("README.md")];
                let headings = Vec::from_iter(readme.lines().filter(|line| line.starts_with('#')));
                assert_eq!(headings, ["# shop", "## The code", "## Tools"], "{language:?} {template:?}");
            }
        }
    }

    #[test]
    fn the_checkout_exists_in_the_languages_that_the_help_names() {
        assert_eq!(languages_of(Template::Checkout), ["rust", "typescript", "python"]);
    }

    #[test]
    fn the_folder_names_the_function() {
        assert_eq!(function_name(Path::new("work/My-Shop/")).ok().as_deref(), Some("my_shop"));
        for wrong in ["1shop", "my shop", "größe", "min", "test", "/", "a.b", "a\"b"] {
            assert!(function_name(Path::new(wrong)).is_err(), "{wrong}");
        }
    }
}
