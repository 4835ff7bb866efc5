//! A terminal in raw mode: draws coloured lines and reads single keys.
//!
//! The crate `console` has no alternate screen, and leaves raw mode after each key.

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use std::io::{self, Read, Write, stdin, stdout};
use tokio::sync::mpsc;

/// Colour or weight of a piece of text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Style {
    #[default]
    Plain,
    Bold,
    Dim,
    Red,
    Green,
    Yellow,
    Cyan,
}

/// A piece of a line.
#[derive(Clone, Debug, Default)]
pub(super) struct Span {
    pub(super) text: String,
    pub(super) style: Style,
}

/// A line, or a cell of a table.
pub(super) type Line = Vec<Span>;

impl Style {
    pub(super) fn on(self, text: impl Into<String>) -> Span {
        Span { text: text.into(), style: self }
    }

    /// The parameter of "select graphic rendition" (ECMA-48, 8.3.117).
    fn code(self) -> u8 {
        match self {
            Self::Plain => 0,
            Self::Bold => 1,
            Self::Dim => 2,
            Self::Red => 31,
            Self::Green => 32,
            Self::Yellow => 33,
            Self::Cyan => 36,
        }
    }
}

/// The first `width` characters of a line.
pub(super) fn cut(line: Line, width: usize) -> Line {
    let mut left = width;
    let cut = |span: Span| {
        let text: String = span.text.chars().take(left).collect();
        left -= text.chars().count();
        Span { text, ..span }
    };
    line.into_iter().map(cut).collect()
}

/// This process's terminal in raw mode. Dropping it restores the former settings.
pub(super) struct Terminal(Termios);

impl Terminal {
    pub(super) fn take() -> io::Result<Self> {
        let before = tcgetattr(stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &raw)?;
        let terminal = Self(before);
        // Switches to the alternate screen and hides the cursor.
        write!(stdout(), "\x1b[?1049h\x1b[?25l")?;
        Ok(terminal)
    }

    /// Columns and rows.
    pub(super) fn size(&self) -> (usize, usize) {
        // A terminal of unknown size reports 0.
        let size = tcgetwinsize(stdout()).ok().filter(|size| size.ws_col > 0 && size.ws_row > 0);
        size.map_or((80, 24), |size| (size.ws_col.into(), size.ws_row.into()))
    }

    /// Replaces the content of the screen by these lines.
    pub(super) fn show(&self, lines: Vec<Line>) -> io::Result<()> {
        let (width, height) = self.size();
        let mut text = String::from("\x1b[H");
        for (nth, line) in lines.into_iter().take(height).enumerate() {
            text += if nth == 0 { "" } else { "\r\n" };
            for span in cut(line, width) {
                // Names come from other machines and may contain escape sequences.
                let clean: String = span.text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
                text += &format!("\x1b[{}m{clean}\x1b[0m", span.style.code());
            }
            text += "\x1b[K";
        }
        text += "\x1b[J";
        let mut out = stdout().lock();
        out.write_all(text.as_bytes())?;
        out.flush()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Errors do not matter: they mean that the terminal is gone.
        let _ = write!(stdout(), "\x1b[?25h\x1b[?1049l");
        let _ = stdout().flush();
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

/// Receives typed keys; a key without a character arrives as its escape sequence. A thread reads them with
/// blocking calls and lives until the process exits.
pub(super) fn keys() -> mpsc::Receiver<Vec<u8>> {
    let (tell, told) = mpsc::channel(16);
    std::thread::spawn(move || {
        let mut typed = [0; 64];
        while let Ok(count @ 1..) = stdin().lock().read(&mut typed) {
            if tell.blocking_send(typed[..count].to_vec()).is_err() {
                return;
            }
        }
    });
    told
}
