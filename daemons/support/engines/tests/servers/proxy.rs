//! A TCP proxy that can break connections and lose bytes.

use std::{net::SocketAddr, sync::Arc};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
};

/// A proxy, which runs until this is dropped.
pub struct Proxy {
    /// The proxy's URL.
    pub endpoint: String,

    state: Arc<watch::Sender<State>>,
    accepts: tokio::task::JoinHandle<()>,
}

#[derive(Clone, Copy, Default)]
struct State {
    /// The number of calls of `cut`.
    cuts: u64,
    /// Whether bytes from clients are lost.
    deaf: bool,
    /// Whether bytes from the server are lost.
    mute: bool,
}

impl Proxy {
    /// A proxy on loopback for `http://ADDRESS`.
    pub async fn to(endpoint: &str) -> Self {
        Self::on(("127.0.0.1", 0), endpoint).await
    }

    /// A proxy on another address of this machine for `http://ADDRESS`.
    pub async fn on(address: (&str, u16), endpoint: &str) -> Self {
        let to: SocketAddr = endpoint.trim_start_matches("http://").parse().expect("an address");
        let listener = TcpListener::bind(address).await.expect("a free port");
        let bound = listener.local_addr().expect("it is bound");
        let endpoint = format!("http://{bound}");
        let state = Arc::new(watch::Sender::default());
        let states = Arc::clone(&state);
        let accepts = tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                // Without a connection to the server, the client's connection is closed at once.
                if let Ok(far) = TcpStream::connect(to).await {
                    tokio::spawn(carry(near, far, states.subscribe()));
                }
            }
        });
        Self { endpoint, state, accepts }
    }

    /// Breaks all connections. New ones are accepted.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.cuts += 1);
    }

    /// Starts or stops losing bytes from clients.
    pub fn deafen(&self, deaf: bool) {
        self.state.send_modify(|state| state.deaf = deaf);
    }

    /// Starts or stops losing bytes from the server.
    pub fn mute(&self, mute: bool) {
        self.state.send_modify(|state| state.mute = mute);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepts.abort();
        self.cut();
    }
}

async fn carry(near: TcpStream, far: TcpStream, mut states: watch::Receiver<State>) {
    let cuts = states.borrow().cuts;
    let (asks, answers) = (states.clone(), states.clone());
    let ((mut near_reads, mut near_writes), (mut far_reads, mut far_writes)) =
        (near.into_split(), far.into_split());
    tokio::select! {
        () = copy(&mut near_reads, &mut far_writes, || asks.borrow().deaf) => {}
        () = copy(&mut far_reads, &mut near_writes, || answers.borrow().mute) => {}
        _ = states.wait_for(|state| state.cuts != cuts) => {}
    }
}

async fn copy(
    from: &mut (impl AsyncReadExt + Unpin),
    to: &mut (impl AsyncWriteExt + Unpin),
    lost: impl Fn() -> bool,
) {
    let mut bytes = vec![0; 1 << 14];
    while let Ok(read @ 1..) = from.read(&mut bytes).await {
        if !lost() && to.write_all(&bytes[..read]).await.is_err() {
            return;
        }
    }
}
