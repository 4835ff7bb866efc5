//! Tells the program its commit and its cargo features, for `--version`, the status and the metrics.

use std::{env, fs, path::Path, process::Command};

fn main() {
    // `include_dir!` does not notice a new file.
    println!("cargo::rerun-if-changed=templates");
    // A build without Git, such as that of the image, gets its commit from this variable.
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let given = env::var("SOURCE_COMMIT").ok().map(|commit| commit.trim().to_owned());
    if let Some(commit) = given.filter(|commit| !commit.is_empty()).or_else(of_package).or_else(of_checkout) {
        println!("cargo::rustc-env=BUILT_FROM_COMMIT={commit:.12}");
    }
    println!("cargo::rustc-env=BUILT_WITH_FEATURES={}", env::var("CARGO_CFG_FEATURE").unwrap_or_default());
}

/// The commit that `cargo package` has recorded.
fn of_package() -> Option<String> {
    let text = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(text.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_owned())
}

/// The commit that is checked out, unless these files only lie inside an unrelated repository.
fn of_checkout() -> Option<String> {
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", &branch] {
        // Cargo would take a missing file for a changed one in every build.
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
