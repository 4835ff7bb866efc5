//! Metadata in etcd.

use super::registration::{Part, Registration, Setting, TextRule, is_url};
use std::time::Duration;
#[cfg(feature = "etcd")]
use {
    super::registration::{Parts, Settings},
    crate::failure::Failure,
};

pub(super) const ETCD: Registration = Registration {
    name: "etcd",
    parts: &[Part::Store],
    settings: &[
        Setting::text(
            "etcd.endpoints",
            "http://127.0.0.1:2379",
            URLS,
            "client addresses of the etcd members, separated by commas",
        ),
        Setting::text("etcd.prefix", "quorate/", TextRule::WORD, "prefix of etcd keys"),
        Setting::text(
            "etcd.history",
            "5m",
            HISTORY,
            "how long etcd keeps old revisions of all its keys, including those of other applications, before the platform compacts them; `all` leaves compaction to etcd",
        ),
        Setting::text(
            "etcd.quota_mib",
            "2048",
            MIB,
            "etcd's `--quota-backend-bytes` in MiB, which it does not report before version 3.6; modules are refused beyond two thirds of it",
        ),
        Setting::file(
            "etcd.ca",
            None,
            "PEM file with the CA's certificate; by default the system's CAs are trusted",
        ),
        Setting::file("etcd.cert", Some("etcd.key"), "PEM file with the client's certificate"),
        Setting::file("etcd.key", Some("etcd.cert"), "PEM file with that certificate's key"),
        Setting::text("etcd.user", "", TextRule::WORD, "user name, if etcd asks for one"),
        Setting::file("etcd.password_file", Some("etcd.user"), "file with that user's password"),
    ],
    lease: None,
    open: cfg_select! { feature = "etcd" => Some(|setup| Box::pin(open(setup.settings))), _ => None },
};

const URLS: TextRule = TextRule {
    expected: "URLs such as \"http://a:2379,http://b:2379\"",
    takes: |text| urls(text).all(is_url),
};

const HISTORY: TextRule = TextRule {
    expected: "a duration such as \"30s\", \"5m\" or \"1h\", or \"all\"",
    takes: |text| text == "all" || duration(text).is_some(),
};

const MIB: TextRule = TextRule {
    expected: "a number of MiB, such as 2048",
    takes: |text| text.parse::<u32>().is_ok_and(|mib| mib > 0),
};

fn duration(text: &str) -> Option<Duration> {
    [('s', 1), ('m', 60), ('h', 3600)].into_iter().find_map(|(unit, seconds)| {
        let number: u16 = text.strip_suffix(unit)?.parse().ok()?;
        (number > 0).then(|| Duration::from_secs(u64::from(number) * seconds))
    })
}

fn urls(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim)
}

#[cfg(feature = "etcd")]
async fn open(settings: &Settings) -> Result<Parts, Failure> {
    use crate::store::etcd::{EtcdOptions, EtcdStore, EtcdTls};
    let endpoints: Vec<_> = urls(&settings.texts["etcd.endpoints"]).map(str::to_owned).collect();
    let client = settings.read("etcd.cert")?.zip(settings.read("etcd.key")?);
    let authorities = settings.read("etcd.ca")?;
    let has_tls = endpoints.iter().any(|endpoint| endpoint.starts_with("https:"));
    let has_tls = has_tls || authorities.is_some() || client.is_some();
    let password = settings.read("etcd.password_file")?.map(String::from_utf8).transpose();
    let password = password.map_err(|_| "the password in etcd.password_file is not text")?;
    let options = EtcdOptions {
        prefix: settings.texts["etcd.prefix"].clone(),
        history: duration(&settings.texts["etcd.history"]),
        quota_bytes: settings.number::<u64>("etcd.quota_mib") << 20,
        tls: has_tls.then_some(EtcdTls { authorities, client }),
        user: settings.text("etcd.user").zip(password.map(|password| password.trim_end().to_owned())),
        ..EtcdOptions::new(endpoints)
    };
    Ok(Parts { store: Some(std::sync::Arc::new(EtcdStore::connect(options).await?)), ..Parts::default() })
}
