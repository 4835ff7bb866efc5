//! A web server for the requests of functions.

use crate::{Http, PATIENCE, eventually};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// It responds with the status in the path, to `/flaky` first with 503, and to `/silent` never. To `/held` it
/// responds with 200 when it gets another request, and 429 and 503 ask for a long pause. The first request to `/lost` gets no
/// response, and later ones get 404.
#[derive(Debug)]
pub struct Partner {
    /// Its scheme, host and port.
    pub origin: String,
    requests: Arc<Mutex<Vec<String>>>,
    _tasks: JoinSet<()>,
}

impl Partner {
    /// Starts one on the loopback interface.
    pub async fn start() -> Self {
        Self::on("localhost", "127.0.0.1:0").await
    }

    /// Starts one that is known by a host name.
    ///
    /// # Panics
    /// When the address is taken.
    pub async fn on(host: &str, address: &str) -> Self {
        let listener = TcpListener::bind(address).await.expect("a port");
        let origin = format!("http://{host}:{}", listener.local_addr().expect("it is bound").port());
        let (requests, mut tasks) = (Arc::new(Mutex::new(Vec::<String>::new())), JoinSet::new());
        let seen = Arc::clone(&requests);
        tasks.spawn(async move {
            let (mut open, mut held) = (Vec::new(), None::<TcpStream>);
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n")
                    && let Ok(byte) = stream.read_u8().await
                {
                    head.push(byte);
                }
                let head = String::from_utf8(head).expect("it is a text");
                let path = head.split([' ', '/']).nth(2).unwrap_or_default().to_owned();
                let key = header(&head, "authorization").to_owned();
                let is_first = {
                    let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
                    seen.push(head);
                    seen.iter().filter(|head| head.contains(&format!(" /{path} "))).count() == 1
                };
                let status = match (&*path, is_first) {
                    ("flaky", true) => "503",
                    ("flaky", false) => "200",
                    ("lost", true) => continue,
                    ("lost", false) => "404",
                    (status, _) => status,
                };
                if let Some(mut held) = held.take() {
                    let _ = held
                        .write_all(b"HTTP/1.1 200 \r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
                        .await;
                }
                if path == "held" {
                    held = Some(stream);
                    continue;
                }
                if path != "silent" {
                    let pause = if ["429", "503"].contains(&&*path) { "Retry-After: 3000\r\n" } else { "" };
                    let response = format!(
                        "HTTP/1.1 {status} \r\n{pause}Connection: close\r\nContent-Length: {}\r\n\r\n{key}",
                        key.len()
                    );
                    let _ = stream.write_all(response.as_bytes()).await;
                }
                open.push(stream);
            }
        });
        Self { origin, requests, _tasks: tasks }
    }

    /// The heads of the requests so far.
    #[must_use]
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until exactly this many requests to `/held` have arrived.
    pub async fn held(&self, count: usize) {
        let arrived = || self.requests().iter().filter(|head| head.contains(" /held ")).count();
        eventually(&format!("{count} requests to /held"), async || (arrived() == count).then_some(())).await;
    }

    /// Responds to the request that it holds.
    ///
    /// # Panics
    /// When it has ended.
    pub async fn release(&self) {
        Http::new(PATIENCE).post(&format!("{}/200", self.origin)).send().await.expect("it answers");
    }
}

/// The value of a header in the head of a request, or an empty text.
#[must_use]
pub fn header<'a>(head: &'a str, name: &str) -> &'a str {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
}
