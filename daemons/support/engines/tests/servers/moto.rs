//! moto, which imitates SQS and DynamoDB in memory.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
};

/// A new, empty server.
pub struct Moto {
    child: Child,
    /// `http://127.0.0.1:PORT`, which is the endpoint of every service.
    pub endpoint: String,
}

impl Moto {
    /// Starts a server and returns when it accepts requests.
    ///
    /// # Panics
    /// When it does not start.
    pub fn start() -> Self {
        let mut command = Command::new(super::installed("moto/bin/moto_server"));
        command.args(["-H", "127.0.0.1", "-p", "0"]);
        Self::run(command)
    }

    /// Runs a script that starts a server in its own process.
    ///
    /// # Panics
    /// When it does not start.
    pub fn start_by(script: &Path, arguments: &[&Path]) -> Self {
        let mut command = Command::new(super::installed("moto/bin/python"));
        command.arg(script).args(arguments);
        Self::run(command)
    }

    fn run(mut command: Command) -> Self {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut lines = BufReader::new(child.stderr.take().expect("piped above")).lines();
        // The server prints ` * Running on http://127.0.0.1:43210` when it listens.
        let endpoint = lines.find_map(|line| {
            let line = line.expect("text");
            let at = line.find("http://127.0.0.1:")?;
            Some(line[at..].trim_end_matches(|after: char| !after.is_ascii_digit()).to_owned())
        });
        // It logs each request. The log must be read, because a full pipe would block the server.
        std::thread::spawn(move || lines.for_each(drop));
        Self { endpoint: endpoint.expect("it says where it listens"), child }
    }
}

impl Drop for Moto {
    fn drop(&mut self) {
        let _ = self.child.kill(); // it may have already ended
        let _ = self.child.wait();
    }
}
