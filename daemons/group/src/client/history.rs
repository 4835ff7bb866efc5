//! Asks the present members what their log says about a call or a receipt.

use super::{
    ANSWER_BYTES_MAX, Client, PATIENCE,
    http::{Ask, Miss},
    race::Attempts,
};
use crate::{
    Base, Call, Card, Error, Head, Key, Logged, Receipt, Verdict,
    call::WINDOW_S,
    testimony::{Finding, Mark, Question},
    text::now_ms,
};
use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use quorate_formats::encoding::Encoded;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// What the members have found in their log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Lookup {
    /// The call, if it is there.
    pub logged: Option<Logged>,
    /// If it is not, and the log is pruned: where the search began.
    pub base: Option<Base>,
    /// Where the log ended, and when.
    pub end: Verdict,
}

impl Lookup {
    /// Whether the call that was looked for was not executed, and never will be.
    #[must_use]
    pub fn rules_out(&self, call: &Call) -> bool {
        let may_be_pruned = self.base.is_some_and(|base| call.expires <= base.time_ms / 1000 + WINDOW_S);
        self.logged.is_none() && call.expires < self.end.time_ms / 1000 && !may_be_pruned
    }
}

impl Client {
    /// Looks for the call with this id in the members' log. `key` has signed the call, or may read the log.
    ///
    /// # Errors
    /// When too few members answer, or they refuse this key.
    pub async fn look_up(&self, key: &Key, id: [u8; 32]) -> Result<Lookup, Error> {
        let (_, end) = self.extent().await?;
        Ok(
            match self
                .poll(Question::Outcome { id, before: end.head.length }, Some(&self.ticket(key)?))
                .await?
            {
                Finding::Absent(base) => Lookup { logged: None, base, end },
                Finding::Logged(logged) => Lookup { logged: Some(logged), base: None, end },
            },
        )
    }

    /// As [`Client::send`], but if the group no longer remembers the call, this looks for it in the log. `key` has signed it.
    ///
    /// # Errors
    /// As [`Client::send`], and [`Error::Executed`] if the log has the call.
    pub async fn settle(&self, key: &Key, call: &Call) -> Result<Receipt, Error> {
        self.send_or_look_up(key, call, false).await
    }

    /// `is_new` says that this client has just signed the call. The group needs over ten minutes to execute a call,
    /// forget it and prune it, so a younger one that the log lacks is void.
    pub(super) async fn send_or_look_up(
        &self,
        key: &Key,
        call: &Call,
        is_new: bool,
    ) -> Result<Receipt, Error> {
        let began_ms = now_ms();
        let is_young = || is_new && now_ms().abs_diff(began_ms) / 1000 < WINDOW_S / 2;
        match self.send(call).await {
            Err(untimely @ Error::Untimely { expires_ms, group_ms })
                if expires_ms < group_ms && !call.request.is_read =>
            {
                Err(match self.look_up(key, call.id).await {
                    Ok(Lookup { logged: Some(logged), .. }) => Error::Executed(logged.into()),
                    Ok(lookup) if lookup.rules_out(call) || is_young() => {
                        Error::Expired { expires_ms, group_ms }
                    }
                    _ => untimely,
                })
            }
            outcome => outcome,
        }
    }

    /// Proves that today's log has the call of a receipt, with its outcome, its time and its place. Returns the log's end.
    ///
    /// # Errors
    /// [`Error::Unproven`] if it has not, and [`Error::Pruned`] if only an export can tell. Also when the call is a read, or too
    /// few members answer.
    pub async fn prove(&self, receipt: &Receipt) -> Result<Verdict, Error> {
        let claimed = receipt
            .logged()
            .ok_or_else(|| Error::Invalid("the receipt is for a read, and the log has no reads".into()))?;
        match self.mark(claimed.index()).await? {
            (Some((_, digest)), end) if digest == Some(claimed.digest()) => Ok(end),
            _ => Err(Error::Unproven(format!(
                "the receipt is forged: it does not match entry {} of the log of the present members, unless most of them have gone back to old copies of their disks",
                claimed.index()
            ))),
        }
    }

