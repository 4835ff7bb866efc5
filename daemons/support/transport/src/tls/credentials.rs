//! The credentials for one end of a connection: its certificate, its key and the trusted certificate
//! authority.

use super::{CertificateFiles, Name, Role, TlsError, read};
use crate::file_backed::FileBacked;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, CommonState, Error, RootCertStore, ServerConfig,
    client::{Resumption, verify_server_name},
    crypto::CryptoProvider,
    pki_types::{
        CertificateDer, PrivateKeyDer, ServerName,
        pem::{self, PemObject},
    },
    server::{ParsedCertificate, WebPkiClientVerifier},
    sign::CertifiedKey,
    version::TLS13,
};
use std::{
    fmt, io,
    path::Path,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

/// The time limit for a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// The number of cached TLS sessions, with which later connections need no signatures: enough for the pods of
/// a few sets.
const RESUMED: usize = 256;

/// A word in the PEM file of a key with a pass phrase.
const ENCRYPTED: &[u8] = b"ENCRYPTED";

/// The installed provider or that of `ring`, with a preference for AES-128, which is sufficient here and faster than
/// AES-256.
pub(super) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let provider = quorate_pbft::crypto::tls::provider().expect("the feature `tls-ring` is on");
        let mut provider = Arc::unwrap_or_clone(provider);
        provider
            .cipher_suites
            .sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}

/// The credentials for one end of a connection. If they come from files, they are read again after the files
/// have changed.
#[derive(Clone)]
pub struct Credentials {
    ends: Arc<FileBacked<TlsConfigs>>,
    /// The time limit for a TLS handshake.
    pub(super) handshake: Duration,
}

/// The TLS configurations for accepting and opening connections.
#[derive(Clone)]
struct TlsConfigs {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str("Credentials")
    }
}

/// Why a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The other end did not prove its identity or rejected this one.
    #[error("{error}{}", advice(error))]
    Tls {
        /// What is wrong.
        error: Error,
    },
    /// The connection was lost.
    #[error("the connection ended during the handshake: {0}")]
    Broken(#[source] io::Error),
    /// The handshake took too long.
    #[error("no handshake within {0:?}")]
    Slow(Duration),
    /// The other end's role is not allowed here.
    #[error("the peer's certificate is not for the role {expected}")]
    Role {
        /// The allowed roles.
        expected: String,
    },
}

impl From<Error> for HandshakeError {
    fn from(error: Error) -> Self {
        Self::Tls { error }
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        match error.downcast::<Error>() {
            Ok(error) => error.into(),
            Err(error) => Self::Broken(error),
        }
    }
}

/// A hint for errors whose cause is a wrong configuration.
fn advice(error: &Error) -> &'static str {
    use CertificateError as C;
    match error {
        Error::InvalidMessage(_) => {
            "; the peer does not use TLS: `tls.inside` has to be the same for all processes of a platform"
        }
        Error::NoCertificatesPresented => "; the peer has no certificate",
        Error::InvalidCertificate(C::UnknownIssuer | C::BadSignature)
        | Error::AlertReceived(AlertDescription::UnknownCA) => {
            "; all processes of a platform need the same CA: `tls.ca`, or the one in the data folder"
        }
        Error::InvalidCertificate(C::NotValidForName | C::NotValidForNameContext { .. }) => {
            "; another process is using this address"
        }
        Error::InvalidCertificate(C::Expired | C::ExpiredContext { .. })
        | Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "; create new certificates (`quorate tls make`), or correct the clock"
        }
        _ => "",
    }
}

impl Credentials {
    /// Reads the credentials.
    ///
    /// # Errors
    /// When files can't be read, are invalid or don't match each other.
    pub fn load(files: &CertificateFiles) -> Result<Self, TlsError> {
        let paths = vec![files.ca.clone(), files.cert.clone(), files.key.clone()];
        let files = files.clone();
        let ends = FileBacked::new(paths, move || {
            TlsConfigs::parse(&files, &read(&files.ca)?, &read(&files.cert)?, &read(&files.key)?)
        })?;
        Ok(Self { ends: Arc::new(ends), handshake: HANDSHAKE })
    }

    /// Parses the content of files with these names.
    pub(super) fn parse(
        names: &CertificateFiles,
        ca: &[u8],
        cert: &[u8],
        key: &[u8],
    ) -> Result<Self, TlsError> {
        let ends = TlsConfigs::parse(names, ca, cert, key)?;
        Ok(Self { ends: Arc::new(FileBacked::fixed(ends)), handshake: HANDSHAKE })
    }

    fn ends(&self) -> TlsConfigs {
        self.ends.get(Instant::now())
    }

