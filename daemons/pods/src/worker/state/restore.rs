//! Reads a saved state or lines of entries, and stages them at the replicas.

use super::{Keepers, UPGRADING, progress::Progress};
use crate::state::snapshot::{self, Found};
use bytes::{Buf, Bytes};
use quorate_formats::{
    encoding::Encoded,
    state::{
        Adoption, Lineage, MessageCounts, Order, RULES_OF_LINEAGE, RULES_OF_OUTCOMES, Reply, RestoreReport,
        Status as StateStatus,
    },
};
use quorate_transport::proto::RestorePart;
use std::{
    collections::HashSet,
    io::{self, Read},
};
use tokio::{runtime::Handle, sync::mpsc, task::spawn_blocking};
use tonic::{Status, Streaming};

impl Keepers {
    /// The reply has the time of the saved state's last change, or comes with the reason of a refusal.
    pub(super) async fn restore(
        &self,
        first: RestorePart,
        file: Streaming<RestorePart>,
    ) -> Result<((Reply, String), RestoreReport), Status> {
        if self.rules < RULES_OF_LINEAGE {
            return Err(Status::unavailable(UPGRADING));
        }
        let _spare = self.spare_side.lock().await;
        let order = async |order| {
            self.explained(&order, false).await.map_err(|(_, detail)| Status::unavailable(detail))
        };
        let StateStatus { release: runs, is_waiting, .. } = match order(Order::Status).await?.0 {
            Reply::Done(status) => status,
            _ => StateStatus::default(),
        };
        // Another recovery may have ended meanwhile, and calls have followed it.
        if first.first && !is_waiting {
            return Err(Status::invalid_argument(
                "another recovery has come first, or the function has not stopped; this state would undo its latest calls",
            ));
        }
        self.tidy().await;
        let RestorePart { upload, forced: is_forced, keeps_time, known, function, .. } = first.clone();
        let (file, (to, mut parts)) =
            (Upload { part: first, file, runtime: Handle::current() }, mpsc::channel(1));
        let mut pass = move |order| to.blocking_send(order).map_err(|_| io::ErrorKind::BrokenPipe.into());
        let reading = spawn_blocking(move || snapshot::read(file, Some(&mut pass)));
        let (mut saved_ids, mut saved_messages) = (HashSet::new(), MessageCounts::default());
        while let Some(mut part) = parts.recv().await {
            for (id, shelf) in snapshot::messages(&part) {
                saved_ids.insert(id);
                saved_messages.add(shelf);
            }
            snapshot::number(&mut part, upload);
            match order(part).await? {
                (Reply::Done(_), _) => {}
                (Reply::Invalid, _) => return Err(Status::unavailable(UPGRADING)),
                refused => return Ok((refused, RestoreReport::default())),
            }
        }
        let found = reading.await.map_err(|error| Status::internal(error.to_string()))?;
        let Found { heritage, is_whole } =
            found.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let known = Lineage::from_bytes(known);
        if let Some(saved) =
            heritage.as_ref().and_then(|heritage| heritage.lineage.as_ref()).filter(|_| !function.is_empty())
            && let Some(why) = saved.differs_from(&function, known.as_ref().map(|known| known.id))
        {
            return Err(Status::invalid_argument(format!(
                "{why}; `use_file=true` (`--use-file`) takes it anyway"
            )));
        }
        let changed_ms = heritage.as_ref().map_or(0, |heritage| heritage.origin.changed_ms);
        let live = if let Reply::Lineage(live) = order(Order::Lineage).await?.0 { live } else { None };
        let name = live.as_ref().or(known.as_ref()).map(|lineage| &lineage.name);
        let is_own = heritage.as_ref().is_some_and(|heritage| name.is_none_or(|name| heritage.is_of(name)));
        let mut report = RestoreReport {
            is_unchecked: !is_whole,
            has_doubt: !is_own && self.rules >= RULES_OF_OUTCOMES,
            dropped: MessageCounts::default(),
            unmoved: if is_own { MessageCounts::default() } else { saved_messages },
        };
        // Only the function's own snapshot replaces its outbox.
        let mut uncompared = is_own.then_some(saved_ids);
        let adopt = Order::Adopt(Box::new(Adoption { upload, heritage, is_forced, known, keeps_time }));
        let mut progress =
            Progress::new(&self.bell, "the migration of a restore", runs.map_or(0, |runs| runs.version));
        let reply = loop {
            // Calls that are in flight belong to the former state.
            let _calls = self.calls.write().await;
            if let Some(saved_ids) = uncompared.take() {
                report.dropped = self.messages_except(&saved_ids).await?;
            }
            let reply = order(adopt.clone()).await;
            let Ok((Reply::Migrating(migrating), _)) = reply else {
                let _ = order(Order::Lineage).await;
                break reply;
            };
            progress.note(migrating.steps);
        };
        if let Ok((_, refusal)) = &reply {
            progress.end(refusal);
        }
        self.untidy.notify_one();
        self.running.restart(None);
        self.note_change();
        Ok(match reply? {
            (Reply::Done(status), reason) => {
                // If too many replicas are lost now, the others must not offer the former state.
                self.tidy().await;
                let _ = self.checkpoint().await;
                ((Reply::Done(StateStatus { changed_ms, ..status }), reason), report)
            }
            refused => (refused, RestoreReport::default()),
        })
    }

    /// Counts the messages in the outbox that have none of these ids.
    async fn messages_except(&self, ids: &HashSet<[u8; 16]>) -> Result<MessageCounts, Status> {
        let (mut counts, mut next) = (MessageCounts::default(), Some(Bytes::new()));
        while let Some(from) = next {
            let listed = self.order(&Order::Letters(from), true).await;
            // Earlier rules have no outbox.
            let Reply::Letters((letters, rest)) =
                listed.map_err(|(_, detail)| Status::unavailable(detail))?
            else {
                break;
            };
            for letter in letters.iter().filter(|letter| !ids.contains(&letter.message.id)) {
                counts.add(letter.shelf);
            }
            next = rest;
        }
        Ok(counts)
    }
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