    /// Proves that today's log continues one that ends here.
    ///
    /// # Errors
    /// As [`Client::prove`].
    pub async fn confirm(&self, head: Head) -> Result<(), Error> {
        let own = match self.mark(head.length.saturating_sub(1)).await {
            Err(Error::Pruned(base)) if base.log.length == head.length => Some(base.log),
            mark => mark?.0.map(|(own, _)| own),
        };
        if own == Some(head) { Ok(()) } else { Err(Error::forked(head)) }
    }

    /// The mark of an entry if the log is that long, and the end of the log.
    async fn mark(&self, index: u64) -> Result<(Option<Mark>, Verdict), Error> {
        let (base, end) = self.extent().await?;
        match base {
            Some(base) if index < base.log.length => Err(Error::Pruned(base)),
            _ if index >= end.head.length => Ok((None, end)),
            _ => Ok((Some(self.poll(Question::Entry(index), None).await?), end)),
        }
    }

    /// Where the log begins and ends. The answer also shows that the members whom the client knows are the present ones.
    async fn extent(&self) -> Result<(Option<Base>, Verdict), Error> {
        let (status, receipt) = self.status_with_charter().await?;
        // The member that has answered may have withheld the cards of newcomers.
        self.learn(|directory| status.seats.all.iter().for_each(|seat| directory.add_card(&seat.card)));
        Ok((status.base(), receipt.verdict().clone()))
    }

    /// The answer that f + 1 members give.
    pub(super) async fn poll<T: Encoded>(
        &self,
        question: Question,
        ticket: Option<&[u8]>,
    ) -> Result<T, Error> {
        let (directory, mut attempts) = (self.directory(), Attempts::default());
        let latest = directory.chain().latest();
        // Any number of learners may lie.
        let voters = directory.members().filter(|(index, _)| *index < latest.n()).map(|(_, card)| card);
        let ask = |member: Card, pause: Duration| async move {
            sleep(pause).await;
            let member = self.directory().latest(&member).clone();
            (self.hear(&member, question, ticket).await, member)
        };
        let mut running: FuturesUnordered<_> = voters
            .filter(|member| attempts.begin(member))
            .map(|member| ask(member.clone(), Duration::ZERO))
            .collect();
        let agreed = async {
            let mut answers = Vec::new();
            while answers.len() + running.len() > latest.f as usize {
                let (heard, member) = running.next().await?;
                let miss = match heard {
                    Ok(answer)
                        if answers.iter().filter(|other| **other == answer).count() >= latest.f as usize =>
                    {
                        return Some(answer);
                    }
                    Ok(answer) => {
                        answers.push(answer);
                        Miss::Failed("an answer that too few others confirm".into())
                    }
                    Err(refused @ Miss::Refused(_)) => refused,
                    Err(miss) => {
                        running.push(ask(member.clone(), PATIENCE));
                        miss
                    }
                };
                attempts.end(member, miss);
            }
            None
        };
        match timeout(self.timeout, agreed).await {
            Ok(Some(answer)) => T::from_bytes(answer).ok_or_else(|| Error::later("the answer")),
            Ok(None) => Err(attempts.refusal()),
            Err(_) => Err(attempts.time_out(self.timeout)),
        }
    }

    async fn hear(&self, member: &Card, question: Question, ticket: Option<&[u8]>) -> Result<Bytes, Miss> {
        let path = question.path();
        let body = self.connections.ask(Ask { ticket, ..Ask::of(member, &path, ANSWER_BYTES_MAX) }).await?;
        let testimony = serde_json::from_slice(&body).ok();
        let answer =
            testimony.and_then(|testimony| question.answer_in(testimony, member, self.file.fingerprint()));
        answer.ok_or_else(|| Miss::Failed("an invalid answer".into()))
    }
}