    /// Performs a handshake as the client, and verifies that the server's name is `name`.
    ///
    /// # Errors
    /// When the server has another name, rejects this client or takes too long.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        name: &Name,
    ) -> Result<client::TlsStream<S>, HandshakeError> {
        let connector = TlsConnector::from(self.ends().client);
        let handshake = connector.connect(name.to_server_name(), stream);
        Ok(timeout(self.handshake, handshake).await.map_err(|_| HandshakeError::Slow(self.handshake))??)
    }

    /// Performs a handshake as the server, and verifies that the client has one of these roles.
    ///
    /// # Errors
    /// When the client has another role or takes too long.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        roles: &[Role],
    ) -> Result<server::TlsStream<S>, HandshakeError> {
        let handshake = TlsAcceptor::from(self.ends().server).accept(stream);
        let stream =
            timeout(self.handshake, handshake).await.map_err(|_| HandshakeError::Slow(self.handshake))??;
        check_role(stream.get_ref().1, roles)?;
        Ok(stream)
    }

    /// The server's name and the TLS configuration, for connections that another library manages.
    pub(crate) fn client(&self, name: &Name) -> (Arc<ClientConfig>, ServerName<'static>) {
        (self.ends().client, name.to_server_name())
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        self.ends().server
    }
}

impl TlsConfigs {
    fn parse(names: &CertificateFiles, ca: &[u8], cert: &[u8], key: &[u8]) -> Result<Self, TlsError> {
        let no_authority =
            |why: String| TlsError::Malformed { path: names.ca.clone(), what: "CA certificate", why };
        let mut store = RootCertStore::empty();
        for root in certificates(&names.ca, ca)? {
            store.add(root).map_err(|error| no_authority(error.to_string()))?;
        }
        let store = Arc::new(store);
        let (chain, key) = chain_and_key(&names.cert, cert, &names.key, key)?;
        let pair = TlsError::pair(&names.cert, &names.key);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&store), provider())
            .build()
            .map_err(|error| no_authority(error.to_string()))?;
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(pair)?
            .with_root_certificates(store)
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .map_err(pair)?;
        client.resumption = Resumption::in_memory_sessions(RESUMED);
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(pair)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(pair)?;
        // One ticket is enough, because clients receive a new one with each connection.
        server.send_tls13_tickets = 1;
        Ok(Self { client: Arc::new(client), server: Arc::new(server) })
    }
}

/// Checks that the other end has one of these roles. Its certificate was already verified.
pub(crate) fn check_role(connection: &CommonState, roles: &[Role]) -> Result<(), HandshakeError> {
    let shown = connection.peer_certificates().and_then(<[_]>::first);
    let shown = shown.and_then(|certificate| ParsedCertificate::try_from(certificate).ok());
    let is_one = shown.is_some_and(|certificate| {
        roles.iter().any(|role| verify_server_name(&certificate, &role.name().to_server_name()).is_ok())
    });
    if is_one {
        return Ok(());
    }
    Err(HandshakeError::Role {
        expected: roles.iter().map(|role| role.label()).collect::<Vec<_>>().join(" or "),
    })
}

/// A certificate chain and its key. TLS demands that the key's own certificate comes first, and the file may
/// have another order.
pub(super) fn chain_and_key(
    cert: &Path,
    cert_pem: &[u8],
    key: &Path,
    key_pem: &[u8],
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let mut chain = certificates(cert, cert_pem)?;
    let private = private_key(key, key_pem)?;
    match chain.iter().position(|certificate| is_of(certificate, &private)) {
        Some(own) => chain[..=own].rotate_right(1),
        None => {
            let why = format!("it belongs to no certificate in {}", cert.display());
            return Err(TlsError::Malformed { path: key.into(), what: "key", why });
        }
    }
    Ok((chain, private))
}

/// Whether a certificate belongs to this key. A key of an unknown type belongs to each one.
pub(super) fn is_of(certificate: &CertificateDer<'static>, key: &PrivateKeyDer<'static>) -> bool {
    let pair = CertifiedKey::from_der(vec![certificate.clone()], key.clone_key(), &provider());
    !matches!(pair, Err(Error::InconsistentKeys(_)))
}

pub(super) fn private_key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    let malformed = |why: String| TlsError::Malformed { path: path.into(), what: "key", why };
    if pem.windows(ENCRYPTED.len()).any(|part| part == ENCRYPTED) {
        let (path, why) = (path.display(), "it has a pass phrase, which nobody could enter at each start");
        return Err(malformed(format!("{why}; `openssl pkey -in {path} -out NEW` writes it without one")));
    }
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| malformed(described(&error)))
}

pub(super) fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let malformed = |why: String| TlsError::Malformed { path: path.into(), what: "certificate", why };
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let all = all.map_err(|error| malformed(described(&error)))?;
    if all.is_empty() { Err(malformed("the file has none in PEM format".into())) } else { Ok(all) }
}

/// The library shows the lines of these errors as lists of numbers.
fn described(error: &pem::Error) -> String {
    match error {
        pem::Error::MissingSectionEnd { .. } => "the file is cut off before its `-----END` line".into(),
        pem::Error::IllegalSectionStart { .. } => "its `-----BEGIN` line is malformed".into(),
        other => other.to_string(),
    }
}
