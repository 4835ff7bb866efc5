//! A client of server-sent events.

use crate::{PATIENCE, http::token_for};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    net::TcpStream,
    time::timeout,
};

const BOOKMARK: &str = "event: quorate cursor";

/// A stream of events. It speaks HTTP/1.0, which has no chunks.
#[derive(Debug)]
pub struct Follower {
    lines: Lines<BufReader<TcpStream>>,
    /// The head of the response.
    pub head: String,
    /// The last id.
    pub cursor: String,
}

impl Follower {
    /// Opens a stream at a gateway. Each line of `headers` ends with a line break.
    ///
    /// # Panics
    /// When the response is no stream of events.
    pub async fn open(gateway: &str, path: &str, headers: &str) -> Self {
        let address = gateway.trim_start_matches("http://");
        let token =
            token_for(gateway).map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        let mut stream = TcpStream::connect(address).await.expect("the gateway listens");
        let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n{token}{headers}\r\n");
        stream.write_all(request.as_bytes()).await.expect("it is sent");
        let mut follower =
            Self { lines: BufReader::new(stream).lines(), head: String::new(), cursor: String::new() };
        follower.head = follower.block().await;
        assert!(
            follower.head.contains(" 200 ") && follower.head.contains("text/event-stream"),
            "{}",
            follower.head
        );
        if !path.contains("after=") && !headers.to_ascii_lowercase().contains("last-event-id") {
            assert!(follower.block().await.starts_with(BOOKMARK), "a client without a cursor gets one");
        }
        follower
    }

    /// The lines up to an empty one, without the id, comments and the time for retries.
    async fn block(&mut self) -> String {
        let mut lines = Vec::new();
        loop {
            let line = timeout(PATIENCE, self.lines.next_line()).await.expect("a line").expect("it is read");
            match line.expect("the stream goes on") {
                line if line.is_empty() => return lines.join(", "),
                line if line.starts_with("id: ") => self.cursor = line["id: ".len()..].into(),
                line if line.starts_with(':') || line.starts_with("retry: ") => {}
                line => lines.push(line),
            }
        }
    }

    /// The lines of the next event with commas between them, such as `event: a, data: 1`.
    ///
    /// # Panics
    /// When there is none in time.
    pub async fn next(&mut self) -> String {
        let event = async {
            loop {
                if let Some(event) = Some(self.block().await).filter(|block| !block.starts_with(BOOKMARK)) {
                    return event;
                }
            }
        };
        timeout(PATIENCE, event).await.expect("an event")
    }
}
