//! Tests remarks, which reach the client beside the result.

use quorate_pbft::service::REMARK_BYTES_MAX;

use super::*;

async fn remark_on(client: &Client, text: &[u8]) -> Bytes {
    let operation = Bytes::from([&[1], text].concat());
    let invoked = client.call(Call::new(operation).deadline(PATIENCE)).await;
    invoked.expect("the group answers").remark
}

#[tokio::test]
async fn a_client_receives_what_the_service_remarks_on_its_operation() {
    let mut cluster = Cluster::start(true).await;
    let client = cluster.client(0);
    assert_eq!(remark_on(&client, b"").await, "");
    let both = tokio::join!(remark_on(&client, b"one"), remark_on(&client, b"two"));
    assert_eq!((&both.0[..], &both.1[..]), (&b"one"[..], &b"two"[..]), "each operation has its own");
    let longest = vec![7; REMARK_BYTES_MAX];
    assert_eq!(remark_on(&client, &longest).await, longest);
    assert_eq!(remark_on(&client, &[longest, vec![7]].concat()).await, "", "longer ones are not sent");

    // Any quorum is enough, and what a replica executes again after a restart is not remarked on again.
    cluster.stop(2).await;
    assert_eq!(remark_on(&client, b"three replicas").await, "three replicas");
    cluster.start_replica(2, false).await;
    assert_eq!(remark_on(&client, b"four replicas").await, "four replicas");
}
