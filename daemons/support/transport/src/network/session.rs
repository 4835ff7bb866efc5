//! TLS for the PBFT transport, which reads and writes its sockets itself.
//!
//! It uses rustls' unbuffered connections, which decrypt and encrypt directly in the transport's buffers.

use super::refusals::Refusals;
use crate::tls::{Credentials, HandshakeError, Name, Role, check_role};
use bytes::{Buf, BytesMut};
use quorate_formats::group::pod_name;
use quorate_pbft::{
    ReplicaId,
    runtime::{Broken, Secure, Session},
};
use rustls::{
    ClientConfig, CommonState, Error, ServerConfig,
    client::UnbufferedClientConnection,
    pki_types::ServerName,
    server::UnbufferedServerConnection,
    unbuffered::{
        ConnectionState, EncodeError, EncryptError, InsufficientSizeError, UnbufferedStatus, WriteTraffic,
    },
};
use std::{ops::Deref, sync::Arc};

/// The roles that may connect to a replica's transport.
const ROLES: &[Role] = &[Role::Replica, Role::Worker];

/// What the log calls a peer that has not identified itself.
const INCOMING: &str = "incoming connection";

/// The first size of the buffer for a step of a handshake. rustls asks for more if necessary.
const ROOM: usize = 4 << 10;

/// The largest content of a TLS record (RFC 8446, section 5.1), without its header, type and tag.
const RECORD_BYTES: usize = 16 << 10;
const RECORD_OVERHEAD: usize = 5 + 1 + 16;

/// The sessions of one pod.
#[derive(Debug)]
pub(super) struct Sessions {
    pub(super) credentials: Credentials,
    pub(super) set: String,
    pub(super) tls: TlsSessions,
}

impl Secure for Sessions {
    fn dial(&self, peer: ReplicaId) -> Box<dyn Session> {
        let peer = pod_name(&self.set, Some(peer.0));
        let (config, name) = self.credentials.client(&Name::of_pod(&peer));
        self.tls.dial(config, name, peer)
    }

    fn accept(&self) -> Box<dyn Session> {
        let connection = UnbufferedServerConnection::new(self.credentials.server());
        self.tls.session(connection, INCOMING.into(), Some(ROLES))
    }
}

/// Makes sessions for the PBFT transport from any configuration of TLS, and logs some of the refused ones.
#[derive(Debug, Default)]
pub struct TlsSessions(pub(super) Arc<Refusals>);

impl TlsSessions {
    /// The session of an outgoing connection. `peer` is its name in the log.
    #[must_use]
    pub fn dial(
        &self,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
        peer: String,
    ) -> Box<dyn Session> {
        self.session(UnbufferedClientConnection::new(config, name), peer, None)
    }

    /// The session of an incoming connection from anybody whom the configuration admits.
    #[must_use]
    pub fn accept(&self, config: Arc<ServerConfig>) -> Box<dyn Session> {
        self.session(UnbufferedServerConnection::new(config), INCOMING.into(), None)
    }

    fn session<C: Connection + 'static>(
        &self,
        connection: Result<C, Error>,
        peer: String,
        roles: Option<&'static [Role]>,
    ) -> Box<dyn Session> {
        let refusals = Arc::clone(&self.0);
        Box::new(TlsSession { connection, peer, roles, is_ready: false, incoming: BytesMut::new(), refusals })
    }
}

/// One end of a connection.
struct TlsSession<C> {
    /// The connection, or the error that ended it.
    connection: Result<C, Error>,
    /// The name of the peer for the log.
    peer: String,
    /// The accepted roles; `None` if the handshake checks all that matters.
    roles: Option<&'static [Role]>,
    is_ready: bool,
    /// Received bytes of an incomplete message. rustls stores positions in it, so every step needs the whole
    /// buffer.
    incoming: BytesMut,
    refusals: Arc<Refusals>,
}

/// A client or server connection.
trait Connection: Deref<Target: Deref<Target = CommonState>> {
    type Data;

    fn process<'c, 'i>(&'c mut self, wire: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;
}

impl Connection for UnbufferedClientConnection {
    type Data = rustls::client::ClientConnectionData;

    fn process<'c, 'i>(&'c mut self, wire: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(wire)
    }
}

impl Connection for UnbufferedServerConnection {
    type Data = rustls::server::ServerConnectionData;

