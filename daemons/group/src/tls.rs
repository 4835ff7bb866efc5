//! TLS 1.3 without certificates: a member shows its replica's key (RFC 7250), and the other side knows it from the directory.
//!
//! It keeps calls and the log from the eyes of others. No answer is believed because of it.
//!
//! Without certificates, nothing expires, and a joining member needs only the vote for its card.

pub(crate) use quorate_pbft::crypto::tls::Pinned;
use quorate_pbft::crypto::{Identity, tls};
use rustls::{ClientConfig, ServerConfig, pki_types::ServerName, sign::CertifiedKey};
use std::sync::Arc;

const SUPPORTED: &str = "the provider of rustls supports TLS 1.3 and RSA";

/// A member's own key.
pub(crate) fn own(replica: &Identity) -> Arc<CertifiedKey> {
    tls::own(replica).expect(SUPPORTED)
}

/// The settings for a connection to the member with this key, and a name, which nobody looks at.
pub(crate) fn client(
    member: Option<impl AsRef<[u8]>>,
    own: Option<&Arc<CertifiedKey>>,
) -> (Arc<ClientConfig>, ServerName<'static>) {
    tls::client(member, own).expect(SUPPORTED)
}

pub(crate) fn server(own: &Arc<CertifiedKey>, clients: Option<Arc<Pinned>>) -> Arc<ServerConfig> {
    tls::server(own, clients).expect(SUPPORTED)
}

/// The settings of a member's front, which anybody may connect to.
pub(crate) fn front(own: &Arc<CertifiedKey>) -> Arc<ServerConfig> {
    server(own, None)
}
