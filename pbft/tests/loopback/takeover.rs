//! Two processes use one client's key.

use std::collections::BTreeMap;

use quorate_pbft::{
    ClientId, Incarnation,
    runtime::{Call, Client, ClientSetup},
};

use super::{KEYS, Loopback, PATIENCE, Pages};

fn process(group: &mut Loopback, incarnation: u64) -> Client {
    let (peers, seed, genesis) = (group.book.subscribe(), group.rng.next_seed(), group.genesis.clone());
    Client::connect(ClientSetup::new(
        genesis,
        ClientId(0),
        KEYS[4].clone(),
        Incarnation(incarnation),
        peers,
        seed,
    ))
    .unwrap()
}

async fn all_have_clients(group: &Loopback, count: usize) {
    for replica in group.replicas.iter().flatten() {
        replica.status().wait_for(|status| status.clients == count).await.unwrap();
    }
}

/// Whether the next call is in doubt. It fails before its deadline, and so does the one after it.
async fn is_told(client: &Client) -> bool {
    let call = async || client.call(Call::new("late").deadline(PATIENCE)).await.unwrap_err();
    let (first, second) = (call().await, call().await);
    assert!(first.to_string().starts_with("another process has taken over the key of client 0"), "{first}");
    assert!(!second.superseded().unwrap().is_in_doubt, "{second}");
    first.superseded().unwrap().is_in_doubt
}

#[tokio::test]
async fn the_former_process_is_told_and_the_later_one_goes_on() {
    let mut group = Loopback::new();
    group.begin(Pages, Some(Pages::state())).await;
    let former = group.client(0).await;
    Pages::write(&former, vec![1]).await;
    let later = process(&mut group, 2);
    Pages::write(&later, vec![2]).await;
    is_told(&former).await;
    Pages::write(&later, vec![3]).await;
}

#[tokio::test]
async fn a_process_with_a_lower_incarnation_is_told() {
    let mut group = Loopback::new();
    group.begin(Pages, Some(Pages::state())).await;
    let higher = process(&mut group, 5);
    Pages::write(&higher, vec![1]).await;
    all_have_clients(&group, 1).await;
    drop(higher);
    all_have_clients(&group, 0).await;
    assert!(is_told(&process(&mut group, 4)).await, "it has sent its first call");
}

#[tokio::test]
async fn a_former_process_that_connects_late_does_not_end_its_successor() {
    let mut group = Loopback::new();
    group.begin(Pages, Some(Pages::state())).await;
    let successor = process(&mut group, 5);
    Pages::write(&successor, vec![1]).await;
    is_told(&process(&mut group, 4)).await;
    Pages::write(&successor, vec![2]).await;
}

#[tokio::test]
async fn of_processes_that_start_together_the_highest_incarnation_goes_on() {
    let mut group = Loopback::new();
    group.begin(Pages, Some(Pages::state())).await;
    for round in 0..8 {
        let ranks = (0..4).map(|place| (place + round) % 4);
        let mut all: BTreeMap<_, _> =
            ranks.map(|rank| (rank, process(&mut group, 1 + 4 * round + rank))).collect();
        let (_, highest) = all.pop_last().unwrap();
        Pages::write(&highest, vec![1]).await;
        for other in all.values() {
            is_told(other).await;
        }
        Pages::write(&highest, vec![2]).await;
    }
}

#[tokio::test]
async fn a_call_that_was_sent_before_is_in_doubt() {
    let mut group = Loopback::new();
    group.begin(Pages, Some(Pages::state())).await;
    let former = group.client(0).await;
    Pages::write(&former, vec![1]).await;
    group.stop(2).await;
    group.stop(3).await;
    let mut status = former.status();
    let call = tokio::spawn(async move { former.call(Call::new("open").deadline(PATIENCE)).await });
    status.wait_for(|status| status.in_flight == 1).await.unwrap();
    let _later = process(&mut group, 2);
    assert!(call.await.unwrap().unwrap_err().superseded().unwrap().is_in_doubt);
}
