//! Connections between a pod and the cluster service over TCP, with the same lines as over pipes.
//!
//! A new connection receives all former lines of the pod, and then the new ones. The pod accepts lines from
//! every connection, and the latest one wins. It answers an empty line with an empty line, so that both sides
//! know that the other one is alive. The pod continues when a connection ends; only SIGTERM ends it.

use super::{Attachment, FromPod, LatestMessages};
use crate::{
    network::{Incoming, Network, Stream},
    tls::Role,
};
use quorate_process::shutdown;
use std::{mem::discriminant, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf},
    net::TcpListener,
    sync::{Semaphore, mpsc, watch},
};

/// The most connections: one from the leading cluster service, and others from former leaders.
const CONNECTIONS_MAX: usize = 8;

/// A longer line is malformed and ends the connection.
pub const LINE_BYTES_MAX: u64 = 64 << 10;

/// A connection that is silent for this long counts as dead.
pub const SILENCE: Duration = Duration::from_secs(30);

/// Listens for connections and for SIGTERM.
///
/// # Errors
/// When the pod can't listen at the address.
pub async fn listen(address: SocketAddr, replicas: u32, network: &Network) -> std::io::Result<Attachment> {
    let asked_to_end = shutdown::asked_to_end();
    let listener = TcpListener::bind(address).await?;
    let (end, ended) = watch::channel(false);
    tokio::spawn(async move {
        asked_to_end.await;
        end.send_replace(true);
    });
    Ok(attachment(network.listen(listener, "attach", &[Role::Control])?, replicas, ended))
}

/// The messages that a new connection receives, each with its number.
type Sent = Vec<(u64, FromPod)>;

/// Adds a message. A report that can recur without end replaces the former one of its kind.
fn keep(sent: &mut Sent, message: &FromPod) {
    let number = sent.last().map_or(0, |(number, _)| *number) + 1;
    if matches!(
        message,
        FromPod::Backlog { .. }
            | FromPod::FailedAlarms { .. }
            | FromPod::Installed { .. }
            | FromPod::Volume(_)
    ) {
        sent.retain(|(_, former)| discriminant(former) != discriminant(message));
    }
    sent.push((number, message.clone()));
}

fn attachment(listener: Incoming, replicas: u32, ended: watch::Receiver<bool>) -> Attachment {
    let (sender, sent) = watch::channel(Vec::new());
    let send = move |message: &FromPod| sender.send_modify(|sent| keep(sent, message));
    let (latest, attachment) = LatestMessages::new(replicas, Box::new(send), ended);
    tokio::spawn(accept(listener, sent, Arc::new(latest)));
    attachment
}

async fn accept(mut listener: Incoming, sent: watch::Receiver<Sent>, latest: Arc<LatestMessages>) {
    let free = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Some(stream) = listener.next().await {
        let Ok(place) = Arc::clone(&free).try_acquire_owned() else {
            tracing::warn!("refused a connection: there are already {CONNECTIONS_MAX}");
            continue;
        };
        let (sent, latest) = (sent.clone(), Arc::clone(&latest));
        tokio::spawn(async move {
            serve(stream, sent, latest).await;
            drop(place);
        });
    }
}

/// Serves a connection until it ends or sends a malformed line.
async fn serve(stream: Stream, sent: watch::Receiver<Sent>, latest: Arc<LatestMessages>) {
    let (from, to) = tokio::io::split(stream);
    let (answer, asked) = mpsc::channel(1);
    tokio::select! {
        () = send(to, sent, asked) => {}
        () = receive(from, latest, answer) => {}
    }
}

async fn send(mut to: WriteHalf<Stream>, mut sent: watch::Receiver<Sent>, mut asked: mpsc::Receiver<()>) {
    let mut written = 0;
    loop {
        let mut lines = String::new();
        {
            let sent = sent.borrow_and_update();
            for (number, message) in &sent[sent.partition_point(|(number, _)| *number <= written)..] {
                written = *number;
                lines.push_str(&serde_json::to_string(message).expect("plain strings serialise"));
                lines.push('\n');
            }
        }
        if !lines.is_empty() && to.write_all(lines.as_bytes()).await.is_err() {
            return;
        }
        let result = tokio::select! {
            // The channel closes when the pod ends.
            changed = sent.changed() => changed.map_err(|_| ()),
            Some(()) = asked.recv() => to.write_all(b"\n").await.map_err(|_| ()),
        };
        if result.is_err() {
            return;
        }
    }
}

