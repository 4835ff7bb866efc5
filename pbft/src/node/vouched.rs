//! Reads the log of all replicas, and accepts an entry when f+1 of them have sent the same.
//!
//! One of those is correct. A leaf of the history could not replace them, because it lacks the time. No replica is chosen as the
//! source, so a slow or lying one holds up nothing, and one that falls behind skips to the entry that is wanted.

use std::{collections::VecDeque, future::poll_fn, sync::Arc, task::Poll, time::Duration};

use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    Error,
    directory::Directory,
    line::{Line, RETRY},
    log::record,
    question::{Answer, Question},
};
use crate::entry::Entry;

/// How long the others have to deliver an entry that f+1 replicas lack.
const PATIENCE: Duration = Duration::from_secs(10);

/// The last thing that a replica has said.
#[derive(Debug, Default)]
struct Said {
    entries: VecDeque<Entry>,
    /// Why there are none, with the position that it was asked for.
    excuse: Option<(u64, Answer)>,
}

#[derive(Debug)]
pub(super) struct Vouched {
    faulty: usize,
    position: watch::Sender<u64>,
    sources: Vec<(Said, mpsc::Receiver<Said>)>,
    lacking_since: Option<Instant>,
    _lines: JoinSet<()>,
}

async fn keep_reading(mut line: Line, wanted: watch::Receiver<u64>, said: mpsc::Sender<Said>) {
    let mut next = 0;
    while let Ok(room) = said.reserve().await {
        next = next.max(*wanted.borrow());
        let pause = sleep(RETRY);
        let said = match line.ask(Question::Entries(next)).await {
            Ok(Answer::Data(mut records)) => {
                Said { entries: record::take_all(&mut records, next..u64::MAX).into(), excuse: None }
            }
            other => Said { excuse: other.ok().map(|answer| (next, answer)), ..Said::default() },
        };
        let count = said.entries.len() as u64;
        next += count;
        room.send(said);
        if count == 0 {
            pause.await;
        }
    }
}

impl Vouched {
    pub(super) fn new(directory: &Arc<Directory>, position: u64) -> Self {
        let position = watch::Sender::new(position);
        let mut lines = JoinSet::new();
        let source = |line| {
            let (sender, receiver) = mpsc::channel(1);
            lines.spawn(keep_reading(line, position.subscribe(), sender));
            (Said::default(), receiver)
        };
        let sources: Vec<_> = Line::to_all(directory).map(source).collect();
        Self { faulty: sources.len() / 3, position, sources, lacking_since: None, _lines: lines }
    }

    /// The next entries, at least one.
    pub(super) async fn next(&mut self) -> Result<Vec<Entry>, Error> {
        loop {
            let mut position = *self.position.borrow();
            let entries: Vec<_> =
                std::iter::from_fn(|| self.vouched(position).inspect(|_| position += 1)).collect();
            if !entries.is_empty() {
                self.position.send_replace(position);
                self.lacking_since = None;
                return Ok(entries);
            }
            // Hearing comes first, so that a call after an error does not repeat it from old excuses.
            let _ = timeout(PATIENCE, self.hear()).await;
            if self.vouched(position).is_none() {
                self.judge_excuses(position)?;
            }
        }
    }

    fn vouched(&mut self, position: u64) -> Option<Entry> {
        for (said, _) in &mut self.sources {
            while said.entries.pop_front_if(|entry| entry.position < position).is_some() {}
        }
        let offers = self.sources.iter().filter_map(|(said, _)| said.entries.front());
        let is_vouched = |entry: &&Entry| offers.clone().filter(|other| other == entry).count() > self.faulty;
        offers.clone().filter(|entry| entry.position == position).find(is_vouched).cloned()
    }

    /// Waits for news from the replicas whose entries are used up.
    async fn hear(&mut self) {
        poll_fn(|context| {
            let mut heard = Poll::Pending;
            for (said, receiver) in self.sources.iter_mut().filter(|(said, _)| said.entries.is_empty()) {
                if let Poll::Ready(Some(news)) = receiver.poll_recv(context) {
                    *said = news;
                    heard = Poll::Ready(());
                }
            }
            heard
        })
        .await;
    }

