//! Asks one member after the other, without giving up on slow ones, until one succeeds.

use super::{BRIEFLY, Client, Heard, PATIENCE, http::Miss};
use crate::{Card, Error};
use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// The pause after all members have been asked. It doubles up to [`PATIENCE`].
const PAUSE: Duration = Duration::from_millis(50);

/// What has become of the attempts so far.
#[derive(Default)]
pub(super) struct Attempts {
    /// The latest one at each member, by its key: its name, and the miss, or `None` while it runs.
    latest: BTreeMap<Bytes, (String, Option<Miss>)>,
    has_connected: bool,
}

impl Attempts {
    /// Notes an attempt, unless the member is still at the last one.
    pub(super) fn begin(&mut self, member: &Card) -> bool {
        !matches!(self.latest.insert(member.replica.clone(), (member.name.clone(), None)), Some((_, None)))
    }

    pub(super) fn end(&mut self, member: Card, miss: Miss) {
        self.has_connected |= !matches!(miss, Miss::Unreachable(_));
        self.latest.insert(member.replica, (member.name, Some(miss)));
    }

    fn count(&self, is_it: fn(&Miss) -> bool) -> usize {
        self.latest.values().filter(|(_, miss)| miss.as_ref().is_some_and(is_it)).count()
    }

    fn has_sent_nothing(&self) -> bool {
        !self.has_connected && self.count(|_| true) == self.latest.len()
    }

    /// Whether all that can be reached refuse, and a correct one is among them.
    fn is_refused(&self, f: usize) -> bool {
        self.count(|miss| matches!(miss, Miss::Refused(_))) > f
            && self.count(|miss| !matches!(miss, Miss::Failed(_))) == self.latest.len()
    }

    pub(super) fn refusal(&self) -> Error {
        Error::Invalid(format!("the members refuse ({})", self.why()))
    }

    pub(super) fn time_out(&self, waited: Duration) -> Error {
        Error::TimedOut { waited, why: self.why(), call: None }
    }

    /// The misses, each with the names of those who share it.
    fn why(&self) -> String {
        let mut names = BTreeMap::<String, Vec<&str>>::new();
        for (name, miss) in self.latest.values() {
            names.entry(miss.as_ref().map_or("no answer".into(), Miss::to_string)).or_default().push(name);
        }
        let each = names.into_iter().map(|(miss, mut names)| {
            names.sort_unstable();
            format!("{}: {miss}", names.join(", "))
        });
        each.collect::<Vec<_>>().join("; ")
    }
}

impl Client {
    /// The next member is asked when one has failed, or after `patience`. The one that succeeds is asked first from then on.
    pub(super) async fn race<T, F: Future<Output = Result<T, Miss>>>(
        &self,
        patience: Duration,
        attempt: impl Fn(Card) -> F,
    ) -> Result<T, Error> {
        let (began, first, mut pause) = (Instant::now(), self.preferred.load(Relaxed), PAUSE);
        let (mut attempts, mut heard) = (Attempts::default(), Heard::NotYet);
        let rounds = async {
            let (mut running, mut refreshing) = (FuturesUnordered::new(), FuturesUnordered::new());
            loop {
                let directory = self.directory();
                let members: Vec<_> = directory.members().map(|(_, card)| card).collect();
                // After the members comes a pause, in which the client asks who else there is.
                for place in (0..members.len()).map(|step| Some((first + step) % members.len())).chain([None])
                {
                    match place {
                        Some(place) if attempts.begin(members[place]) => {
                            let (member, attempt) = (members[place].clone(), attempt(members[place].clone()));
                            running.push(async move { (place, member, attempt.await) });
                        }
                        Some(_) => continue,
                        None if refreshing.is_empty() => refreshing.push(self.exchange(None)),
                        None => {}
                    }
                    let mut wait = pin!(sleep(if place.is_some() { patience } else { pause }));
                    loop {
                        let (ended, member, outcome) = tokio::select! {
                            () = &mut wait => break,
                            Some(latest) = refreshing.next() => {
                                heard = latest;
                                continue;
                            }
                            Some(ended) = running.next() => ended,
                        };
                        match outcome {
                            Ok(answer) => {
                                self.prefer(ended);
                                return Some(answer);
                            }
                            Err(miss) => attempts.end(member, miss),
                        }
                        if place == Some(ended) {
                            break;
                        }
                    }
                }
                let knows_all = heard != Heard::NotYet && Arc::ptr_eq(&directory, &self.directory());
                let is_down = attempts.has_sent_nothing() && knows_all && began.elapsed() > BRIEFLY;
                if is_down || attempts.is_refused(directory.chain().latest().f as usize) {
                    return None;
                }
                pause = PATIENCE.min(pause * 2);
            }
        };
        match timeout(self.timeout, rounds).await {
            Ok(Some(answer)) => Ok(answer),
            _ if attempts.has_sent_nothing() => {
                let via = self.via.iter().map(|via| format!("; {via} has named no others"));
                Err(Error::Unreachable(attempts.why() + &via.collect::<String>()))
            }
            Ok(None) => Err(attempts.refusal()),
            Err(_) => Err(attempts.time_out(self.timeout)),
        }
    }
}
