//! Arguments and files that several commands read.

use super::{failure::Failure, project_error::FILE};
use clap::builder::{OsStringValueParser, TypedValueParser};
use quorate_config::{parse_time, quantity};
use quorate_formats::text::{bare, utf8};
use quorate_wasm::{MODULE_BYTES_MAX, check_file};
use std::{
    fs::File,
    io::{self, IsTerminal, Read, stdin},
    path::{Path, PathBuf},
    time::Duration,
};

/// Standard input, up to one byte more than the limit, which is enough to refuse it.
pub(super) fn standard_input(bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    stdin().lock().take(bytes_max + 1).read_to_end(&mut bytes).map_err(Failure::Input)?;
    Ok(bytes)
}

/// The same, but nothing from a terminal, where people don't expect the command to wait.
pub(super) fn piped_input(bytes_max: u64) -> Result<Vec<u8>, Failure> {
    if stdin().is_terminal() { Ok(Vec::new()) } else { standard_input(bytes_max) }
}

/// The text of an argument, or standard input for `-`.
pub(super) fn text(argument: &str, bytes_max: usize) -> Result<String, Failure> {
    if argument != "-" {
        return Ok(argument.to_owned());
    }
    let text = String::from_utf8(utf8(&standard_input(bytes_max as u64)?).into_owned());
    let mut text = text.map_err(|error| Failure::Input(io::Error::new(io::ErrorKind::InvalidData, error)))?;
    text.truncate(text.trim_end().len());
    Ok(text)
}

/// The beginning of a file, up to this number of bytes.
pub(super) fn read_at_most(path: &Path, bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(bytes_max).read_to_end(&mut bytes))
        .map_err(|source| Failure::Read { path: path.to_owned(), source })?;
    Ok(bytes)
}

/// Reads a WebAssembly module. A file that is too large is refused before that.
pub(super) fn read_module(path: &Path) -> Result<Vec<u8>, Failure> {
    refuse_source(path)?;
    let bytes = path.metadata().map_or(0, |about| about.len());
    if bytes > MODULE_BYTES_MAX as u64
        && let Err(error) = check_file(&read_at_most(path, 8)?, bytes)
    {
        return Err(Failure::LargeFile { path: path.to_owned(), bytes, error });
    }
    // A pipe tells no size. One byte more than the limit is enough to refuse its module.
    read_at_most(path, MODULE_BYTES_MAX as u64 + 1)
}

/// Says how to build a folder or a source file that was named in place of its module.
fn refuse_source(path: &Path) -> Result<(), Failure> {
    const PROJECT: &str = "`quorate new NAME` makes a project that `quorate deploy` builds by itself";
    let shown = path.display();
    let cargo = |folder: &Path| {
        format!(
            "run `cargo build --release --target wasm32-wasip1` in {}, and name the .wasm file in target/wasm32-wasip1/release/",
            Path::new(".").join(folder).components().as_path().display()
        )
    };
    let (found, command) = match path.extension().and_then(|extension| extension.to_str()) {
        _ if path.join(FILE).exists() => {
            let advice = format!("name the file that `module` in its {} names", FILE);
            return Err(Failure::NotBuilt { path: path.to_owned(), found: "a project", advice });
        }
        _ if path.is_dir() && path.join("Cargo.toml").exists() => {
            ("a folder without function.toml", cargo(path))
        }
        _ if path.is_dir() => {
            ("a folder without function.toml", "name the .wasm file that your compiler writes".into())
        }
        _ if !path.is_file() || read_at_most(path, 4)? == b"\0asm" => return Ok(()),
        _ if path.ends_with("Cargo.toml") => {
            ("the manifest of a crate", cargo(path.parent().unwrap_or(path)))
        }
        Some("rs") => (
            "Rust",
            format!(
                "compile it with `rustc --target wasm32-wasip1 -O {shown}`, and `--crate-type cdylib` unless it has a `main`"
            ),
        ),
        Some("go") => {
            ("Go", format!("compile it with `GOOS=wasip1 GOARCH=wasm go build -o main.wasm {shown}`"))
        }
        Some("c") => (
            "C",
            format!("compile it with `python3 -m ziglang cc -target wasm32-wasi -Os -o main.wasm {shown}`"),
        ),
        Some("ts") => (
            "TypeScript",
            format!("AssemblyScript compiles a part of that language with `npx asc {shown} -o main.wasm`"),
        ),
        Some("js" | "mjs") => {
            ("JavaScript", "it needs an interpreter around it, which `--language javascript` brings".into())
        }
        _ => return Ok(()),
    };
    Err(Failure::NotBuilt { path: path.to_owned(), found, advice: format!("{command}. {PROJECT}") })
}

/// The path of a file. The environment variable that has it may contain quotes or a line end, too.
pub(super) fn file() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(|given| match given.to_str().map(bare) {
        Some(bare) if !PathBuf::from(&given).exists() => bare.into(),
        _ => given.into(),
    })
}

/// A number of bytes, such as 65536, 64Ki or 4Mi.
pub(super) fn size(text: &str) -> Result<u32, String> {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it was just compared")]
    let whole = |bytes: f64| (bytes.fract() == 0.0 && bytes <= f64::from(u32::MAX)).then_some(bytes as u32);
    quantity(text)
        .and_then(whole)
        .ok_or_else(|| "expected a number of bytes such as 65536, 64Ki or 4Mi".to_owned())
}

/// An `Idempotency-Key`.
pub(super) fn idempotency_key(text: &str) -> Result<String, String> {
    let is_key = (1..=255).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_key.then(|| text.to_owned()).ok_or_else(|| "expected 1 to 255 visible ASCII characters".to_owned())
}

/// A time in the syntax of the configuration.
pub(super) fn time(text: &str) -> Result<Duration, String> {
    parse_time(text).ok_or_else(|| "expected a time such as 250ms, 10s or 5m".to_owned())
}
