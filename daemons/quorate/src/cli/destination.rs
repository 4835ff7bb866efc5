//! Where a command puts a file that it has checked: in the place of another file, or into a pipe or a device.

use quorate_process::files::{folder_of, persist};
use rustix::fs::{AtFlags, CWD, linkat};
use std::{
    fs::{File, Permissions},
    io::{self, IsTerminal, Seek},
    os::{
        fd::{AsFd, AsRawFd},
        unix::fs::{MetadataExt, PermissionsExt},
    },
    path::{Path, PathBuf},
};
use tempfile::{Builder, NamedTempFile};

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

    pub(super) fn fill(self, draft: &Draft) -> io::Result<()> {
        let mut stream = match self {
            Self::File(path) => return persist(draft.named_in(folder_of(&path))?, &path, true),
            Self::Stream(path) => File::options().write(true).open(path)?,
            Self::Output(output) => output,
        };
        io::copy(&mut draft.open()?, &mut stream).map(drop)
    }
}

/// A file without a name, so that nothing is left of it however the command ends.
pub(super) struct Draft(File);

impl Draft {
    pub(super) fn new(folder: &Path) -> io::Result<Self> {
        let file = tempfile::tempfile_in(folder)?;
        // A file system without permissions refuses this.
        let _ = file.set_permissions(Permissions::from_mode(0o600));
        Ok(Self(file))
    }

    /// A handle at its beginning. All handles share one position, so use one at a time.
    pub(super) fn open(&self) -> io::Result<File> {
        let mut file = self.0.try_clone()?;
        file.rewind().map(|()| file)
    }

    pub(super) fn bytes(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    /// Gives it a temporary name. Only Linux can, and not on each file system; elsewhere, a copy gets the name.
    fn named_in(&self, folder: &Path) -> io::Result<NamedTempFile> {
        self.0.sync_all()?; // the slow part, which should be over before there is a name
        let unnamed = format!("/proc/self/fd/{}", self.0.as_raw_fd());
        let link = |name: &Path| {
            linkat(CWD, &unnamed, CWD, name, AtFlags::SYMLINK_FOLLOW)?;
            self.open()
        };
        Builder::new().make_in(folder, link).or_else(|_| {
            let mut copy = NamedTempFile::new_in(folder)?;
            io::copy(&mut self.open()?, copy.as_file_mut()).map(|_| copy)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, io::Write};

    #[test]
    fn a_draft_becomes_a_private_file_even_if_it_cannot_be_linked() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("state");
        // A file that has had a name can't get one again.
        let unlinkable = Draft(NamedTempFile::new_in(&folder).unwrap().into_file());
        for (draft, content) in [(Draft::new(folder.path()).unwrap(), "first"), (unlinkable, "second")] {
            draft.open().unwrap().write_all(content.as_bytes()).unwrap();
            Destination::open(&path).unwrap().fill(&draft).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
            assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
            assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        }
    }
}
