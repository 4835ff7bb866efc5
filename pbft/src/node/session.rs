//! One end of a connection with TLS.

use std::{
    io::{self, Read as _, Write as _},
    sync::Arc,
};

use bytes::{Buf as _, BufMut as _, BytesMut};
use rustls::{AlertDescription, ClientConnection, Connection, ServerConnection, sign::CertifiedKey};

use crate::{
    crypto::{PublicKey, tls},
    runtime::{Broken, Session},
};

pub(super) const NOT_ACCEPTED: &str = "it does not accept this key";

pub(super) struct TlsSession {
    connection: Result<Connection, rustls::Error>,
    /// The keys that the peer may have.
    pub(super) keys: Vec<PublicKey>,
}

impl TlsSession {
    pub(super) fn dial(own: &Arc<CertifiedKey>, peer: Option<&PublicKey>) -> Self {
        let settings = tls::client(peer.map(PublicKey::to_der), Some(own));
        let connection = settings.and_then(|(settings, name)| ClientConnection::new(settings, name));
        Self { connection: connection.map(Connection::from), keys: peer.into_iter().cloned().collect() }
    }

    pub(super) fn accept(own: &Arc<CertifiedKey>, keys: Vec<PublicKey>) -> Self {
        let settings = tls::server(own, Some(tls::Pinned::new(keys.iter().map(PublicKey::to_der))));
        Self { connection: settings.and_then(ServerConnection::new).map(Connection::from), keys }
    }

    /// Takes a step, and appends what has to be sent, such as an alert about its failure.
    fn step(
        &mut self,
        wire: &mut BytesMut,
        step: impl FnOnce(&mut Connection) -> io::Result<()>,
    ) -> Result<(), Broken> {
        let connection = self.connection.as_mut().map_err(|error| Broken(error.to_string()))?;
        let stepped = step(connection);
        while connection.wants_write() && connection.write_tls(&mut wire.writer()).is_ok() {}
        stepped.map_err(|error| Broken(error.to_string()))
    }
}

fn explained(error: rustls::Error) -> io::Error {
    match error {
        rustls::Error::InvalidCertificate(_) => {
            io::Error::other("it has another key than the group file says")
        }
        rustls::Error::AlertReceived(AlertDescription::AccessDenied) => io::Error::other(NOT_ACCEPTED),
        _ => io::Error::other(error),
    }
}

impl Session for TlsSession {
    fn open(
        &mut self,
        wire: &mut BytesMut,
        plain: &mut BytesMut,
        answer: &mut BytesMut,
    ) -> Result<(), Broken> {
        self.step(answer, |connection| {
            while !wire.is_empty() {
                if connection.read_tls(&mut wire.reader())? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                let before = plain.len();
                plain.put_bytes(
                    0,
                    connection.process_new_packets().map_err(explained)?.plaintext_bytes_to_read(),
                );
                connection.reader().read_exact(&mut plain[before..])?;
            }
            Ok(())
        })
    }

    fn seal(&mut self, plain: &[u8], wire: &mut BytesMut) -> Result<(), Broken> {
        self.step(wire, |connection| {
            connection.set_buffer_limit(None);
            connection.writer().write_all(plain)
        })
    }

    fn is_ready(&self) -> bool {
        self.connection.as_ref().is_ok_and(|connection| !connection.is_handshaking())
    }

    fn peer(&self) -> Option<PublicKey> {
        let shown =
            self.connection.as_ref().ok().filter(|_| self.is_ready())?.peer_certificates()?.first()?;
        self.keys.iter().find(|key| tls::shown(key.to_der())[..] == shown[..]).cloned()
    }
}
