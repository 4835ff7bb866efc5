//! The options for connecting to etcd.

use etcd_client::{Certificate, ConnectOptions, Identity, TlsOptions};
use std::{fmt, time::Duration};

/// The interval of keep-alive pings on connections with an open stream. etcd closes connections with more than one ping
/// every 5 s.
const SILENCE: Duration = Duration::from_secs(6);

/// The options for connecting to etcd.
#[derive(Clone)]
pub struct EtcdOptions {
    /// The client URLs of its members, as `https://HOST:PORT` or `http://HOST:PORT`. Requests go to one
    /// member, and to the next one if it does not answer.
    pub endpoints: Vec<String>,
    /// The prefix of all keys in etcd, such as `quorate/`, so that other programs can use the same cluster.
    pub prefix: String,
    /// The TLS certificates, which are required for `https` and invalid for `http`.
    pub tls: Option<EtcdTls>,
    /// The user name and password, if etcd requires them.
    pub user: Option<(String, String)>,
    /// The time limit for connecting to a member.
    pub connect_timeout: Duration,
    /// The time limit for a request, including retries at other members.
    pub request_timeout: Duration,
    /// How many changes a watch may fall behind before it ends.
    pub watch_capacity: usize,
    /// The age from which on former values are compacted, in all of etcd; `None` if others do this.
    pub history: Option<Duration>,
    /// The size at which etcd refuses writes, unless it reports its own.
    pub quota_bytes: u64,
}

/// Certificates and keys, each as PEM.
#[derive(Clone)]
pub struct EtcdTls {
    /// The trusted certificate authorities; `None` for those of the operating system.
    pub authorities: Option<Vec<u8>>,
    /// The client certificate and its key, if etcd requires one.
    pub client: Option<(Vec<u8>, Vec<u8>)>,
}

impl EtcdOptions {
    /// The defaults for these endpoints: the prefix `quorate/`, no TLS, no user, 2 s for connecting, 5 s for
    /// a request, 1024 changes that a watch may fall behind, no compaction, and etcd's own default of 2 GiB.
    #[must_use]
    pub fn new(endpoints: Vec<String>) -> Self {
        Self {
            endpoints,
            prefix: "quorate/".into(),
            tls: None,
            user: None,
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(5),
            watch_capacity: 1024,
            history: None,
            quota_bytes: 2 << 30,
        }
    }

    /// Reports invalid options that the client library would accept and that would later cause misleading
    /// errors.
    pub(super) fn fault(&self) -> Option<&'static str> {
        const BEGIN: &[u8] = b"-----BEGIN CERTIFICATE-----";
        let holds_one = |pem: &[u8]| pem.windows(BEGIN.len()).any(|window| window == BEGIN);
        let tls = self.tls.as_ref()?;
        if tls.authorities.as_deref().is_some_and(|authorities| !holds_one(authorities)) {
            return Some("the CA file for etcd has no PEM certificate");
        }
        let (certificate, _) = tls.client.as_ref()?;
        (!holds_one(certificate)).then_some("the client certificate for etcd is not PEM")
    }

    /// The options for the client library.
    pub(super) fn connect(&self) -> ConnectOptions {
        let mut options = ConnectOptions::new()
            .with_connect_timeout(self.connect_timeout)
            // This ends the streams to members that were stopped or disconnected without closing the
            // connection.
            .with_keep_alive(SILENCE, self.connect_timeout)
            // Without an open stream, etcd allows one ping in two hours.
            .with_keep_alive_while_idle(false)
            // A member without a leader then returns an error at once, and another member is tried.
            .with_require_leader(true)
            .with_auto_token_refresh(true);
        if let Some((name, password)) = &self.user {
            options = options.with_user(name, password);
        }
        if let Some(tls) = &self.tls {
            let mut with = match &tls.authorities {
                Some(authorities) => TlsOptions::new().ca_certificate(Certificate::from_pem(authorities)),
                None => TlsOptions::new().with_enabled_roots(),
            };
            if let Some((certificate, key)) = &tls.client {
                with = with.identity(Identity::from_pem(certificate, key));
            }
            options = options.with_tls(with);
        }
        options
    }
}

impl fmt::Debug for EtcdOptions {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("EtcdOptions")
            .field("endpoints", &self.endpoints)
            .field("prefix", &self.prefix)
            .field("tls", &self.tls)
            .field("user", &self.user.as_ref().map(|(name, _)| name)) // its password stays here
            .field("connect_timeout", &self.connect_timeout)
            .field("request_timeout", &self.request_timeout)
            .field("watch_capacity", &self.watch_capacity)
            .field("history", &self.history)
            .field("quota_bytes", &self.quota_bytes)
            .finish()
    }
}

impl fmt::Debug for EtcdTls {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("EtcdTls").field("client", &self.client.is_some()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let mut options = EtcdOptions::new(vec!["https://a:2379".into()]);
        options.user = Some(("quorate".into(), "hush".into()));
        let key = b"hush".to_vec();
        options.tls = Some(EtcdTls { authorities: None, client: Some((Vec::new(), key.clone())) });
        let shown = format!("{options:?}");
        assert!(shown.contains("https://a:2379") && shown.contains("\"quorate\""), "{shown}");
        assert!(!shown.contains("hush") && !shown.contains(&format!("{key:?}")), "{shown}");
    }
}
