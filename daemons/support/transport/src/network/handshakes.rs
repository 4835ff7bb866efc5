//! The unfinished handshakes of a port, and which of them makes room for another one.
//!
//! A client's first bytes travel with the end of TCP's handshake, so they are due almost at once, however far away it
//! is. Only a client that has sent them gets the time of a round trip. So silent connections make room quickly, and never
//! at the cost of a distant client.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::TcpStream,
    task::{AbortHandle, JoinError, JoinSet},
    time::{Instant, timeout, timeout_at},
};

/// The most unfinished handshakes. With this many, one that is overdue is ended.
pub(super) const HANDSHAKES_MAX: usize = 64;

/// The time after which a silent connection is overdue.
const FIRST_BYTES_TIME: Duration = Duration::from_millis(100);

/// The time after which any handshake is overdue: twice a round trip of 300 ms.
const HANDSHAKE_TIME: Duration = Duration::from_millis(600);

/// Handshakes that end with a `T`. Dropping this ends them.
pub(super) struct Handshakes<T> {
    tasks: JoinSet<T>,
    /// One for each task.
    places: Vec<Place>,
}

struct Place {
    task: AbortHandle,
    since: Instant,
    has_spoken: Arc<AtomicBool>,
}

impl Place {
    fn due(&self) -> Instant {
        self.since + if self.has_spoken.load(Ordering::Relaxed) { HANDSHAKE_TIME } else { FIRST_BYTES_TIME }
    }
}

impl<T: Send + 'static> Handshakes<T> {
    pub(super) fn new() -> Self {
        Self { tasks: JoinSet::new(), places: Vec::new() }
    }

    /// Whether another handshake may begin. If not, [`next`](Self::next) makes room.
    pub(super) fn has_room(&self) -> bool {
        self.places.len() < HANDSHAKES_MAX
    }

    pub(super) fn begin<F: Future<Output = T> + Send + 'static>(
        &mut self,
        stream: TcpStream,
        handshake: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) {
        let has_spoken = Arc::new(AtomicBool::new(false));
        let heard = Arc::clone(&has_spoken);
        let task = self.tasks.spawn(async move {
            let speaks = timeout(FIRST_BYTES_TIME, stream.peek(&mut [0])).await.is_ok();
            heard.store(speaks, Ordering::Relaxed);
            handshake(stream).await
        });
        self.places.push(Place { task, since: Instant::now(), has_spoken });
    }

    /// Waits until a handshake ends, with an error if it had to make room. It is safe to cancel this.
    pub(super) async fn next(&mut self) -> Result<T, JoinError> {
        let ended = loop {
            let first = self.places.iter().min_by_key(|place| place.due());
            let Some(first) = first.filter(|_| !self.has_room()) else {
                break self.tasks.join_next_with_id().await;
            };
            if let Ok(ended) = timeout_at(first.due(), self.tasks.join_next_with_id()).await {
                break ended;
            }
            // It may have spoken meanwhile.
            if first.due() <= Instant::now() {
                first.task.abort();
                break self.tasks.join_next_with_id().await;
            }
        };
        let Some(ended) = ended else { return std::future::pending().await };
        let id = ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
        self.places.retain(|place| place.task.id() != id);
        ended.map(|(_, outcome)| outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    /// Begins a handshake of two bytes, and returns the client's end.
    async fn connect(handshakes: &mut Handshakes<bool>, first: &[u8]) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(first).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        handshakes.begin(stream, |mut stream| async move { stream.read_u16().await.is_ok() });
        client
    }

    #[tokio::test]
    async fn silent_connections_make_room_before_an_older_one_that_has_spoken() {
        let mut handshakes = Handshakes::new();
        let mut distant = connect(&mut handshakes, b"a").await;
        let mut silent = Vec::new();
        for _ in 0..3 {
            while handshakes.has_room() {
                silent.push(connect(&mut handshakes, b"").await);
            }
            assert!(handshakes.next().await.is_err());
        }
        distant.write_all(b"b").await.unwrap();
        let ended = timeout(Duration::from_secs(20), handshakes.next()).await.expect("it is still there");
        assert!(ended.unwrap());
    }

    #[tokio::test]
    async fn a_handshake_that_stalls_makes_room_in_the_end() {
        let mut handshakes = Handshakes::new();
        let mut stalling = Vec::new();
        while handshakes.has_room() {
            stalling.push(connect(&mut handshakes, b"a").await);
        }
        assert!(handshakes.next().await.is_err());
        assert!(handshakes.has_room());
    }
}
