//! Reads a saved state or lines of entries, and stages them at the replicas.

use super::Keepers;
use crate::state::Saved;
use bytes::{Buf, Bytes};
use quorate_formats::{
    backup,
    state::{Alarm, Line, Order, Origin, Reply, Staged, Status as StateStatus, Switch, read_lines},
};
use quorate_transport::proto::RestorePart;
use quorate_wasm::{ALARM_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use std::io::{self, BufReader, Read};
use tokio::{runtime::Handle, sync::mpsc, task::spawn_blocking};
use tonic::{Status, Streaming};

/// A part is sent when it has this many bytes.
const PART_BYTES: usize = 1 << 20;
/// What an entry or an answer adds to a part besides its content.
const FRAME_BYTES: usize = 128;

impl Keepers {
    /// The reply has the time of the saved state's last change.
    pub(super) async fn restore(&self, mut file: Streaming<RestorePart>) -> Result<Reply, Status> {
        let first = file.message().await?.ok_or_else(|| Status::cancelled("the file was cut off"))?;
        let _spare = self.spare_side.lock().await;
        let order =
            async |order| self.order(&order, false).await.map_err(|(_, detail)| Status::unavailable(detail));
        // Another recovery may have ended meanwhile, and calls have followed it.
        if first.first && !matches!(order(Order::Status).await?, Reply::Done(status) if status.is_waiting) {
            return Err(Status::invalid_argument(
                "another recovery has come first, or the function has not stopped; this state would undo its latest calls",
            ));
        }
        self.tidy().await;
        let (upload, is_forced, (to, mut parts)) = (first.upload, first.forced, mpsc::channel(1));
        let file = Upload { part: first, file, runtime: Handle::current() };
        let reading = spawn_blocking(move || {
            read(
                file,
                Parts { part: Staged { upload, ..Staged::default() }, alarms: Vec::new(), bytes: 0, to },
            )
        });
        while let Some(part) = parts.recv().await {
            match order(part).await? {
                Reply::Done(_) => {}
                refused => return Ok(refused),
            }
        }
        let origin = reading.await.map_err(|error| Status::internal(error.to_string()))?;
        let origin = origin.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let reply = {
            // Calls that are in flight belong to the former state.
            let _calls = self.calls.write().await;
            order(Order::Switch(Switch { upload, origin, is_forced })).await
        };
        self.restored.notify_one();
        self.bell.changed.notify_one();
        Ok(match reply? {
            Reply::Done(status) => {
                // If too many replicas are lost now, the others must not offer the former state.
                let _ = self.replicas.checkpoint().await;
                Reply::Done(StateStatus {
                    changed_ms: origin.map_or(0, |origin| origin.changed_ms),
                    ..status
                })
            }
            refused => refused,
        })
    }
}

/// Passes on the content of a file, and returns what a saved state says about itself.
fn read(file: Upload, mut parts: Parts) -> io::Result<Option<Origin>> {
    let mut file = BufReader::new(file);
    let origin = if backup::is_saved_state(&mut file)? {
        let saved = Saved::read(file)?;
        saved.entries().try_for_each(|(key, value)| parts.entry(key, value))?;
        saved.alarms().try_for_each(|alarm| parts.alarm(alarm))?;
        for (id, kept) in saved.answers() {
            let bytes = kept.answer.as_ref().map_or(0, Bytes::len);
            parts.part.answers.push((id, kept));
            parts.grown(bytes)?;
        }
        Some(saved.origin())
    } else {
        let mut is_empty = true;
        read_lines(file, |line| {
            is_empty = false;
            match line {
                Line::Entry(key, value) => parts.entry(key.into(), value.into()),
                Line::Alarm(alarm) => parts.alarm(alarm),
            }
        })?;
        if is_empty {
            return Err(io::Error::other(
                "the file has no entries; `functions remove --delete-state` deletes a state",
            ));
        }
        None
    };
    parts.send().map(|()| origin)
}

/// The parts of a file that arrive, for a thread that may block.
struct Upload {
    part: RestorePart,
    file: Streaming<RestorePart>,
    runtime: Handle,
}

impl Read for Upload {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        while self.part.bytes.is_empty() && !self.part.last {
            let next = self.runtime.block_on(self.file.message()).ok().flatten();
            self.part = next.ok_or_else(|| io::Error::other("the file was cut off"))?;
        }
        (&mut self.part.bytes).reader().read(to)
    }
}

/// The next part for the replicas.
struct Parts {
    part: Staged,
    alarms: Vec<Alarm>,
    bytes: usize,
    to: mpsc::Sender<Order>,
}

impl Parts {
    fn entry(&mut self, key: Bytes, value: Bytes) -> io::Result<()> {
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) || value.len() > VALUE_BYTES_MAX {
            let limits =
                format!("a key has 1 to {KEY_BYTES_MAX} bytes, and a value at most {VALUE_BYTES_MAX}");
            return Err(io::Error::other(limits));
        }
        let bytes = key.len() + value.len();
        self.part.entries.push((key, value));
        self.grown(bytes)
    }

    fn alarm(&mut self, alarm: Alarm) -> io::Result<()> {
        let bytes = alarm.name.len();
        if !(1..=ALARM_BYTES_MAX).contains(&bytes) {
            return Err(io::Error::other(format!("the name of an alarm has 1 to {ALARM_BYTES_MAX} bytes")));
        }
        self.alarms.push(alarm);
        self.grown(bytes)
    }

    fn grown(&mut self, bytes: usize) -> io::Result<()> {
        self.bytes += bytes + FRAME_BYTES;
        if self.bytes < PART_BYTES { Ok(()) } else { self.send() }
    }

    fn send(&mut self) -> io::Result<()> {
        let upload = self.part.upload;
        let part = std::mem::replace(&mut self.part, Staged { upload, ..Staged::default() });
        let alarms = Some(std::mem::take(&mut self.alarms)).filter(|alarms| !alarms.is_empty());
        self.bytes = 0;
        let mut orders =
            [Order::Stage(part)].into_iter().chain(alarms.map(|alarms| Order::StageAlarms((upload, alarms))));
        orders
            .try_for_each(|order| self.to.blocking_send(order).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }
}
