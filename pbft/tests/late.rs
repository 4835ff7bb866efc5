//! Tests results that arrive after the outcome of their operation. They are compared with it, too.
#![cfg(feature = "sim")]

use bytes::Bytes;
use quorate_pbft::{
    Client, ClientAction, ClientId, ClientSettings, Configuration, Incarnation, Instant, Options, Sequence,
    Timestamp,
    message::{Ending, Message},
    sim::Setup,
};

use crate::fixtures::{CLIENT, keys, made, replica, reply};

const ME: ClientId = ClientId(0);

/// A client that reports replicas with different results.
struct Stage {
    client: Client,
    configuration: Configuration,
}

impl Stage {
    fn new() -> Self {
        let configuration = Setup::new(1, 1).configuration;
        let keys = keys(&configuration, CLIENT);
        let client = Client::new(configuration.clone(), ME, Incarnation(1), keys, ClientSettings::default());
        Self { client, configuration }
    }

    fn submit(&mut self) {
        self.submit_with(Options::default());
    }

    fn submit_with(&mut self, options: Options) {
        let submitted = self.client.submit(Instant(0), Bytes::from("12345678"), options);
        submitted.expect("its window has room");
        self.said();
    }

    /// Sends the result of a replica for the operation with this timestamp.
    fn answer(&mut self, from: u32, timestamp: u64, sequence: u64, result: &'static str) {
        let reply = reply(Timestamp(timestamp), Sequence(sequence), Ending::Done, result.into());
        let message = made(&self.configuration, replica(from), CLIENT, reply);
        self.client.handle_message(Instant(1), message);
    }

    /// Returns the replicas with different results, and the batches.
    fn said(&mut self) -> Vec<(u32, u64)> {
        let actions = std::iter::from_fn(|| self.client.poll_action(Instant(1)));
        let of_interest = actions.filter_map(|action| match action {
            ClientAction::Disagreed { replica, sequence } => Some((replica.0, sequence.0)),
            _ => None,
        });
        of_interest.collect()
    }
}

#[test]
fn a_different_result_after_the_outcome_is_reported() {
    let mut stage = Stage::new();
    stage.submit();
    for replica in 0..3 {
        stage.answer(replica, 1, 7, "right");
    }
    assert_eq!(stage.said(), []);
    for (result, sequence, named) in
        [("right", 7, vec![]), ("wrong", 7, vec![(3, 7)]), ("right", 8, vec![(3, 7)])]
    {
        stage.answer(3, 1, sequence, result);
        assert_eq!(stage.said(), named, "{result} in batch {sequence}");
    }
}

#[test]
fn results_of_forgotten_or_unordered_operations_are_not_reported() {
    let mut stage = Stage::new();
    // Only the last 64 outcomes are kept, and as many samples.
    for timestamp in 1..=129 {
        stage.submit();
        for replica in 0..3 {
            stage.answer(replica, timestamp, timestamp, "right");
        }
    }
    stage.answer(3, 65, 65, "wrong");
    stage.answer(3, 130, 130, "wrong");
    stage.answer(3, 129, 0, "wrong");
    assert_eq!(stage.said(), []);
    stage.answer(3, 129, 129, "wrong");
    assert_eq!(stage.said(), [(3, 129)]);
}

#[test]
fn a_liar_is_found_however_many_operations_it_lags() {
    for read_only in [false, true] {
        let mut stage = Stage::new();
        let sequence = |timestamp| if read_only { 0 } else { timestamp };
        for timestamp in 1..=300 {
            stage.submit_with(Options { read_only, ..Options::default() });
            (0..3).for_each(|replica| stage.answer(replica, timestamp, sequence(timestamp), "right"));
        }
        (1..=64).for_each(|timestamp| stage.answer(3, timestamp, sequence(timestamp), "right"));
        assert_eq!(stage.said(), []);
        stage.answer(3, 2, sequence(2), "wrong");
        assert_eq!(stage.said(), [(3, sequence(2))]);
    }
}

#[test]
fn a_late_answer_to_a_read_from_another_state_is_not_reported() {
    let mut stage = Stage::new();
    stage.submit_with(Options { read_only: true, ..Options::default() });
    (0..3).for_each(|replica| stage.answer(replica, 1, 0, "before"));
    let Message::Reply(mut later) = reply(Timestamp(1), Sequence(0), Ending::Done, "after".into()) else {
        unreachable!("it is one")
    };
    later.answers[0].position = 1;
    stage
        .client
        .handle_message(Instant(1), made(&stage.configuration, replica(3), CLIENT, Message::Reply(later)));
    assert_eq!(stage.said(), []);
}
