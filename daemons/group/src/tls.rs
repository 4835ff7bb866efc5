//! TLS 1.3 without certificates: a member shows its replica's key (RFC 7250), and the other side knows it from the directory.
//!
//! It keeps calls and the log from the eyes of others. No answer is believed because of it.
//!
//! Without certificates, nothing expires, and a joining member needs only the vote for its card.

use quorate_pbft::crypto::Identity;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
    client::{
        AlwaysResolvesClientRawPublicKeys, Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, ring, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime, alg_id},
    server::{
        AlwaysResolvesServerRawPublicKeys,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, public_key_to_spki},
    version::TLS13,
};
use std::sync::{Arc, LazyLock};

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(ring::default_provider()));

/// The keys that the other side may have.
#[derive(Debug)]
pub(crate) struct Pinned(Vec<SubjectPublicKeyInfoDer<'static>>);

impl Pinned {
    pub(crate) fn new(keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Arc<Self> {
        Arc::new(Self(keys.into_iter().map(|key| public_key_to_spki(&alg_id::RSA_ENCRYPTION, key)).collect()))
    }

    fn check(&self, shown: &CertificateDer<'_>) -> Result<(), Error> {
        let is_known = self.0.iter().any(|key| key.as_ref() == shown.as_ref());
        is_known
            .then_some(())
            .ok_or(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure))
    }
}

/// What the verifiers of both sides have in common.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(rustls::PeerIncompatible::Tls12NotOffered.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &PROVIDER.signature_verification_algorithms;
            verify_tls13_signature_with_raw_key(message, &key.as_ref().into(), signature, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::RSA_PSS_SHA256]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(key).map(|()| ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for Pinned {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(key).map(|()| ClientCertVerified::assertion())
    }

    verify_signatures!();
}

/// A member's own key.
pub(crate) fn own(replica: &Identity) -> Arc<CertifiedKey> {
    let private = PrivateKeyDer::Pkcs8(replica.to_pkcs8().to_vec().into());
    let private =
        PROVIDER.key_provider.load_private_key(private).expect("the same library has read this key before");
    let public = public_key_to_spki(&alg_id::RSA_ENCRYPTION, replica.public_key().to_der());
    Arc::new(CertifiedKey::new(vec![public.to_vec().into()], private))
}

/// The settings for a connection to the member with this key, and a name, which nobody looks at.
pub(crate) fn client(
    member: Option<impl AsRef<[u8]>>,
    own: Option<&Arc<CertifiedKey>>,
) -> (Arc<ClientConfig>, ServerName<'static>) {
    let config = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER)).with_protocol_versions(&[&TLS13]);
    let config =
        config.expect("ring has TLS 1.3").dangerous().with_custom_certificate_verifier(Pinned::new(member));
    let mut config = match own {
        Some(own) => config
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(own)))),
        None => config.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    (Arc::new(config), std::net::IpAddr::from([0; 4]).into())
}

pub(crate) fn server(own: &Arc<CertifiedKey>, clients: Option<Arc<Pinned>>) -> Arc<ServerConfig> {
    let config = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER)).with_protocol_versions(&[&TLS13]);
    let config = config.expect("ring has TLS 1.3");
    let config = match clients {
        Some(clients) => config.with_client_cert_verifier(clients),
        None => config.with_no_client_auth(),
    };
    let mut config =
        config.with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(Arc::clone(own))));
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

/// The settings of a member's front, which anybody may connect to.
pub(crate) fn front(own: &Arc<CertifiedKey>) -> Arc<ServerConfig> {
    server(own, None)
}
