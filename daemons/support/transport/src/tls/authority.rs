//! The certificate authority (CA) of a platform: its own one, or a configured one.

use super::{CertificateFiles, Credentials, NAMES, Name, Role, TlsError, credentials, read};
use quorate_formats::hex;
use quorate_process::files::{temporary_file, write_new};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use ring::digest::{SHA256, digest};
use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};
use zeroize::Zeroizing;

/// Certificates are valid from this long before their creation, because clocks differ.
const BEFORE: Duration = Duration::from_secs(24 * 3600);

/// How long certificates are valid. They are stored next to their keys or the CA key, so a shorter time would
/// not add security. It would only stop platforms that run for a long time without maintenance.
const VALID: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The file of its certificate, and the content of that file.
    path: PathBuf,
    pem: String,
}

impl fmt::Debug for Authority {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "Authority({})", self.path.display())
    }
}

impl Authority {
    /// The file name of the CA key.
    pub const KEY: &str = "ca.key";

    /// Loads the CA in a folder, or creates it if there is none.
    ///
    /// # Errors
    /// When files can't be read or written, or are malformed.
    pub fn at(folder: &Path) -> Result<Self, TlsError> {
        let (cert, key) = (folder.join(NAMES[0]), folder.join(Self::KEY));
        if !key.exists() {
            fs::create_dir_all(folder).map_err(TlsError::file(folder))?;
            // The first process creates the key, and all others use it.
            write_new(&key, Zeroizing::new(KeyPair::generate()?.serialize_pem()).as_bytes())
                .map_err(TlsError::file(&key))?;
        }
        if !cert.exists() {
            let pair = read_pair(&key)?;
            write_new(&cert, params(&pair).self_signed(&pair)?.pem().as_bytes())
                .map_err(TlsError::file(&cert))?;
        }
        Self::open(&cert, &key)
    }

    /// Deletes the CA that [`Authority::at`] created in a folder. The next one has a new key, so former
    /// certificates become invalid.
    ///
    /// # Errors
    /// When its files can't be removed.
    pub fn forget(folder: &Path) -> Result<(), TlsError> {
        // The key is deleted last, because `at` creates a certificate for a key that it finds.
        for path in [NAMES[0], Self::KEY].map(|name| folder.join(name)) {
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(TlsError::file(&path)(error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Loads the CA with this key. Its certificate is one of those in the other file.
    ///
    /// # Errors
    /// When files can't be read, are malformed, or do not match.
    pub fn open(ca: &Path, key: &Path) -> Result<Self, TlsError> {
        let pem = String::from_utf8_lossy(&read(ca)?).into_owned();
        let private = credentials::private_key(key, &read(key)?)?;
        let certificates = credentials::certificates(ca, pem.as_bytes())?;
        let own = certificates.iter().find(|certificate| credentials::is_of(certificate, &private));
        let own = own.ok_or_else(|| TlsError::Malformed {
            path: ca.to_owned(),
            what: "CA certificate",
            why: format!("no certificate in it matches the key in {}", key.display()),
        })?;
        Ok(Self { issuer: Issuer::from_ca_cert_der(own, read_pair(key)?)?, path: ca.to_owned(), pem })
    }

    /// All certificates in its file, as PEM.
    #[must_use]
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Issues a certificate with a new key for this role and, optionally, a pod's name.
    ///
    /// # Errors
    /// When the certificate can't be created.
    pub fn issue(&self, role: Role, own: Option<&Name>) -> Result<IssuedCertificate, TlsError> {
        self.issue_until(role, own, crate::calendar::now() + VALID)
    }

    pub(super) fn issue_until(
        &self,
        role: Role,
        own: Option<&Name>,
        end: SystemTime,
    ) -> Result<IssuedCertificate, TlsError> {
        let names = std::iter::once(role.name()).chain(own.cloned()).map(|name| name.0);
        let mut params = CertificateParams::new(names.collect::<Vec<_>>())?;
        params.distinguished_name = named(own.map_or(role.label(), |own| &own.0));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        (params.not_before, params.not_after) = ((end - VALID - BEFORE).into(), end.into());
        let pair = KeyPair::generate()?;
        let cert = params.signed_by(&pair, &self.issuer)?.pem();
        let key = Zeroizing::new(pair.serialize_pem());
        Ok(IssuedCertificate { ca: self.path.clone(), ca_pem: self.pem.clone(), cert, key })
    }
}

/// A certificate and its key.
pub struct IssuedCertificate {
    ca: PathBuf,
    ca_pem: String,
    /// The certificate, as PEM.
    pub cert: String,
    /// Its key, as PEM.
    pub key: Zeroizing<String>,
}

impl fmt::Debug for IssuedCertificate {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str("Issued")
    }
}

impl IssuedCertificate {
    /// The credentials for connections of this process.
    ///
    /// # Errors
    /// When the CA certificates are malformed.
    pub fn credentials(&self) -> Result<Credentials, TlsError> {
        let made = |what| PathBuf::from(format!("the {what} issued by {}", self.ca.display()));
        let names = CertificateFiles { ca: self.ca.clone(), cert: made("certificate"), key: made("key") };
        Credentials::parse(&names, self.ca_pem.as_bytes(), self.cert.as_bytes(), self.key.as_bytes())
    }

    /// Writes the files to a folder, where only their owner can read the key. They are not synced, because
    /// each start of their process creates new ones.
    ///
    /// # Errors
    /// When the files can't be written.
    pub fn write(&self, folder: &Path) -> Result<CertificateFiles, TlsError> {
        fs::create_dir_all(folder).map_err(TlsError::file(folder))?;
        let files =
            CertificateFiles { ca: self.ca.clone(), cert: folder.join(NAMES[1]), key: folder.join(NAMES[2]) };
        replace(&files.key, self.key.as_bytes())?;
        replace(&files.cert, self.cert.as_bytes())?;
        Ok(files)
    }
}

fn read_pair(path: &Path) -> Result<KeyPair, TlsError> {
    let private = credentials::private_key(path, &read(path)?)?;
    KeyPair::try_from(&private).map_err(|error| TlsError::Malformed {
        path: path.to_owned(),
        what: "key",
        why: error.to_string(),
    })
}

fn params(pair: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    let print = digest(&SHA256, pair.public_key_raw());
    params.distinguished_name = named(&format!("Quorate authority {}", hex::encode(&print.as_ref()[..8])));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let now = SystemTime::now();
    (params.not_before, params.not_after) = ((now - BEFORE).into(), (now + VALID).into());
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn replace(path: &Path, bytes: &[u8]) -> Result<(), TlsError> {
    temporary_file(path, bytes)
        .and_then(|draft| Ok(draft.persist(path).map(drop)?))
        .map_err(TlsError::file(path))
}