    fn process<'c, 'i>(&'c mut self, wire: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(wire)
    }
}

/// The result of a step.
enum Step {
    /// There may be more to do.
    Again,
    /// The session needs more bytes from the peer.
    Done,
    /// The bytes are encrypted.
    Sealed,
    /// The peer has closed the connection.
    Closed,
}

/// Takes one step: appends the content of `wire` to `plain`, and messages of the session and then `seal` to
/// `answer`. Returns the number of bytes of `wire` that are done.
fn step<C: Connection>(
    connection: &mut C,
    wire: &mut [u8],
    plain: &mut BytesMut,
    answer: &mut BytesMut,
    seal: Option<&[u8]>,
) -> (usize, Result<Step, Error>) {
    let UnbufferedStatus { mut discard, state, .. } = connection.process(wire);
    let step = match state {
        Ok(ConnectionState::ReadTraffic(mut traffic)) => loop {
            match traffic.next_record() {
                Some(Ok(record)) => {
                    discard += record.discard;
                    plain.extend_from_slice(record.payload);
                }
                Some(Err(error)) => break Err(error),
                None => break Ok(Step::Again),
            }
        },
        Ok(ConnectionState::EncodeTlsData(mut data)) => append(answer, ROOM, |room| {
            data.encode(room).map_err(|error| match error {
                EncodeError::InsufficientSize(InsufficientSizeError { required_size }) => Ok(required_size),
                EncodeError::AlreadyEncoded => Err(Error::General(error.to_string())),
            })
        })
        .map(|()| Step::Again),
        Ok(ConnectionState::TransmitTlsData(data)) => {
            // The encoded bytes are sent with the answer.
            data.done();
            Ok(Step::Again)
        }
        Ok(ConnectionState::WriteTraffic(traffic)) => match seal {
            Some(bytes) => encrypt(traffic, bytes, answer).map(|()| Step::Sealed),
            None => Ok(Step::Done),
        },
        Ok(ConnectionState::BlockedHandshake) => Ok(Step::Done),
        Ok(ConnectionState::PeerClosed | ConnectionState::Closed) => Ok(Step::Closed),
        Ok(_) => Err(Error::General("a state of TLS that this program does not ask for".into())),
        Err(error) => Err(error),
    };
    (discard, step)
}

/// Appends the output of `write`, and enlarges the buffer if `write` asks for more.
fn append(
    to: &mut BytesMut,
    mut room: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, Result<usize, Error>>,
) -> Result<(), Error> {
    let before = to.len();
    loop {
        to.resize(before + room, 0);
        let written = write(&mut to[before..]);
        to.truncate(before + *written.as_ref().unwrap_or(&0));
        match written {
            Ok(_) => return Ok(()),
            Err(Ok(required)) if required > room => room = required,
            Err(Ok(_)) => return Err(Error::General("there is room enough".into())),
            Err(Err(error)) => return Err(error),
        }
    }
}

fn encrypt<Data>(
    mut traffic: WriteTraffic<'_, Data>,
    plain: &[u8],
    wire: &mut BytesMut,
) -> Result<(), Error> {
    let records = plain.len() / RECORD_BYTES + 1;
    append(wire, plain.len() + records * RECORD_OVERHEAD, |room| {
        traffic.encrypt(plain, room).map_err(|error| match error {
            EncryptError::InsufficientSize(InsufficientSizeError { required_size }) => Ok(required_size),
            EncryptError::EncryptExhausted => Err(Error::EncryptError),
        })
    })
}

impl<C: Connection> TlsSession<C> {
    /// Ends the session after an error.
    fn refuse(&mut self, refused: HandshakeError) -> Broken {
        self.is_ready = false;
        self.connection = Err(Error::General("it has ended".into()));
        self.refusals.note(|unsaid| {
            let (peer, error) = (&self.peer, &refused);
            tracing::warn!(port = "pbft", peer, %error, unsaid, "refused a connection");
        });
        Broken(format!("{}: {refused}", self.peer))
    }

    /// Takes steps until the session needs more input.
    fn go_on(
        &mut self,
        plain: &mut BytesMut,
        answer: &mut BytesMut,
        seal: Option<&[u8]>,
    ) -> Result<Step, Error> {
        let connection = self.connection.as_mut().map_err(|error| error.clone())?;
        let wire = &mut self.incoming;
        loop {
            let (discard, step) = step(connection, wire, plain, answer, seal);
            wire.advance(discard);
            match step {
                Ok(Step::Again) => {}
                Ok(over) => return Ok(over),
                Err(error) => {
                    // The peer still receives an alert with the reason.
                    let _ = self::step(connection, wire, plain, answer, None);
                    return Err(error);
                }
            }
        }
    }
}

impl<C: Connection> Session for TlsSession<C> {
    fn open(
        &mut self,
        wire: &mut BytesMut,
        plain: &mut BytesMut,
        answer: &mut BytesMut,
    ) -> Result<(), Broken> {
        if self.incoming.is_empty() {
            std::mem::swap(wire, &mut self.incoming);
        } else {
            self.incoming.extend_from_slice(wire);
            wire.clear();
        }
        let step = self.go_on(plain, answer, None).map_err(|error| self.refuse(error.into()))?;
        if self.incoming.is_empty() {
            // Reuses the buffer.
            std::mem::swap(wire, &mut self.incoming);
        }
        let Ok(connection) = &self.connection else { return Ok(()) };
        if !self.is_ready && !connection.is_handshaking() {
            if let Some(roles) = self.roles {
                // The role is checked before any content that arrived with the end of the handshake.
                check_role(connection, roles).map_err(|refused| self.refuse(refused))?;
            }
            self.is_ready = true;
        }
        match step {
            Step::Closed => Err(Broken(format!("{} has closed the connection", self.peer))),
            _ => Ok(()),
        }
    }

    fn seal(&mut self, plain: &[u8], wire: &mut BytesMut) -> Result<(), Broken> {
        // All complete messages were already handled.
        match self.go_on(&mut BytesMut::new(), wire, Some(plain)) {
            Ok(Step::Sealed) => Ok(()),
            Ok(_) => Err(Broken(format!("{} can't be written to", self.peer))),
            Err(error) => Err(Broken(format!("{}: {error}", self.peer))),
        }
    }

    fn is_ready(&self) -> bool {
        self.is_ready
    }
}
