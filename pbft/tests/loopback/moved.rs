//! A replica gets another address.

use super::{Ipv4Addr, Loopback, PATIENCE, Pages, ReplicaId, TcpListener, timeout};

#[tokio::test]
async fn its_new_address_is_dialled_although_the_former_connections_stay_open() {
    let mut group = Loopback::new();
    group.begin(Pages, None).await;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    group.book.send_modify(|book| book.set(ReplicaId(3), listener.local_addr().unwrap()));
    timeout(PATIENCE, listener.accept()).await.expect("another replica connects").unwrap();
}