async fn receive(from: ReadHalf<Stream>, latest: Arc<LatestMessages>, answer: mpsc::Sender<()>) {
    let mut reader = BufReader::new(from);
    let mut line = Vec::new();
    loop {
        line.clear();
        let mut bounded = (&mut reader).take(LINE_BYTES_MAX);
        match tokio::time::timeout(SILENCE, bounded.read_until(b'\n', &mut line)).await {
            Ok(Ok(_)) if line.ends_with(b"\n") => {}
            _ => return,
        }
        if line == b"\n" {
            // A waiting answer is enough for several empty lines.
            let _ = answer.try_send(());
            continue;
        }
        match serde_json::from_slice(&line) {
            Ok(message) => latest.update(message),
            Err(error) => return tracing::warn!(%error, "closed a connection after a malformed line"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{ModuleFile, PodSpec, ToPod},
        *,
    };
    use quorate_formats::hex;
    use tokio::net::TcpStream;

    async fn pod() -> (Attachment, SocketAddr, watch::Sender<bool>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (end, ended) = watch::channel(false);
        let incoming = Network::plain().listen(listener, "attach", &[]).unwrap();
        (attachment(incoming, 4, ended), address, end)
    }

    fn listening() -> FromPod {
        FromPod::Listening { address: "0.0.0.0:7401".into(), transport: None }
    }

    #[test]
    fn only_the_latest_report_of_a_kind_is_kept() {
        let (mut sent, report) = (Sent::new(), FromPod::FailedAlarms { failed: None });
        [&report, &FromPod::Ready, &report, &report].into_iter().for_each(|message| keep(&mut sent, message));
        assert_eq!(sent, [(2, FromPod::Ready), (4, report)]);
    }

    async fn line(reader: &mut BufReader<TcpStream>) -> String {
        let mut line = String::new();
        let read = tokio::time::timeout(Duration::from_secs(20), reader.read_line(&mut line));
        read.await.expect("in time").unwrap();
        line
    }

    #[tokio::test]
    async fn a_later_connection_receives_all_messages_and_the_latest_received_one_wins() {
        let (mut pod, address, _end) = pod().await;
        (pod.send)(&listening());
        let mut first = BufReader::new(TcpStream::connect(address).await.unwrap());
        assert_eq!(
            line(&mut first).await,
            "{\"listening\":{\"address\":\"0.0.0.0:7401\",\"transport\":null}}\n"
        );
        (pod.send)(&FromPod::Ready);
        assert_eq!(line(&mut first).await, "\"ready\"\n");
        drop(first);
        let mut second = BufReader::new(TcpStream::connect(address).await.unwrap());
        assert!(line(&mut second).await.starts_with("{\"listening\""));
        assert_eq!(line(&mut second).await, "\"ready\"\n");
        for port in 1..=2 {
            let message =
                ToPod::Peers { transports: vec![Some(format!("10.0.0.1:{port}")), None, None, None] };
            let text = format!("{}\n", serde_json::to_string(&message).unwrap());
            second.get_mut().write_all(text.as_bytes()).await.unwrap();
        }
        let last = |peers: &Vec<Option<String>>| peers[0].as_deref() == Some("10.0.0.1:2");
        pod.peers.wait_for(last).await.unwrap();
        assert!(!*pod.ended.borrow(), "the pod continues when a connection ends");
    }

    #[tokio::test]
    async fn a_pod_waits_for_the_whole_module_of_its_function() {
        let (attachment, address, _end) = pod().await;
        let mut spec = PodSpec::plain("price-v1");
        let file = ModuleFile { bytes: 5, ..ModuleFile::default() };
        spec.module = Some(file);
        let part = |at: usize, part: &[u8]| {
            let message = ToPod::Module { at, part: hex::encode(part) };
            serde_json::to_string(&message).unwrap() + "\n"
        };
        // The first connection breaks in the middle, and the next one begins again.
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(part(0, b"abc").as_bytes()).await.unwrap();
        attachment.module.clone().wait_for(|module| module.len() == 3).await.unwrap();
        drop(stream);
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all((part(0, b"abc") + &part(3, b"de")).as_bytes()).await.unwrap();
        spec.receive(&attachment).await;
        assert_eq!(spec.module.unwrap().received.as_deref(), Some(&b"abcde"[..]));
    }

    #[tokio::test]
    async fn an_empty_line_is_answered_with_one() {
        let (_pod, address, _end) = pod().await;
        let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
        stream.get_mut().write_all(b"\n").await.unwrap();
        assert_eq!(line(&mut stream).await, "\n");
    }

    #[tokio::test]
    async fn a_malformed_line_ends_the_connection_and_not_the_pod() {
        let (pod, address, _end) = pod().await;
        let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
        stream.get_mut().write_all(b"GET / HTTP/1.1\n").await.unwrap();
        assert_eq!(line(&mut stream).await, "");
        (pod.send)(&FromPod::Ready);
        let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
        assert_eq!(line(&mut stream).await, "\"ready\"\n");
    }
}
