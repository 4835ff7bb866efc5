//! Prints results on standard output, and checks the files that are to take them.

use super::{failure::Failure, input::read_at_most};
use quorate_config::excerpt::tame;
use std::{
    fs::File,
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
};

/// Prints a result.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let text = tame(text);
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())
        .and_then(|()| if text.ends_with('\n') { Ok(()) } else { out.write_all(b"\n") })
        .and_then(|()| out.flush())
        .map_err(Failure::Output)
}

/// Prints a result as JSON.
pub(crate) fn print_json(value: &impl serde::Serialize) -> Result<(), Failure> {
    print(&serde_json::to_string_pretty(value).expect("results are plain data"))
}

/// Prints the output of a function. A pipe receives exactly these bytes.
pub(super) fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return print(&String::from_utf8_lossy(bytes));
    }
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(Failure::Output)
}

/// Refuses a file for a result before the command has an effect. Neither one of the command's `inputs` nor a key is ever
/// overwritten, because nothing could bring them back.
pub(super) fn check_writable<'a>(
    path: Option<&Path>,
    inputs: impl IntoIterator<Item = &'a PathBuf>,
) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    let place = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
    let is_key =
        || read_at_most(path, 100).is_ok_and(|head| String::from_utf8_lossy(&head).contains("PRIVATE KEY"));
    let checked = match path.metadata() {
        // Opening a pipe would be noticed by its reader.
        Ok(about) if !about.is_file() && !about.is_dir() => Ok(()),
        _ if inputs.into_iter().any(|input| place(input) == place(path)) => {
            Err(io::Error::other("the command reads it; name another file"))
        }
        Ok(_) if is_key() => Err(io::Error::other("it has a private key; name another file")),
        Ok(_) => File::options().append(true).open(path).map(drop),
        Err(_) => tempfile::tempfile_in(path.with_file_name(".")).map(drop),
    };
    checked.map_err(|source| Failure::Write { path: path.to_owned(), source })
}
