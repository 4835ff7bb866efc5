//! Makes a module of each function, whose `main` is public.

use std::{env, fs, path::Path};

fn main() {
    let mut modules = String::new();
    for name in ["markdown", "redact", "thumbnail"] {
        let path = format!("../../../examples/functions/crates/src/bin/{name}.rs");
        println!("cargo::rerun-if-changed={path}");
        let source = fs::read_to_string(path).expect("it is checked in").replace("fn main(", "pub fn main(");
        modules += &format!("mod {name} {{\n{source}}}\n");
    }
    let folder = env::var_os("OUT_DIR").expect("cargo sets it");
    fs::write(Path::new(&folder).join("functions.rs"), modules).expect("the folder is ours");
}
