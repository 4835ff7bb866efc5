//! What an operator does.

use super::*;

#[tokio::test]
async fn a_client_is_added_by_its_public_key_and_removed() {
    let home = Home::new();
    let _replicas = home.start_all::<Bank>().await;
    create_key(home.path("elsewhere")).unwrap();
    fs::create_dir(home.path("new")).unwrap();
    fs::copy(home.path("elsewhere/public.key"), home.path("new/public.key")).unwrap();
    let before = fs::read(home.file()).unwrap();
    let operator = home.operator().await;
    for _ in 0..2 {
        fs::write(home.file(), &before).unwrap(); // as if the first attempt had been interrupted
        operator.add_client("new", Role::shared(2)).await.unwrap();
    }
    assert_eq!(fs::read_dir(home.path("new")).unwrap().count(), 1);
    let clients = [home.client("elsewhere").await.unwrap(), home.client("elsewhere").await.unwrap()];
    assert_eq!(clients[0].group().chain().latest().number, 1);
    for (client, balance) in clients.iter().cycle().zip(1..=4) {
        count(client, [balance]).await;
    }

    fs::copy(home.file(), home.path("stale.toml")).unwrap();
    operator.remove_client("new").await.unwrap();
    soon(async { while !matches!(deposit(&clients[0]).await.unwrap_err(), Error::Removed) {} }).await;
    assert!(matches!(soon(clients[0].follow(0).next()).await, Err(Error::Forbidden)));
    fails_with(
        Client::<Bank>::connect(home.path("stale.toml"), home.path("elsewhere")).await,
        "the operator has removed",
    );
    fails_with(operator.add_client("new", Role::default()).await, "has or had this key");
    count(&home.client("app").await.unwrap(), [5]).await;
}

#[tokio::test]
async fn the_state_and_the_log_outlast_all_their_replicas() {
    let home = Home::new();
    let mut replicas = home.start_all::<Bank>().await;
    let client = home.client("app").await.unwrap();
    let mut follower = client.follow(0);
    fails_with(home.operator().await.replace_replica("a", &free_address()).await, "has or had this key");
    for (name, balance) in NAMES.into_iter().zip(1..) {
        replicas.remove(0).shutdown().await.unwrap();
        count(&client, [balance]).await;
        home.replace(name).await;
        replicas.push(home.start(name).await.unwrap());
        soon(replicas[3].ready()).await.unwrap();
    }
    count(&client, [5]).await;
    assert_eq!(entries_until(&mut replicas[3].follow(0), 5).await, entries_until(&mut follower, 5).await);
}

#[tokio::test]
async fn another_group_goes_on_from_a_backup_with_every_answered_command() {
    let home = Home::new();
    let _replicas = home.start_all::<Bank>().await;
    let client = home.client("app").await.unwrap();
    for letter in "bcdefgh".chars() {
        client.call(Deposit(letter.to_string().repeat(200_000), 1)).await.unwrap().unwrap(); // more than one part
    }
    count(&client, 1..=3).await;
    home.operator().await.backup(home.path("backup")).await.unwrap();

    let restored = Home::with(|plan| plan.restore(home.path("backup")));
    fs::remove_file(restored.path("a/initial.backup")).unwrap();
    fails_with(restored.start::<Bank>("a").await, "initial.backup");
    fs::copy(home.path("backup"), restored.path("a/initial.backup")).unwrap();
    for balance in 4..=5 {
        let replicas = restored.start_all::<Bank>().await;
        count(&restored.client("single").await.unwrap(), [balance]).await;
        for replica in replicas {
            replica.shutdown().await.unwrap();
        }
    }
}

#[tokio::test]
async fn an_outdated_group_file_hides_no_client_from_the_operator() {
    let home = Home::new();
    let _replicas = home.start_all::<Bank>().await;
    let outdated = fs::read(home.file()).unwrap();
    home.operator().await.add_client("web", Role::shared(2)).await.unwrap();
    fs::write(home.file(), outdated).unwrap();
    let operator = home.operator().await;
    fails_with(operator.remove_client("single").await, "now listed as unnamed-9");
    operator.remove_client("single").await.unwrap();
    operator.add_client("web", Role::shared(2)).await.unwrap();
    assert!(!fs::read_to_string(home.file()).unwrap().contains("unnamed"));
}

#[tokio::test]
async fn of_two_changes_at_once_from_two_copies_of_the_file_the_later_one_notices_the_other() {
    let home = Home::new();
    let _replicas = home.start_all::<Bank>().await;
    let mut operators = Vec::new();
    for desk in ["here", "there"] {
        create_key(home.path(desk).join("web")).unwrap();
        let copy = home.path(desk).join("group.toml");
        fs::copy(home.file(), &copy).unwrap();
        operators.push(Operator::connect(copy, home.path("operator")).await.unwrap());
    }
    let add = |desk: usize| operators[desk].add_client("web", Role::default());
    let ((Ok(()), later) | (later, Ok(()))) = tokio::join!(add(0), add(1)) else {
        panic!("both have failed")
    };
    fails_with(later, "it has missed a change");
}
