//! Tests rules whose absence a group would get over, so that only a single replica or order shows it.
#![cfg(feature = "sim")]

use std::time::Duration;

use quorate_pbft::{
    Action, ClientId, Input, Instant, Replica, ReplicaId, Settings, Timestamp, View,
    membership::{Reconfigure, ReconfigureRefused},
    message::{Message, Request, Unverified},
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::{into_action, new_replica};
use crate::{
    fixtures::{keys, operation, replica, request, signed},
    view_change::{new_view, plain},
};

/// Replica 2 of a group of four, which hears only what the test tells it.
struct Lone {
    replica: Replica<Ledger>,
    now: Instant,
}

impl Lone {
    fn new(clients: u32) -> Self {
        let configuration = Setup::new(1, clients).configuration;
        let (keys, settings) =
            (keys(&configuration, replica(2)), Settings { journal: false, ..Settings::default() });
        Self { replica: new_replica(configuration, ReplicaId(2), keys, Ledger, settings), now: Instant(1) }
    }

    fn hear(&mut self, message: Unverified<Message>) {
        self.replica.handle(self.now, Input::Message(message));
    }

    fn sent(&mut self) -> Vec<Message> {
        let actions = std::iter::from_fn(|| self.replica.poll(self.now).map(into_action));
        let message = |action| match action {
            Action::Send { message, .. } | Action::Broadcast { message } => Some(message.body),
            _ => None,
        };
        actions.filter_map(message).collect()
    }

    /// Runs the timers until the replica sends such a message; returns how long that took.
    fn until(&mut self, is_it: impl Fn(&Message) -> bool) -> Duration {
        let began = self.now;
        while !self.sent().iter().any(&is_it) {
            assert!(self.now.since(began) < Duration::from_secs(3600), "it is never sent");
            self.now = self.now.max(self.replica.poll_timeout());
            self.replica.handle(self.now, Input::Timeout);
        }
        self.now.since(began)
    }
}

/// Otherwise a faulty replica could cause view changes at a constant rate.
#[test]
fn the_patience_with_a_replica_that_leaves_alone_doubles() {
    let mut lone = Lone::new(1);
    // Replica 2 is the primary of none of these views.
    let views = (1..).filter(|view| primary(*view) != 2);
    let mut waits = Vec::new();
    for view in views.take(3) {
        let Unverified { sender, body, bytes, proof } = plain(3, view);
        lone.hear(Unverified { sender, body: Message::ViewChange(body), bytes, proof });
        waits.push(lone.until(|sent| matches!(sent, Message::Status(status) if status.view > status.active)));
        lone.hear(new_view(primary(view), view, [0, 1, 3].map(|from| plain(from, view)).into()));
        assert_eq!((lone.replica.view(), lone.replica.is_changing()), (View(view), false));
        lone.sent();
    }
    assert!(waits.is_sorted_by(|before, after| *after > *before * 3 / 2), "{waits:?}");
}

fn primary(view: u64) -> u32 {
    quorate_pbft::Group::new(&Setup::new(1, 1).configuration).primary(View(view)).0
}

/// The first relay may have been lost. A STATUS takes only the oldest request along.
#[test]
fn the_overdue_requests_of_all_clients_are_relayed_again() {
    let mut lone = Lone::new(3);
    let clients = [0, 1, 2].map(ClientId);
    for client in clients {
        let request = Request { client, ..request(Timestamp::FIRST, operation(1)) };
        lone.hear(signed(lone.replica.configuration(), request));
    }
    lone.sent();
    for client in clients {
        lone.until(|sent| matches!(sent, Message::Request(request) if request.client == client));
    }
}

/// It would move the boundary that the operator was told, and undo the first order.
#[test]
fn a_second_order_is_refused_while_one_is_pending() {
    let mut setup = Setup::new(1, 1);
    setup.with_operator();
    let mut cluster = Cluster::new(setup, Ledger);
    let orders =
        [3, 2].map(|id| cluster.order_replacement(ClientId(0), &[ReplicaId(id)]).expect("there is room"));
    let mut outcomes = Vec::new();
    while outcomes.len() < orders.len() {
        assert!(cluster.step());
        outcomes.extend(cluster.take_outcomes());
    }
    let result = |(_, outcome): &(_, quorate_pbft::Outcome)| {
        Reconfigure::outcome(outcome.result().expect("an order has a result")).err()
    };
    let refusals: Vec<_> = outcomes.iter().filter_map(result).collect();
    assert_eq!(refusals, [ReconfigureRefused::Pending]);
}
