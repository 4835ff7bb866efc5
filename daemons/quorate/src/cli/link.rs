//! `quorate link`: the step of a Python project's build that turns a component into a module.

use super::failure::Failure;
use clap::Args;
use std::{fs, path::PathBuf};

const AFTER_HELP: &str = "\
Examples:
  quorate link python.wasm glue.wasm app.wasm --image memory.bin

The build of a Python project runs this command. It takes only components that componentize-py has
written.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Link {
    /// The component.
    component: PathBuf,
    /// The module that implements the component's imports with those of the platform.
    glue: PathBuf,
    /// The module to write.
    module: PathBuf,
    /// The bytes with which the memory begins, instead of the component's data.
    #[arg(long, value_name = "FILE")]
    image: Option<PathBuf>,
}

impl Link {
    pub(super) fn run(self) -> Result<(), Failure> {
        let read = |path: PathBuf| fs::read(&path).map_err(|source| Failure::Read { path, source });
        let image = self.image.map(read).transpose()?;
        let module = quorate_link::link(&read(self.component)?, &read(self.glue)?, image.as_deref())?;
        fs::write(&self.module, module).map_err(|source| Failure::Write { path: self.module, source })
    }
}
