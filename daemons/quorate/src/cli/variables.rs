//! The options with which commands set a function's environment variables.

use super::{env_file, failure::Failure};
use clap::Args;
use quorate_formats::{
    environment::{ENVIRONMENT_BYTES_MAX, VariableChanges},
    text::utf8,
};
use quorate_wasm::Module;
use rustix::{
    io::ioctl_fionread,
    termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr},
};
use std::{
    fs::{File, OpenOptions},
    io::{self, IsTerminal, Read, Write},
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// The largest file of variables. Most of it can only be comments.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Args, Debug)]
#[command(next_help_heading = "Environment variables")]
pub(super) struct Variables {
    /// Sets an environment variable. NAME alone takes the value from the environment of this command.
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Sets the variables in a file, which has a line NAME=VALUE for each.
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Sets a variable to a secret, which the terminal asks for and does not show.
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
}

impl Variables {
    /// Reads all values. Without a terminal on standard input, the secrets are read from there, unless it `is_taken`.
    pub(super) fn read(&self, is_taken: bool) -> Result<VariableChanges, Failure> {
        let mut changes = VariableChanges::default();
        self.env_file.iter().try_for_each(|path| read_file(path, &mut changes))?;
        for given in &self.env {
            let (name, value) = match given.split_once('=') {
                Some((name, value)) => (name, value.to_owned()),
                None => (
                    given.as_str(),
                    std::env::var(given).map_err(|_| Failure::NotInEnvironment { name: given.clone() })?,
                ),
            };
            changes.set(name, Zeroizing::new(value))?;
        }
        // Nobody should type a secret for a name that is then refused.
        self.secret.iter().try_for_each(|name| changes.set(name, Zeroizing::default()))?;
        let secrets = match &*self.secret {
            [] => Vec::new(),
            names if is_taken || io::stdin().is_terminal() => {
                names.iter().map(|name| ask(name)).collect::<Result<_, _>>()?
            }
            names => from_standard_input(names.len())?,
        };
        for (name, value) in self.secret.iter().zip(secrets) {
            if value.is_empty() {
                return Err(Failure::EmptySecret { name: name.clone() });
            }
            changes.set(name, value)?;
        }
        Ok(changes)
    }
}

/// Warns if a module can't see its variables.
pub(super) fn warn_unless_read(module: &Module, changes: &VariableChanges) {
    if changes.iter().any(|(_, value)| value.is_some()) && !module.reads_variables() {
        eprintln!(
            "warning: the module does not read environment variables; compile it for WASI preview 1, such as wasm32-wasip1"
        );
    }
}

/// Adds the variables in a file.
pub(super) fn read_file(path: &Path, changes: &mut VariableChanges) -> Result<(), Failure> {
    let file = bytes_of(path).map_err(|source| Failure::Read { path: path.to_owned(), source })?;
    env_file::parse(&file, changes).map_err(|source| Failure::EnvFile { path: path.to_owned(), source })
}

fn bytes_of(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::new());
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("it has over {FILE_BYTES_MAX} bytes"),
        ));
    }
    Ok(bytes)
}

/// The whole standard input for one secret, or a line for each of several.
fn from_standard_input(count: usize) -> Result<Vec<Zeroizing<String>>, Failure> {
    let mut bytes = Zeroizing::new(Vec::new());
    // The platform refuses longer ones.
    let most = 2 * ENVIRONMENT_BYTES_MAX as u64;
    io::stdin().lock().take(most).read_to_end(&mut bytes).map_err(Failure::SecretInput)?;
    let text = String::from_utf8(utf8(&bytes).into_owned()).map(Zeroizing::new);
    let text = text
        .map_err(|_| Failure::SecretInput(io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8")))?;
    let whole = text.strip_suffix('\n').unwrap_or(&text);
    let whole = whole.strip_suffix('\r').unwrap_or(whole);
    if count == 1 {
        return Ok(vec![Zeroizing::new(whole.to_owned())]);
    }
    let lines: Vec<_> = whole.lines().map(|line| Zeroizing::new(line.to_owned())).collect();
    if lines.len() != count {
        return Err(Failure::SecretLines { lines: lines.len(), secrets: count });
    }
    Ok(lines)
}

/// Asks for a secret on the terminal of this process, even if its standard input is another one.
fn ask(name: &str) -> Result<Zeroizing<String>, Failure> {
    let tty = OpenOptions::new().read(true).write(true).open("/dev/tty");
    let mut terminal = tty.and_then(Silent::new).map_err(|_| Failure::NoTerminalForSecret)?;
    terminal.write(&format!("{name} (not shown): ")).map_err(Failure::SecretInput)?;
    let secret = terminal.line();
    terminal.write("\n").map_err(Failure::SecretInput)?;
    secret
}

/// A terminal that does not show what is typed. Dropping it restores the former settings.
struct Silent {
    tty: File,
    before: Termios,
}

impl Silent {
    fn new(tty: File) -> io::Result<Self> {
        let before = tcgetattr(&tty)?;
        let mut silent = before.clone();
        // Ctrl-C arrives as a character, because a signal would leave the terminal in this state.
        silent.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG);
        silent.special_codes[SpecialCodeIndex::VMIN] = 1;
        silent.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(&tty, OptionalActions::Flush, &silent)?;
        Ok(Self { tty, before })
    }

    fn write(&mut self, text: &str) -> io::Result<()> {
        self.tty.write_all(text.as_bytes())
    }

    fn line(&mut self) -> Result<Zeroizing<String>, Failure> {
        let mut line = Zeroizing::new(Vec::new());
        loop {
            let mut byte = [0];
            match self.tty.read(&mut byte).map_err(Failure::SecretInput)? {
                0 => break,
                _ => match byte[0] {
                    b'\n' | b'\r' | 0x04 => break,
                    0x03 => return Err(Failure::Interrupted),
                    0x15 => line.clear(),
                    // The last character, which may have several bytes.
                    0x08 | 0x7f => while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
                    byte => line.push(byte),
                },
            }
        }
        // A key with several lines was pasted, and only the first one would be used.
        if ioctl_fionread(&self.tty).is_ok_and(|waiting| waiting > 0) {
            return Err(Failure::SecretOfLines);
        }
        let text = String::from_utf8(line.to_vec()).map(Zeroizing::new);
        text.map_err(|_| Failure::SecretInput(io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8")))
    }
}

impl Drop for Silent {
    fn drop(&mut self) {
        // An error means that the terminal is gone.
        let _ = tcsetattr(&self.tty, OptionalActions::Flush, &self.before);
    }
}
