//! TLS for public connections to the gateway: only the server has a certificate, as usual for HTTPS.

use super::{TlsError, credentials, read};
use crate::file_backed::FileBacked;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};
use std::{path::Path, sync::Arc, time::Instant};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The protocol for ALPN.
const HTTP_1: &[u8] = b"http/1.1";

/// The gateway's certificate. It is read again after its files have changed.
#[derive(Debug)]
pub struct Server(FileBacked<Arc<ServerConfig>>);

impl Server {
    /// Reads a certificate and its key.
    ///
    /// # Errors
    /// When files can't be read, are invalid or don't match each other.
    pub fn new(cert: &Path, key: &Path) -> Result<Self, TlsError> {
        let (cert, key) = (cert.to_owned(), key.to_owned());
        FileBacked::new(vec![cert.clone(), key.clone()], move || server(&cert, &key)).map(Self)
    }

    /// The acceptor for the next connection.
    #[must_use]
    pub fn acceptor(&self) -> TlsAcceptor {
        self.0.get(Instant::now()).into()
    }
}

fn server(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>, TlsError> {
    let pair = TlsError::pair(cert, key);
    let (chain, private) = credentials::chain_and_key(cert, &read(cert)?, key, &read(key)?)?;
    let mut config = ServerConfig::builder_with_provider(credentials::provider())
        .with_safe_default_protocol_versions()
        .map_err(pair)?
        .with_no_client_auth()
        .with_single_cert(chain, private)
        .map_err(pair)?;
    config.alpn_protocols = vec![HTTP_1.to_vec()];
    Ok(Arc::new(config))
}

/// The configuration of a client that trusts the certificate authorities in a file, or by default those of
/// the operating system.
///
/// # Errors
/// When there are no trusted authorities.
pub fn client(ca: Option<&Path>) -> Result<TlsConnector, TlsError> {
    let Some(path) = ca else {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        return if store.is_empty() { Err(TlsError::NoRoots) } else { connector(store, Vec::new(), false) };
    };
    let (store, given) = trusted(path)?;
    connector(store, given, false)
}

/// The configuration of a client that knows the server's certificate, and accepts it at any address.
///
/// # Errors
/// When the file can't be read or has no certificate.
pub fn client_of(certificate: &Path) -> Result<TlsConnector, TlsError> {
    let (store, given) = trusted(certificate)?;
    connector(store, given, true)
}

/// The certificates in a file.
fn trusted(path: &Path) -> Result<(RootCertStore, Vec<CertificateDer<'static>>), TlsError> {
    let mut store = RootCertStore::empty();
    let given = credentials::certificates(path, &read(path)?)?;
    for root in &given {
        store.add(root.clone()).map_err(|error| TlsError::Malformed {
            path: path.to_owned(),
            what: "CA certificate",
            why: error.to_string(),
        })?;
    }
    Ok((store, given))
}

fn connector(
    store: RootCertStore,
    given: Vec<CertificateDer<'static>>,
    is_known: bool,
) -> Result<TlsConnector, TlsError> {
    let usual = WebPkiServerVerifier::builder_with_provider(store.into(), credentials::provider())
        .build()
        .map_err(|error| TlsError::Unusable(Error::General(error.to_string())))?;
    let mut config = ClientConfig::builder_with_provider(credentials::provider())
        .with_safe_default_protocol_versions()
        .map_err(TlsError::Unusable)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier { usual, given, is_known }))
        .with_no_client_auth();
    config.alpn_protocols = vec![HTTP_1.to_vec()];
    Ok(Arc::new(config).into())
}

/// Verifies servers as usual for HTTPS, with one exception: a server may use the certificate that the user
/// specified as the authority. `openssl req -x509` creates such self-signed certificates.
#[derive(Debug)]
struct Verifier {
    usual: Arc<WebPkiServerVerifier>,
    given: Vec<CertificateDer<'static>>,
    /// Whether the given certificates are the server's own, so that its name does not matter.
    is_known: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.is_known && self.given.contains(server) {
            return Ok(ServerCertVerified::assertion());
        }
        let outcome = self.usual.verify_server_cert(server, above, name, ocsp, now);
        match &outcome {
            // This error means that the certificate is currently valid, but its name was not checked yet.
            Err(Error::InvalidCertificate(CertificateError::Other(error)))
                if error.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
                    && self.given.contains(server) =>
            {
                verify_server_name(&ParsedCertificate::try_from(server)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            _ => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, server, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, server, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    /// The result of a client that trusts the server's certificate and connects with this name.
    async fn hears(name: &'static str, year: i32) -> Result<u8, String> {
        let folder = tempfile::tempdir().expect("a folder");
        let [cert, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
        let pair = KeyPair::generate().expect("made");
        let mut params = CertificateParams::new(["quorate.example".to_owned()]).expect("a name");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        std::fs::write(&cert, params.self_signed(&pair).expect("signed").pem()).expect("written");
        std::fs::write(&key, pair.serialize_pem()).expect("written");
        let (server, client) = (Server::new(&cert, &key).expect("good"), client(Some(&cert)).expect("good"));
        let (near, far) = duplex(4096);
        let serve = async {
            if let Ok(mut stream) = server.acceptor().accept(far).await {
                let _ = stream.write_all(b"a").await;
            }
        };
        let ask = async {
            let name = ServerName::try_from(name).expect("a name");
            let mut stream = client.connect(name, near).await.map_err(|error| error.to_string())?;
            stream.read_u8().await.map_err(|error| error.to_string())
        };
        tokio::join!(serve, ask).1
    }

    #[tokio::test]
    async fn a_client_accepts_a_self_signed_certificate_that_it_trusts_explicitly() {
        assert_eq!(hears("quorate.example", 2999).await, Ok(b'a'));
        let error = hears("other.example", 2999).await.expect_err("another name");
        assert!(error.contains("not valid for name"), "{error}");
        let error = hears("quorate.example", 2001).await.expect_err("over");
        assert!(error.contains("expired"), "{error}");
    }
}
