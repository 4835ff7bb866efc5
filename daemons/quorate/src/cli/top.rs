//! `quorate top`: a live view of a platform on a terminal.

mod screen;
mod terminal;

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::print,
    platform::Platform,
};
use clap::Args;
use quorate_config::parse_time;
use quorate_gateway::client::{Client, ClientError};
use screen::{PlatformState, Screen};
use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};
use terminal::{Terminal, keys};
use tokio::signal::unix::{SignalKind, signal};

/// Keys, as the bytes that a terminal sends.
const CTRL_C: &[u8] = b"\x03";
const ESCAPE: &[u8] = b"\x1b";

const AFTER_HELP: &str = "\
Functions: worker sets ready/ordered, waiting and running operations, load (mean number of busy
slots) with its forecast and history, scaling policy and the reason of its last decision. With 90
columns or more also the start delay: the time from ordering a worker to its first operation.
Worker sets: a letter for each replica. P is the primary, o a backup, . is starting, x is down.
Queues: those that are not empty.
Faults: the latest ones.

Keys: q, Esc or Ctrl-C quits; any other key refreshes at once.

Examples:
  quorate top
  quorate top --every 250ms
  quorate top --json --count 1      one snapshot for a program";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Top {
    /// Time between refreshes, from 100ms to 1h.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = every)]
    every: Duration,
    /// Quits after N refreshes.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    #[command(flatten)]
    at: PlatformOptions,
}

/// Parses the time between refreshes.
fn every(text: &str) -> Result<Duration, String> {
    let time = parse_time(text).ok_or("expected a time such as 250ms, 1s or 1m")?;
    let bounds = Duration::from_millis(100)..=Duration::from_secs(3600);
    if bounds.contains(&time) { Ok(time) } else { Err("must be between 100ms and 1h".into()) }
}

impl PlatformState {
    async fn at(client: &mut Client) -> Result<Self, ClientError> {
        Ok(Self {
            processes: client.status().await?,
            scaling: client.scaling().await?,
            queues: client.queues().await?,
            faults: client.faults().await?,
        })
    }
}

impl Top {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        if !global.json && !std::io::stdout().is_terminal() {
            return Err(Failure::NoTerminal);
        }
        let mut platform = Platform::find(&self.at).await?;
        let client = platform.client();
        if global.json {
            return self.print(client).await;
        }
        let terminal = Terminal::take().map_err(Failure::Output)?;
        self.draw(&terminal, client).await
    }

    /// Prints a line of JSON for each refresh.
    async fn print(&self, client: &mut Client) -> Result<(), Failure> {
        let mut looks = 0;
        loop {
            let look = PlatformState::at(client).await?;
            print(&serde_json::to_string(&look).expect("plain data"))?;
            looks += 1;
            if self.count.is_some_and(|count| looks >= count) {
                return Ok(());
            }
            tokio::select! {
                () = tokio::time::sleep(self.every) => {}
                _ = tokio::signal::ctrl_c() => return Ok(()),
            }
        }
    }

    async fn draw(&self, terminal: &Terminal, client: &mut Client) -> Result<(), Failure> {
        let mut keys = keys();
        let mut resized = signal(SignalKind::window_change()).map_err(Failure::Runtime)?;
        let mut screen = Screen::new(client.url().to_owned());
        let mut looks = 0;
        loop {
            // When the platform does not answer, the last state stays on the screen.
            match PlatformState::at(client).await {
                Ok(look) => screen.see(look, Instant::now()),
                Err(error) => screen.miss(error.to_string()),
            }
            let draw = |screen: &Screen| terminal.show(screen.draw(terminal.size().0, Instant::now()));
            draw(&screen).map_err(Failure::Output)?;
            looks += 1;
            if self.count.is_some_and(|count| looks >= count) {
                return Ok(());
            }
            let next = tokio::time::sleep(self.every);
            tokio::pin!(next);
            loop {
                tokio::select! {
                    () = &mut next => break,
                    _ = resized.recv() => draw(&screen).map_err(Failure::Output)?,
                    typed = keys.recv() => match typed.as_deref() {
                        // The channel closes when the terminal is gone.
                        None | Some(CTRL_C | ESCAPE | b"q") => return Ok(()),
                        Some(_) => break,
                    },
                }
            }
        }
    }
}
