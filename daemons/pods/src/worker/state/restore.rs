//! Reads a saved state or lines of entries, and stages them at the replicas.

use super::{Keepers, UPGRADING, disks::Work, progress::Progress};
use crate::state::snapshot::{self, Found};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use quorate_formats::{
    encoding::Encoded,
    state::{
        Adoption, Lineage, MessageCounts, Order, RULES_OF_LINEAGE, RULES_OF_OUTCOMES, Reply, RestoreReport,
        STATE_BYTES_MAX, Status as StateStatus,
    },
};
use quorate_transport::{parts, proto::RestorePart};
use std::{collections::HashSet, io, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    task::spawn_blocking,
    time::timeout,
};
use tonic::{Status, Streaming};

/// How long the fence stands without a word from the client, who is setting the former state aside.
const SILENCE: Duration = Duration::from_secs(20);

/// The reply has the time of the saved state's last change, or comes with the reason of a refusal.
type Restored = ((Reply, String), RestoreReport);

impl Keepers {
    /// With `fenced`, the state does not change between that notice and the switch, which the client has to ask for.
    pub(super) async fn restore(
        &self,
        first: RestorePart,
        file: Streaming<RestorePart>,
        fenced: Option<oneshot::Sender<()>>,
    ) -> Result<Restored, Status> {
        if self.rules < RULES_OF_LINEAGE {
            return Err(Status::unavailable(UPGRADING));
        }
        let _spare = self.spare_side.lock().await;
        let restored = self.replace_state(first, file, fenced).await;
        // Also, if too many replicas are lost now, the others must not offer the former state.
        self.give_room_back().await;
        restored
    }

    async fn replace_state(
        &self,
        first: RestorePart,
        mut file: Streaming<RestorePart>,
        fenced: Option<oneshot::Sender<()>>,
    ) -> Result<Restored, Status> {
        let order = async |order| {
            self.explained(&order, false).await.map_err(|(_, detail)| Status::unavailable(detail))
        };
        let StateStatus { release: runs, is_waiting, bytes, answer_bytes, .. } =
            match order(Order::Status).await?.0 {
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
        let (to, mut parts) = mpsc::channel(1);
        let mut pass = move |order| to.blocking_send(order).map_err(|_| io::ErrorKind::BrokenPipe.into());
        let reading = spawn_blocking(move || {
            let found = snapshot::read(parts::Reader::new(content(first, &mut file)), Some(&mut pass));
            (found, file)
        });
        let (mut saved_ids, mut saved_messages) = (HashSet::new(), MessageCounts::default());
        let (room, mut work) = (self.disks.room(), Work { added: 0, copied: bytes + answer_bytes });
        let size = |part: &Order| part.to_bytes().len() as u64;
        while let Some(mut part) = parts.recv().await {
            for (id, shelf) in snapshot::messages(&part) {
                saved_ids.insert(id);
                saved_messages.add(shelf);
            }
            snapshot::number(&mut part, upload);
            let staged = work.added;
            work.added += size(&part);
            if let Err(shortage) = room.admit(work, staged) {
                // The refusal names the room for the whole file.
                while let Some(part) = parts.recv().await.filter(|_| work.added < 2 * STATE_BYTES_MAX) {
                    work.added += size(&part);
                }
                return Err(Status::resource_exhausted(shortage.refusal("the restore", work)));
            }
            match order(part).await? {
                (Reply::Done(_), _) => {}
                (Reply::Invalid, _) => return Err(Status::unavailable(UPGRADING)),
                refused => return Ok((refused, RestoreReport::default())),
            }
        }
        let (found, file) = reading.await.map_err(|error| Status::internal(error.to_string()))?;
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
        // Whatever changed the former state from here on would be in no copy.
        let mut fence = self.fence.write().await;
        fence.take();
        if let Some(fenced) = fenced {
            let _ = fenced.send(());
            await_switch(file).await?;
        }
        // Only the function's own snapshot replaces its outbox.
        if is_own {
            report.dropped = self.messages_except(&saved_ids).await?;
        }
        let adopt = Order::Adopt(Box::new(Adoption { upload, heritage, is_forced, known, keeps_time }));
        let mut progress =
            Progress::new(&self.bell, "the migration of a restore", runs.map_or(0, |runs| runs.version));
        let reply = loop {
            let _in_flight = self.calls.read().await;
            let reply = order(adopt.clone()).await;
            let Ok((Reply::Migrating(migrating), _)) = reply else { break reply };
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

/// The bytes of a file up to its last part.
fn content(
    first: RestorePart,
    rest: &mut Streaming<RestorePart>,
) -> impl Stream<Item = io::Result<Bytes>> + Unpin {
    let parts = stream::try_unfold((first.last, rest), async |(has_ended, rest)| {
        if has_ended {
            return Ok(None);
        }
        let next = rest.message().await.ok().flatten();
        let next = next.ok_or_else(|| io::Error::other("the file was cut off"))?;
        Ok(Some((next.bytes, (next.last, rest))))
    });
    Box::pin(stream::iter([Ok(first.bytes)]).chain(parts))
}

async fn await_switch(mut parts: Streaming<RestorePart>) -> Result<(), Status> {
    while let Ok(Ok(Some(part))) = timeout(SILENCE, parts.message()).await {
        if part.switches {
            return Ok(());
        }
    }
    Err(Status::aborted("the former state was not set aside"))
}
