//! Connections to running pods: the cluster service's side of [`quorate_transport::pod::attach`].
//!
//! A pod receives its function's module over this connection. A `ConfigMap` holds at most 1 MiB, and the
//! cluster service would have to remove it with the last pod.

use quorate_formats::hex;
use quorate_transport::{
    network::{Network, Stream},
    pod::{
        FromPod, ToPod,
        attach::{LINE_BYTES_MAX, SILENCE},
    },
    tls::Name,
};
use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf},
    sync::{mpsc, watch},
    time::timeout,
};

/// The time limit for establishing a connection.
const CONNECT: Duration = Duration::from_secs(2);

/// The first pause between two attempts to connect, which doubles with each attempt, and its upper limit. New
/// pods listen soon.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// The interval at which a pod is asked whether it is alive.
const ASK: Duration = Duration::from_secs(1);

/// A pod that has said nothing for this long no longer answers. Its connection stays for [`SILENCE`].
const QUIET: Duration = Duration::from_secs(3);

/// The largest number of messages on one connection. A pod sends a few messages, and a worker one more for each of up
/// to 100 replacements of its replicas. It repeats all of them on each connection. If there are more, the connection is
/// closed and opened again after a pause.
const MESSAGES_MAX: usize = 256;

/// An event on a pod's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ConnectionEvent {
    /// The pod answers.
    Connected,
    /// The pod sent a message.
    Message(FromPod),
    /// The pod no longer answers.
    Lost,
}

/// The latest message of each kind to a pod, and the file with the module that it needs to start.
pub(super) type Messages = (watch::Receiver<Vec<ToPod>>, watch::Receiver<Option<PathBuf>>);

/// Maintains a connection to the pod at `address` until the future is dropped. The pod must prove its
/// identity. All events are reported for `object`.
pub(super) async fn maintain_connection(
    object: String,
    (network, pod): (Network, Name),
    address: SocketAddr,
    messages: Messages,
    events: mpsc::Sender<(String, ConnectionEvent)>,
) {
    let mut pause = PAUSE.0;
    loop {
        if let Ok(Ok(stream)) = timeout(CONNECT, network.dial(address, &pod)).await {
            let report = async |what| events.send((object.clone(), what)).await;
            if report(ConnectionEvent::Connected).await.is_err() {
                return;
            }
            let (from, to) = tokio::io::split(stream);
            let received = tokio::select! {
                () = send(to, messages.clone()) => 0,
                received = receive(from, address.ip(), &object, &events) => received,
            };
            if report(ConnectionEvent::Lost).await.is_err() {
                return;
            }
            if received > 0 && received < MESSAGES_MAX {
                pause = PAUSE.0;
            }
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE.1);
    }
}

/// Sends the latest message of each kind, and asks regularly whether the pod is alive.
async fn send(mut to: WriteHalf<Stream>, (mut messages, mut module): Messages) {
    let mut ask = tokio::time::interval_at(tokio::time::Instant::now() + ASK, ASK);
    messages.mark_changed();
    module.mark_changed();
    loop {
        let lines = tokio::select! {
            changed = messages.changed() => {
                if changed.is_err() {
                    return;
                }
                let line = |message| serde_json::to_string(message).expect("plain strings serialise") + "\n";
                messages.borrow_and_update().iter().map(line).collect()
            }
            Ok(()) = module.changed() => {
                let path = module.borrow_and_update().clone();
                if let Some(path) = path && let Err(error) = send_module(&mut to, &path).await {
                    return tracing::warn!(path = %path.display(), %error, "can't send a module to a pod");
                }
                continue;
            }
            _ = ask.tick() => "\n".to_owned(),
        };
        if to.write_all(lines.as_bytes()).await.is_err() {
            return;
        }
    }
}

