//! The log.

use bytes::Bytes;
use quorate_pbft::{Context, Service, State, machine::Replicated, runtime::Call};

use super::*;

#[tokio::test]
async fn each_operation_arrives_once_with_its_position_time_client_and_result() {
    let home = Home::new();
    let mut replicas = home.start_all::<Bank>().await;
    let reader = home.client("app").await.unwrap();
    let writer = home.client("single").await.unwrap();
    let mut followers = [reader.follow(0), replicas[0].follow(0)];
    let command = Replicated::<Bank>::command(&Deposit("ann".into(), 1)).unwrap();
    for balance in 1..=3 {
        let response = writer.submit(Call::new(command.clone()).receipt()).await.unwrap();
        for follower in &mut followers {
            let [entry] = &entries_until(follower, balance).await[..] else { panic!("there is one") };
            assert_eq!(
                (entry.position, &entry.result),
                (response.require_receipt().unwrap().position, &response.result)
            );
            assert_eq!(reader.group().client_name(entry.context.client), Some("single"));
            assert!(entry.context.time > 1_700_000_000_000_000_000);
        }
    }
    assert!(matches!(soon(writer.follow(0).next()).await, Err(Error::Forbidden)));
    assert!(matches!(soon(reader.follow(99).next()).await, Err(Error::BeyondEnd { position: 99, end: 3 })));
    assert!(matches!(writer.snapshot().await, Err(Error::Forbidden)));
    replicas.remove(0).shutdown().await.unwrap();
    assert!(matches!(soon(followers[1].next()).await, Err(Error::Stopped)));
}

#[tokio::test]
async fn a_follower_that_is_too_late_holds_up_nobody_and_begins_from_a_snapshot() {
    let home = Home::with(|plan| plan.log_mib(1));
    let mut replicas = home.start_all::<Bank>().await;
    let client = home.client("app").await.unwrap();
    let followers = [client.follow(0), replicas[0].follow(0)];
    count(&client, 1..=2).await;
    for _ in 0..20 {
        client.submit(vec![9; 200_000]).await.unwrap();
    }
    replicas.pop().unwrap().shutdown().await.unwrap();
    home.replace("d").await;
    let newcomer = home.start::<Bank>("d").await.unwrap();
    soon(newcomer.ready()).await.unwrap();
    for mut follower in followers.into_iter().chain([newcomer.follow(0)]) {
        while soon(follower.next()).await.is_ok() {}
        assert!(matches!(soon(follower.next()).await, Err(Error::TooLate { position: ..10, first: 10.. })));
    }
    assert_eq!(soon(newcomer.follow(20).next()).await.unwrap()[0].operation.len(), 200_000);
    let (bank, position) = client.snapshot().await.unwrap();
    count(&client, [3]).await;
    assert_eq!((bank.accounts["ann"], entries_until(&mut client.follow(position), 3).await.len()), (2, 1));
}

/// Gives a wrong result for the second deposit.
struct Faulty(Replicated<Bank>);

impl Service for Faulty {
    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        let result = self.0.execute(context, operation, state);
        if let [start @ .., 2] = &result[..] { [start, &[0]].concat().into() } else { result }
    }
}

#[tokio::test]
async fn wrong_results_of_a_replica_reach_no_client_and_are_replaced() {
    let home = Home::new();
    let mut replicas = home.start_all::<Bank>().await;
    replicas.remove(0).shutdown().await.unwrap();
    let faulty =
        Replica::start_service(home.file(), home.path("a"), Faulty(Replicated::new().unwrap()), |_| {})
            .await
            .unwrap();
    let client = home.client("app").await.unwrap();
    let mut local = faulty.follow(0);
    count(&client, 1..=3).await;
    let right = entries_until(&mut client.follow(0), 3).await;
    assert_eq!(right[1].command::<Bank>().unwrap().unwrap().1, Ok(2));
    assert_ne!(entries_until(&mut local, 3).await, right);
    count(&client, 4..=20).await;
    while soon(local.next()).await.is_ok() {}
    assert!(matches!(local.next().await, Err(Error::Diverged(0))));
    assert_eq!(entries_until(&mut faulty.follow(0), 20).await[..3], right);
}

#[tokio::test]
async fn a_wrong_result_does_not_outlast_a_transfer_that_skips_its_checkpoint() {
    let home = Home::new();
    let mut replicas = home.start_all::<Bank>().await;
    replicas.pop().unwrap().shutdown().await.unwrap();
    let start =
        || Replica::start_service(home.file(), home.path("d"), Faulty(Replicated::new().unwrap()), |_| {});
    let faulty = start().await.unwrap();
    let client = home.client("app").await.unwrap();
    count(&client, 1..=3).await;
    let wrong = entries_until(&mut faulty.follow(0), 3).await;
    faulty.shutdown().await.unwrap();
    count(&client, 4..=60).await;
    let right = entries_until(&mut client.follow(0), 60).await;
    assert_ne!(wrong, right[..3]);
    // After a restart, the others can send their state, but not the batches before it.
    for name in &NAMES[..3] {
        replicas.remove(0).shutdown().await.unwrap();
        replicas.push(home.start(name).await.unwrap());
    }

    let faulty = start().await.unwrap();
    soon(faulty.state().await.unwrap().wait_for(|state| state.position == 60)).await.unwrap();
    soon(faulty.ready()).await.unwrap();
    assert_eq!(entries_until(&mut faulty.follow(0), 60).await, right);

    faulty.shutdown().await.unwrap();
    let repaired = home.start::<Bank>("d").await.unwrap();
    assert!(matches!(soon(repaired.follow(3).next()).await, Err(Error::Diverged(..2))));
    assert_eq!(entries_until(&mut repaired.follow(40), 60).await, right[40..]);
}

struct Verbose;

impl Service for Verbose {
    fn execute(&self, _: &Context, _: &[u8], _: &mut State) -> Bytes {
        vec![1; 100_000].into()
    }
}

/// A restart holds all results since the last copy of the state in memory.
#[tokio::test]
async fn large_results_of_small_operations_bring_a_checkpoint_forward() {
    let home = Home::new();
    let mut replicas = Vec::new();
    for name in NAMES {
        let starting = Replica::start_service(home.file(), home.path(name), Verbose, |setup| {
            setup.settings.snapshot_bytes_min = 64 << 10
        });
        replicas.push(starting.await.unwrap());
    }
    let client = home.client("single").await.unwrap();
    for _ in 0..3 {
        client.submit(vec![0]).await.unwrap();
    }
    soon(replicas[0].handle().status().wait_for(|status| status.stable.0 > 0)).await.unwrap();
}
