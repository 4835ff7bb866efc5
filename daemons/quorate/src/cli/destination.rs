//! Where a command puts a file that it has checked: in the place of another file, or into a pipe or a device.

use quorate_process::files::{folder_of, persist};
use std::{
    fs::File,
    io::{self, IsTerminal},
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

pub(super) enum Destination {
    /// A file that is replaced, with links followed.
    File(PathBuf),
    /// A named pipe or a device. It is opened only to be filled, because opening a pipe waits for its reader.
    Stream(PathBuf),
    Output(File),
}

impl Destination {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let identity = |about: &std::fs::Metadata| (about.dev(), about.ino());
        Ok(match path.metadata() {
            _ if path == Path::new("-") => Self::Output(output),
            Ok(about) if identity(&about) == identity(&output.metadata()?) => Self::Output(output),
            Ok(about) if about.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
            Ok(about) if about.is_file() => Self::File(path.canonicalize()?),
            Ok(_) => Self::Stream(path.into()),
            Err(_) => Self::File(path.into()),
        })
    }

    pub(super) fn is_output(&self) -> bool {
        matches!(self, Self::Output(_))
    }

    pub(super) fn is_terminal(&self) -> bool {
        matches!(self, Self::Output(output) if output.is_terminal())
    }

    /// The folder for the draft.
    pub(super) fn folder(&self) -> PathBuf {
        if let Self::File(path) = self { folder_of(path).into() } else { std::env::temp_dir() }
    }

    pub(super) fn fill(self, draft: NamedTempFile) -> io::Result<()> {
        // A reader may take long, so the draft loses its name first.
        let unnamed = |draft: NamedTempFile| draft.reopen();
        let (mut content, mut stream) = match self {
            Self::File(path) => return persist(draft, &path, true),
            Self::Stream(path) => (unnamed(draft)?, File::options().write(true).open(path)?),
            Self::Output(output) => (unnamed(draft)?, output),
        };
        io::copy(&mut content, &mut stream).map(drop)
    }
}