/// Sends a module in parts that fit into lines. After each, it asks whether the pod is alive. Otherwise a transfer that takes
/// longer than [`SILENCE`] would lose its connection, and begin again for ever.
async fn send_module(to: &mut WriteHalf<Stream>, path: &Path) -> std::io::Result<()> {
    const PART: usize = 24 << 10;
    let module = tokio::fs::read(path).await?;
    for (number, part) in module.chunks(PART).enumerate() {
        let message = ToPod::Module { at: number * PART, part: hex::encode(part) };
        let lines = serde_json::to_string(&message).expect("plain strings serialise") + "\n\n";
        to.write_all(lines.as_bytes()).await?;
        // Several pods may need a large module at once. The service has to go on with its other work.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Receives messages until the connection ends, and returns their number.
async fn receive(
    from: ReadHalf<Stream>,
    address: IpAddr,
    object: &str,
    events: &mpsc::Sender<(String, ConnectionEvent)>,
) -> usize {
    let mut reader = BufReader::new(from);
    let mut line = Vec::new();
    let mut received = 0;
    let report = async |what| events.send((object.to_owned(), what)).await.is_ok();
    while received < MESSAGES_MAX {
        line.clear();
        let mut bounded = (&mut reader).take(LINE_BYTES_MAX);
        // A read that is cancelled leaves its bytes in the line.
        if timeout(QUIET, bounded.read_until(b'\n', &mut line)).await.is_err() {
            let is_back = report(ConnectionEvent::Lost).await
                && timeout(SILENCE, bounded.read_until(b'\n', &mut line)).await.is_ok()
                && line.ends_with(b"\n");
            if !is_back || !report(ConnectionEvent::Connected).await {
                return received;
            }
        }
        if !line.ends_with(b"\n") {
            return received;
        }
        if line == b"\n" {
            continue;
        }
        received += 1;
        match serde_json::from_slice(&line) {
            Ok(message) => {
                let message = seen_from_outside(message, address);
                if !report(ConnectionEvent::Message(message)).await {
                    return received;
                }
            }
            Err(error) => tracing::warn!(object, %error, "skipped a malformed line from the pod"),
        }
    }
    received
}

/// Replaces the host in the addresses that a pod reports by its real address. The pod only knows its ports,
/// and a Byzantine one can't redirect others to another host.
fn seen_from_outside(message: FromPod, address: IpAddr) -> FromPod {
    let at = |listens: String| match listens.parse::<SocketAddr>() {
        Ok(listens) => SocketAddr::new(address, listens.port()).to_string(),
        Err(_) => listens,
    };
    match message {
        FromPod::Listening { address, transport } => {
            FromPod::Listening { address: at(address), transport: transport.map(at) }
        }
        message => message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    const PATIENCE: Duration = Duration::from_secs(20);

    async fn next(events_received: &mut mpsc::Receiver<(String, ConnectionEvent)>) -> ConnectionEvent {
        let (object, event) = timeout(PATIENCE, events_received.recv()).await.expect("in time").unwrap();
        assert_eq!(object, "quorate-add-0-worker-1");
        event
    }

    #[tokio::test]
    async fn a_connection_receives_messages_sends_the_latest_ones_and_is_restored() {
        let pod = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (tell, messages) = watch::channel(Vec::new());
        let (events, mut events_received) = mpsc::channel(16);
        let address = pod.local_addr().unwrap();
        let to = (Network::plain(), Name::of_pod("add-0-worker"));
        let (_needs, needed) = watch::channel(None);
        let messages = (messages, needed);
        let connection =
            tokio::spawn(maintain_connection("quorate-add-0-worker-1".into(), to, address, messages, events));
        let (stream, _) = pod.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        let message = "{\"listening\":{\"address\":\"0.0.0.0:7401\",\"transport\":\"0.0.0.0:7402\"}}\n";
        stream.get_mut().write_all(message.as_bytes()).await.unwrap();
        assert_eq!(next(&mut events_received).await, ConnectionEvent::Connected);
        let listening =
            FromPod::Listening { address: "127.0.0.1:7401".into(), transport: Some("127.0.0.1:7402".into()) };
        assert_eq!(next(&mut events_received).await, ConnectionEvent::Message(listening));
        let peers = |port: u16| ToPod::Peers { transports: vec![Some(format!("10.0.0.1:{port}"))] };
        tell.send_replace(vec![peers(1)]);
        let mut line = String::new();
        stream.read_line(&mut line).await.unwrap();
        assert_eq!(serde_json::from_str::<ToPod>(&line).unwrap(), peers(1));
        drop(stream);
        assert_eq!(next(&mut events_received).await, ConnectionEvent::Lost);
        let (stream, _) = pod.accept().await.unwrap();
        assert_eq!(next(&mut events_received).await, ConnectionEvent::Connected);
        // After a reconnection, everything is sent again.
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).await.unwrap();
        assert_eq!(serde_json::from_str::<ToPod>(&line).unwrap(), peers(1));
        connection.abort();
    }

    #[tokio::test]
    async fn a_pod_that_needs_a_module_receives_it_in_lines_that_it_reads() {
        let pod = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let folder = tempfile::tempdir().unwrap();
        let (path, module) = (folder.path().join("module.wasm"), [7; 25 << 10]);
        std::fs::write(&path, module).unwrap();
        let ((_messages, messages), (_needs, needed)) =
            (watch::channel(Vec::new()), watch::channel(Some(path)));
        let (events, _received) = mpsc::channel(16);
        let to = (Network::plain(), Name::of_pod("add-0-worker"));
        let address = pod.local_addr().unwrap();
        let connection = tokio::spawn(maintain_connection(
            "quorate-add-0-worker-1".into(),
            to,
            address,
            (messages, needed),
            events,
        ));
        let (stream, _) = pod.accept().await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        let mut received = Vec::new();
        while received.len() < module.len() {
            let line = lines.next_line().await.unwrap().expect("there is more");
            assert!(line.len() < usize::try_from(LINE_BYTES_MAX).unwrap());
            let Ok(ToPod::Module { at, part }) = serde_json::from_str(&line) else { panic!("{line}") };
            assert_eq!(at, received.len());
            received.extend(hex::decode(&part).unwrap());
            let next = lines.next_line().await.unwrap();
            assert!(next.is_some_and(|line| line.is_empty()), "the pod is asked during a transfer, too");
        }
        assert_eq!(received, module);
        connection.abort();
    }

    #[tokio::test]
    async fn the_proofs_of_all_replacements_arrive_on_one_connection() {
        let pod = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ((_messages, messages), (_needs, needed)) = (watch::channel(Vec::new()), watch::channel(None));
        let (events, mut received) = mpsc::channel(16);
        let (object, address) = ("quorate-add-0-worker-1".into(), pod.local_addr().unwrap());
        let to = (Network::plain(), Name::of_pod("add-0-worker"));
        let connection = tokio::spawn(maintain_connection(object, to, address, (messages, needed), events));
        let (mut stream, _) = pod.accept().await.unwrap();
        assert_eq!(next(&mut received).await, ConnectionEvent::Connected);
        let proofs = (0..100).map(|number| FromPod::Succeeded { succession: format!("{number:02x}") });
        for message in proofs.chain([FromPod::Ready]) {
            stream.write_all((serde_json::to_string(&message).unwrap() + "\n").as_bytes()).await.unwrap();
            assert_eq!(next(&mut received).await, ConnectionEvent::Message(message));
        }
        connection.abort();
    }

    #[tokio::test]
    async fn a_pod_that_falls_silent_is_lost_until_it_speaks_on_the_same_connection() {
        let pod = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ((_messages, messages), (_needs, needed)) = (watch::channel(Vec::new()), watch::channel(None));
        let (events, mut received) = mpsc::channel(16);
        let (object, address) = ("quorate-add-0-worker-1".into(), pod.local_addr().unwrap());
        let to = (Network::plain(), Name::of_pod("add-0-worker"));
        let connection = tokio::spawn(maintain_connection(object, to, address, (messages, needed), events));
        let (mut stream, _) = pod.accept().await.unwrap();
        stream.write_all(b"\"rea").await.unwrap();
        assert_eq!(next(&mut received).await, ConnectionEvent::Connected);
        assert_eq!(next(&mut received).await, ConnectionEvent::Lost);
        stream.write_all(b"dy\"\n").await.unwrap();
        assert_eq!(next(&mut received).await, ConnectionEvent::Connected);
        assert_eq!(next(&mut received).await, ConnectionEvent::Message(FromPod::Ready));
        connection.abort();
    }

    #[test]
    fn the_reported_host_is_replaced_by_the_real_address() {
        let message = |address: &str| FromPod::Listening { address: address.into(), transport: None };
        let at: IpAddr = "10.0.0.4".parse().unwrap();
        for (says, reached) in [
            ("0.0.0.0:7401", "10.0.0.4:7401"),
            ("10.9.9.9:80", "10.0.0.4:80"),
            ("[::]:7401", "10.0.0.4:7401"),
        ] {
            assert_eq!(seen_from_outside(message(says), at), message(reached));
        }
        assert_eq!(seen_from_outside(FromPod::Ready, at), FromPod::Ready);
    }
}
