//! A party's votes, and what it checks before it casts one.

use super::{BRIEFLY, Client, no_voter};
use crate::{Change, Error, Key, Proposal, Receipt, Request, Seat, Status, Tally, call::APPROVE};
use bytes::Bytes;
use futures::future::join_all;
use quorate_formats::encoding::Encoded;
use tokio::{net::TcpStream, time::timeout};

impl Client {
    /// If more than f of the members after a change accept no connection from here, so that it would stop the group: their names.
    pub async fn absent_after(&self, status: &Status, change: &Change) -> Option<Vec<String>> {
        let Change::Members(members) = change else { return None };
        let (seats, directory) =
            (status.seats.after(members).ok().filter(|_| !status.has(change))?, self.directory());
        let is_absent = async |seat: &Seat| {
            let connected = timeout(BRIEFLY, TcpStream::connect(&directory.latest(&seat.card).address)).await;
            let is_new = seat.relay >= status.seats.relays;
            (!matches!(connected, Ok(Ok(_))))
                .then(|| seat.card.name.clone() + if is_new { " (new)" } else { "" })
        };
        let absent: Vec<_> =
            join_all(seats.counted().iter().map(is_absent)).await.into_iter().flatten().collect();
        (seats.counted().len() - absent.len() < seats.quorum()).then_some(absent)
    }

    /// If more than f of the members that stay after a change are copying the log, so that it could be lost: their names. The
    /// group itself waits only for newcomers, and not for a member that has lost its archive.
    pub async fn without_log_after(&self, status: &Status, change: &Change) -> Option<Vec<String>> {
        let Change::Members(members) = change else { return None };
        let (seats, directory) =
            (status.seats.after(members).ok().filter(|_| !members.remove.is_empty())?, self.directory());
        let lacks_log = async |seat: &Seat| {
            let report = self.report(directory.latest(&seat.card)).await.ok()?;
            (report.missing_entries > 0).then(|| seat.card.name.clone())
        };
        let staying = seats.counted().iter().filter(|seat| seat.has_arrived);
        let names: Vec<_> = join_all(staying.map(lacks_log)).await.into_iter().flatten().collect();
        (seats.counted().len() - names.len() < seats.quorum()).then_some(names)
    }

    /// Whether a change was made. That a name is missing among the members says nothing, because it may be mistyped.
    fn was_made(&self, status: &Status, change: &Change) -> bool {
        let Change::Members(members) = change else { return status.has(change) };
        let is_seated = |replica: &Bytes| status.seats.all.iter().any(|seat| seat.card.replica == replica);
        let founders =
            self.file.cards().iter().filter(|card| !is_seated(&card.replica)).map(|card| &card.name);
        let former: Vec<_> =
            status.charter.iter().flat_map(|charter| &charter.former).chain(founders).collect();
        status.has(change) && members.remove.iter().all(|name| former.contains(&name))
    }

    /// Votes for a change of the group that has this status. `module` is empty unless that is to change. Returns `None` if
    /// the group already is as the change would make it.
    ///
    /// # Errors
    /// As [`Client::send`], and when the vote can't count.
    pub async fn approve(
        &self,
        key: &Key,
        status: &Status,
        change: Change,
        module: Bytes,
    ) -> Result<Option<Tally>, Error> {
        if change.version() > 0 && status.charter.is_none() {
            self.status_with_charter().await?;
        }
        let was_made = self.was_made(status, &change);
        let voter = status.seats.of_voter(&key.public()).ok_or_else(|| {
            match no_voter(key.public().thumbprint()) {
                error if was_made => {
                    Error::Invalid(format!("{error}. The group already is as this proposal would make it"))
                }
                error => error,
            }
        })?;
        if was_made {
            return Ok(None);
        }
        let proposal = Proposal {
            changes: status.seats.changes,
            ballot: status.seats.all[voter].ballots,
            change,
            module,
        };
        status.seats.check(voter, &proposal).map_err(|failure| Error::Invalid(failure.message))?;
        let receipt = self.request(key, Request::new(APPROVE, proposal.to_bytes())).await;
        let why = match receipt.as_ref().map(Receipt::output) {
            Ok(Ok(tally)) => {
                return serde_json::from_slice(tally).map_err(|error| Error::Invalid(error.to_string()));
            }
            // The others have been faster, and this party may be among those who have left.
            Ok(Err(_)) | Err(Error::Invalid(_))
                if !status.has(&proposal.change) && self.status().await?.0.has(&proposal.change) =>
            {
                return Ok(None);
            }
            Ok(Err(failure)) => match &*failure.kind {
                "outdated-vote" => {
                    "a change, or another vote of this party, came first; look at the status, and vote again"
                        .into()
                }
                "goes-back" => {
                    "the module would see entries that a later migration has written; --force allows that, if each party votes again with it"
                        .into()
                }
                "migration-failed" => format!("the module's `migrate` has failed: {:?}", failure.message),
                kind if failure.message.is_empty() => kind.to_owned(),
                _ => failure.message.clone(),
            },
            Err(_) => return receipt.map(|_| None),
        };
        Err(Error::Invalid(format!("the vote does not count: {why}")))
    }
}