    fn judge_excuses(&mut self, position: u64) -> Result<(), Error> {
        let mut refusals = 0;
        let mut firsts = Vec::new();
        let mut ends = Vec::new();
        for (asked, answer) in self.sources.iter().filter_map(|(said, _)| said.excuse.as_ref()) {
            match *answer {
                Answer::Forbidden => refusals += 1,
                Answer::Gone(first) if (*asked..first).contains(&position) => firsts.push(first),
                Answer::End(end) if *asked == position => ends.push(end),
                _ => {}
            }
        }
        // A correct replica has named at least as much as the one at the index f.
        firsts.sort_unstable_by(|a, b| b.cmp(a));
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let faulty = self.faulty;
        if ends.len() > 2 * faulty {
            return Err(Error::BeyondEnd { position, end: ends[faulty] });
        }
        // A replica that fills a hole lacks the entry, too.
        let lacking = firsts.len() + 3 * faulty + 1 - self.sources.len();
        let unable = lacking.max(refusals);
        if unable <= faulty {
            self.lacking_since = None;
        } else if unable > 2 * faulty
            || self.lacking_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE
        {
            let first = firsts.get(faulty).or(firsts.last()).filter(|_| lacking > faulty);
            return Err(first.map_or(Error::Forbidden, |first| Error::TooLate { position, first: *first }));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{super::log::tests::entry, *};

    fn entries(entries: impl IntoIterator<Item = Entry>) -> Said {
        Said { entries: entries.into_iter().collect(), excuse: None }
    }

    fn excuse(answer: Answer) -> Said {
        Said { excuse: Some((5, answer)), ..Said::default() }
    }

    /// What a follower at position 5 makes of these answers within a minute.
    async fn verdict<const N: usize>(all: [Said; N]) -> Option<Result<Vec<Entry>, Error>> {
        let sources = all.map(|said| (said, mpsc::channel(1).1)).into();
        let mut vouched = Vouched {
            faulty: 1,
            position: watch::Sender::new(5),
            sources,
            lacking_since: None,
            _lines: JoinSet::new(),
        };
        timeout(6 * PATIENCE, vouched.next()).await.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn no_field_of_an_entry_rests_on_one_replica() {
        let lies: [fn(&mut Entry); 4] = [
            |entry| entry.context.time += 1,
            |entry| entry.context.client.0 += 1,
            |entry| entry.operation = "forged".into(),
            |entry| entry.result = "forged".into(),
        ];
        for lie in lies {
            let mut forged = entry(5);
            lie(&mut forged);
            let liar = || entries([forged.clone(), entry(6), entry(7)]);
            let honest = || entries((4..7).map(entry));
            assert!(verdict([liar(), honest(), Said::default(), Said::default()]).await.is_none());
            assert_eq!(
                verdict([liar(), honest(), Said::default(), honest()]).await.unwrap().unwrap(),
                [entry(5), entry(6)]
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_replica_can_neither_end_a_follower_nor_make_it_skip() {
        for lie in [Answer::Forbidden, Answer::Gone(u64::MAX), Answer::End(0)] {
            assert!(
                verdict([excuse(lie), Said::default(), Said::default(), Said::default()]).await.is_none()
            );
        }
        let late = verdict([
            excuse(Answer::Gone(u64::MAX)),
            excuse(Answer::Gone(9)),
            entries([entry(5)]),
            Said::default(),
        ])
        .await;
        assert!(matches!(late, Some(Err(Error::TooLate { position: 5, first: 9 }))), "{late:?}");
        let repair =
            verdict([excuse(Answer::Gone(u64::MAX)), excuse(Answer::Gone(9)), Said::default()]).await;
        assert!(matches!(repair, Some(Err(Error::TooLate { first: 9, .. }))), "{repair:?}");
    }
}
