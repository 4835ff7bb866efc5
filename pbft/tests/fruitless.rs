//! Tests several views in a row without progress. When the network recovers, the group must continue, even
//! with one replica down.
#![cfg(feature = "sim")]

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use quorate_pbft::{
    Input, ReplicaId, Sequence, Settings, Timestamp, View,
    message::{Message, Request},
    sim::{Ledger, Random, Setup},
};

use crate::fixtures::{operation, request, signed};
use crate::net::{Net, SECOND};
use crate::view_change::{new_view, plain, view_change};

fn net() -> Net<Ledger> {
    let mut setup = Setup::new(1, 1);
    let view_timeout_max = Duration::from_millis(500);
    setup.settings = Settings { journal: false, view_timeout_max, ..Settings::default() };
    Net::new(setup, [Ledger; 4], None)
}

/// Sends a request to all replicas, which can verify it.
fn ask(net: &mut Net<Ledger>, first: u64) {
    let request = Request { floor: Timestamp::FIRST, ..request(Timestamp(first), operation(first)) };
    let message = signed(&net.configuration, request);
    net.replicas.iter_mut().for_each(|replica| replica.handle(net.now, Input::Message(message.clone())));
}

/// Returns whether all replicas except one execute all requested operations.
fn goes_on_without(net: &mut Net<Ledger>, down: u32, operations: u64) -> bool {
    net.filter(move |from, to, _| ![from, to].contains(&down));
    net.run_until(60 * SECOND, |net| {
        let mut up = net.replicas.iter().filter(|replica| replica.id().0 != down);
        up.all(|replica| replica.history_size() == operations)
    })
}

fn is_vote(message: &Message) -> bool {
    matches!(message, Message::Prepare(_) | Message::Commit(_))
}

/// Replica 1 prepares a batch in view 0 and is disconnected. In each of the next 20 views, the others accept
/// another batch for the same sequence number, but don't prepare it. Then replica 3 crashes, and the others
/// are connected again.
#[test]
fn the_group_continues_after_twenty_batches_for_one_sequence_number() {
    let mut net = net();
    net.filter(|from, to, message| match message {
        Message::Prepare(_) => (from, to) == (2, 1),
        Message::Commit(_) => false,
        _ => from != 3 && to != 3,
    });
    ask(&mut net, 1);
    net.run_for(Duration::from_millis(10));
    let batches = Rc::new(RefCell::new(BTreeSet::new()));
    let seen = Rc::clone(&batches);
    net.filter(move |from, to, message| {
        if let Message::PrePrepare(one) = message
            && one.sequence == Sequence(1)
        {
            seen.borrow_mut().insert(one.view);
        }
        from != 1 && to != 1 && !is_vote(message)
    });
    let led_by_3 = |net: &Net<Ledger>| {
        let others = [0, 2].map(|id| &net.replicas[id]);
        others.iter().all(|replica| replica.primary() == ReplicaId(3) && !replica.is_changing())
    };
    assert!(net.run_until(100 * SECOND, |net| batches.borrow().len() >= 20 && led_by_3(net)));
    net.filter(|from, to, message| [from, to].iter().all(|id| [0, 2].contains(id)) && !is_vote(message));
    let have_left = |net: &Net<Ledger>| net.replicas[0].is_changing() && net.replicas[2].is_changing();
    assert!(net.run_until(10 * SECOND, have_left), "their primary is down");
    assert!(goes_on_without(&mut net, 3, 1));
}

/// Replica 0 prepares a batch in view 0. The primary of view 1 is faulty: it starts the view with that batch
/// for replica 0 and without it for the others. Then it is silent.
#[test]
fn the_group_continues_after_a_view_that_started_in_two_ways() {
    let mut net = net();
    net.is_suspicious = true;
    net.filter(|from, to, message| match message {
        Message::Prepare(_) => to == 0,
        Message::Commit(_) => false,
        _ => from != 3 && to != 3,
    });
    ask(&mut net, 1);
    net.run_for(Duration::from_millis(10));
    let said = Rc::new(RefCell::new(BTreeMap::new()));
    let heard = Rc::clone(&said);
    net.filter(move |from, to, message| {
        if let Message::ViewChange(one) = message {
            heard.borrow_mut().insert(from, view_change(from, 1, |body| *body = one.clone()));
        }
        from != 1 && to != 1 && !is_vote(message) && !matches!(message, Message::PrePrepare(_))
    });
    let have_left = |net: &Net<Ledger>| [0, 2, 3].iter().all(|id| net.replicas[*id].view() == View(1));
    assert!(net.run_until(10 * SECOND, have_left), "nothing is committed");
    net.run_for(Duration::from_millis(1));
    said.borrow_mut().insert(1, plain(1, 1));
    for (to, left_out) in [(0, 3), (2, 0), (3, 0)] {
        let said = said.borrow();
        let told = said.iter().filter(|(from, _)| **from != left_out).map(|(_, one)| one.clone());
        net.replicas[to].handle(net.now, Input::Message(new_view(1, 1, told.collect())));
        assert!(!net.replicas[to].is_changing());
    }
    assert!(goes_on_without(&mut net, 1, 1));
}

/// At first, any message can be lost. Then one replica is down, and no messages are lost.
fn goes_on_after_a_bad_network(seed: u64) -> bool {
    let (mut net, mut random) = (net(), Random::new(seed));
    let mut asked = 0;
    for phase in 0..60 {
        if phase % 8 == 0 {
            asked += 1;
            ask(&mut net, asked);
        }
        let cut_off = u32::try_from(random.below(8)).expect("below 8");
        let mut links = |per_mille| -> Vec<bool> { (0..16).map(|_| random.chance(per_mille)).collect() };
        let (lost, silent) = (links(100), links(700));
        net.filter(move |from, to, message| {
            let link = (4 * from + to) as usize;
            from != cut_off && to != cut_off && !lost[link] && !(silent[link] && is_vote(message))
        });
        net.run_for(Duration::from_millis(50 + random.below(1000)));
    }
    let down = u32::try_from(random.below(4)).expect("below 4");
    goes_on_without(&mut net, down, asked)
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn the_group_continues_after_a_network_fault() {
    let stuck: Vec<_> = (0..40).filter(|seed| !goes_on_after_a_bad_network(*seed)).collect();
    assert!(stuck.is_empty(), "the group stands still after seeds {stuck:?}");
}
