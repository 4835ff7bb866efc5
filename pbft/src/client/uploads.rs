//! The large requests that may still be in transit. A second copy would only queue behind the first one.

use std::collections::VecDeque;
use std::time::Duration;

use crate::bandwidth::transit_time;
use crate::group::Timestamp;
use crate::time::Instant;

/// A model of the client's links, which carry one request after the other at the lowest supported rate.
#[derive(Debug, Default)]
pub(super) struct Uploads {
    /// The first timestamp and the transit time of each request, in the order of sending.
    queue: VecDeque<(Timestamp, Duration)>,
    /// When the links began to carry the first of them, at the latest.
    began: Instant,
}

impl Uploads {
    /// A request is sent with this many bytes of operations beside it.
    pub(super) fn send(&mut self, now: Instant, first: Timestamp, bytes: usize) {
        let time = transit_time(bytes);
        if !time.is_zero() && !self.is_in_transit(now, first) {
            self.queue.push_back((first, time));
        }
    }

    /// Whether a request may still be in transit.
    pub(super) fn is_in_transit(&mut self, now: Instant, first: Timestamp) -> bool {
        while let Some(end) = self.queue.front().map(|(_, time)| self.began + *time) {
            if end > now {
                return self.queue.iter().any(|(queued, _)| *queued == first);
            }
            self.queue.pop_front();
            self.began = end;
        }
        self.began = now;
        false
    }

    /// The replicas have responded to a request. If it `was_sent_once`, all earlier ones have arrived or are lost.
    /// Otherwise the response may concern an earlier copy, and says nothing about them.
    pub(super) fn acknowledge(&mut self, now: Instant, first: Timestamp, was_sent_once: bool) {
        let Some(index) = self.queue.iter().position(|(queued, _)| *queued == first) else { return };
        let from = if was_sent_once { 0 } else { index };
        self.queue.drain(from..=index);
        if from == 0 {
            self.began = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(0) + Duration::from_secs(seconds)
    }

    /// Three requests that are sent at second 100, and may take two seconds each.
    fn three() -> Uploads {
        let mut uploads = Uploads::default();
        (1..=3).for_each(|first| uploads.send(at(100), Timestamp(first), (1 << 20) + (64 << 10)));
        uploads
    }

    fn in_transit(uploads: &mut Uploads, seconds: u64) -> Vec<u64> {
        (1..=3).filter(|first| uploads.is_in_transit(at(seconds), Timestamp(*first))).collect()
    }

    #[test]
    fn requests_expire_one_after_the_other() {
        let mut uploads = three();
        assert_eq!(in_transit(&mut uploads, 101), [1, 2, 3]);
        assert_eq!(in_transit(&mut uploads, 105), [3]);
        assert_eq!(in_transit(&mut uploads, 106), [0; 0]);
    }

    #[test]
    fn a_response_to_a_first_copy_shortens_the_time_of_the_others() {
        let mut uploads = three();
        uploads.acknowledge(at(101), Timestamp(2), true);
        assert_eq!(in_transit(&mut uploads, 102), [3]);
        assert_eq!(in_transit(&mut uploads, 103), [0; 0]);
    }

    #[test]
    fn a_response_to_a_retransmission_says_nothing_about_earlier_requests() {
        let mut uploads = three();
        uploads.acknowledge(at(101), Timestamp(2), false);
        assert_eq!(in_transit(&mut uploads, 101), [1, 3]);
    }
}
