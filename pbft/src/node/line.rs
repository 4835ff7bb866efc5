//! A connection for questions to one replica.

use std::{io, sync::Arc, time::Duration};

use bytes::BytesMut;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::{
    directory::Directory,
    question::{Answer, Question},
    session::{NOT_ACCEPTED, TlsSession},
};
use crate::{
    group::ReplicaId,
    membership::Succession,
    runtime::{Session as _, aside},
};

/// The pause before a question that has failed is repeated.
pub(super) const RETRY: Duration = Duration::from_millis(200);
/// The longest time without a byte, and that for a whole answer.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const ANSWER_MAX: Duration = Duration::from_secs(60);

pub(super) struct Line {
    directory: Arc<Directory>,
    pub(super) replica: ReplicaId,
    /// Taken out during a question, so that one which fails or is cancelled ends the connection.
    connection: Option<(TcpStream, TlsSession)>,
}

impl Line {
    /// A line to each replica, except to this process itself. It connects with its first question.
    pub(super) fn to_all(directory: &Arc<Directory>) -> impl Iterator<Item = Self> {
        let replicas = (0..).map(ReplicaId).zip(directory.file().chain.latest().voters().to_vec());
        let replicas = replicas.filter(|(_, key)| key != directory.identity.public_key());
        replicas.map(|(replica, _)| Self { directory: Arc::clone(directory), replica, connection: None })
    }

    /// Asks a question, and learns the configurations that the replica knows.
    pub(super) async fn ask(&mut self, question: Question) -> io::Result<Answer> {
        loop {
            let known = self.directory.number();
            let answer = timeout(ANSWER_MAX, self.exchange(&question.to_bytes(known))).await??;
            let Answer::Succession(bytes) = answer else { return Ok(answer) };
            self.directory.learn(&Succession::from_bytes(bytes).map_err(io::Error::other)?);
            if self.directory.number() == known {
                return Err(io::Error::other("it has sent an invalid succession"));
            }
        }
    }

    async fn connect(&self) -> io::Result<(TcpStream, TlsSession)> {
        let address = self.directory.addresses.borrow().get(self.replica).unwrap_or_default().to_owned();
        let stream = timeout(SILENCE_MAX, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        Ok((stream, self.directory.session_with(self.replica)))
    }

    async fn exchange(&mut self, question: &[u8]) -> io::Result<Answer> {
        let file = self.directory.file();
        let configuration = file.chain.latest();
        let key = configuration.replicas.get(self.replica.index());
        let (mut stream, mut session) = match self.connection.take() {
            Some((stream, session)) if session.keys.first() == key => (stream, session),
            _ => self.connect().await?,
        };
        let [mut outgoing, mut incoming, mut plain] = [(); 3].map(|()| BytesMut::new());
        session.seal(&aside(question), &mut outgoing).map_err(io::Error::other)?; // rustls holds it back during the handshake
        loop {
            stream.write_all_buf(&mut outgoing).await?;
            if let Some(answer) = Answer::take(&mut plain, 2 * configuration.message_bytes_max())? {
                self.connection = Some((stream, session));
                return Ok(answer);
            }
            incoming.reserve(32 << 10);
            if timeout(SILENCE_MAX, stream.read_buf(&mut incoming)).await?? == 0 {
                return Err(io::Error::other("it has closed the connection"));
            }
            match session.open(&mut incoming, &mut plain, &mut outgoing) {
                Err(broken) if broken.0 == NOT_ACCEPTED => return Ok(Answer::Forbidden),
                opened => opened.map_err(io::Error::other)?,
            }
        }
    }
}
