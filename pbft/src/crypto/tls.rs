//! TLS 1.3 without certificates: each side shows its key (RFC 7250), and the other side knows it from the configuration.
//! So nothing expires, and there is no authority.
//!
//! The module `node` and the daemons of Quorate share this code. It is no part of the crate's API, because it has types of rustls.

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
    client::{
        AlwaysResolvesClientRawPublicKeys, Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime, alg_id},
    server::{
        AlwaysResolvesServerRawPublicKeys,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, public_key_to_spki},
    version::TLS13,
};
use std::sync::Arc;

use super::Identity;

/// The provider that the program has installed, or else that of ring, if its feature is on.
pub fn provider() -> Option<Arc<CryptoProvider>> {
    let installed = CryptoProvider::get_default().cloned();
    #[cfg(feature = "tls-ring")]
    #[allow(
        deprecated,
        reason = "it lacks post-quantum algorithms, but the alternative needs a build of AWS-LC"
    )]
    let installed = installed.or_else(|| Some(Arc::new(rustls::crypto::ring::default_provider())));
    installed
}

fn required_provider() -> Result<Arc<CryptoProvider>, Error> {
    let advice = "install a provider with `CryptoProvider::install_default`, or turn on the feature `tls-ring` of quorate-pbft";
    provider().ok_or_else(|| Error::General(advice.into()))
}

/// A public key as its owner shows it.
pub fn shown(key: impl AsRef<[u8]>) -> SubjectPublicKeyInfoDer<'static> {
    public_key_to_spki(&alg_id::RSA_ENCRYPTION, key)
}

/// The keys that the other side may have.
#[derive(Debug)]
pub struct Pinned(Vec<SubjectPublicKeyInfoDer<'static>>);

impl Pinned {
    pub fn new(keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Arc<Self> {
        Arc::new(Self(keys.into_iter().map(shown).collect()))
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
            let algorithms = &required_provider()?.signature_verification_algorithms;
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

/// The key of this side.
pub fn own(identity: &Identity) -> Result<Arc<CertifiedKey>, Error> {
    let private = PrivateKeyDer::Pkcs8(identity.to_pkcs8().to_vec().into());
    let private = required_provider()?.key_provider.load_private_key(private)?;
    Ok(Arc::new(CertifiedKey::new(vec![shown(identity.public_key().to_der()).to_vec().into()], private)))
}

/// The settings for a connection to the member with this key, and a name, which nobody looks at.
pub fn client(
    member: Option<impl AsRef<[u8]>>,
    own: Option<&Arc<CertifiedKey>>,
) -> Result<(Arc<ClientConfig>, ServerName<'static>), Error> {
    let config =
        ClientConfig::builder_with_provider(required_provider()?).with_protocol_versions(&[&TLS13])?;
    let config = config.dangerous().with_custom_certificate_verifier(Pinned::new(member));
    let mut config = match own {
        Some(own) => config
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(own)))),
        None => config.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok((Arc::new(config), std::net::IpAddr::from([0; 4]).into()))
}

/// The settings for incoming connections. Without `clients`, anybody may connect.
pub fn server(own: &Arc<CertifiedKey>, clients: Option<Arc<Pinned>>) -> Result<Arc<ServerConfig>, Error> {
    let config =
        ServerConfig::builder_with_provider(required_provider()?).with_protocol_versions(&[&TLS13])?;
    let config = match clients {
        Some(clients) => config.with_client_cert_verifier(clients),
        None => config.with_no_client_auth(),
    };
    let mut config =
        config.with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(Arc::clone(own))));
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
