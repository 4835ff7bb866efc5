//! Several processes with one client's key.

use tokio::task::JoinSet;

use super::*;

#[tokio::test]
async fn processes_that_start_together_work_side_by_side_up_to_their_number() {
    let home = Home::new();
    let mut replicas = home.start_all::<Bank>().await;
    for round in 0..2 {
        let processes =
            (0..4).map(|_| Client::connect(home.file(), home.path("app"))).map(|connecting| async {
                let client = connecting.await.unwrap();
                for _ in 0..5 {
                    deposit(&client).await.unwrap();
                }
                client
            });
        let mut clients = processes.collect::<JoinSet<_>>().join_all().await;
        assert!(matches!(home.client("app").await, Err(Error::NoSeat(4))));
        clients.pop();
        clients.push(home.client("app").await.unwrap());
        for (client, balance) in clients.iter().zip(24 * round + 21..) {
            count(client, [balance]).await;
        }
        replicas.truncate(3);
    }
}

#[tokio::test]
async fn a_key_that_is_not_shared_ends_its_former_process() {
    let home = Home::new();
    let _replicas = home.start_all::<Bank>().await;
    let former = home.client("single").await.unwrap();
    count(&former, [1]).await;
    let later = home.client("single").await.unwrap();
    count(&later, [2]).await;
    fails_with(deposit(&former).await, "another process has taken over");
    assert!(!deposit(&former).await.unwrap_err().is_in_doubt());
    count(&later, [3]).await;
}
