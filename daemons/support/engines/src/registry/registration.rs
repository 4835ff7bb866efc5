//! What an engine says about itself: its name, its settings, and how it is opened.

use crate::{
    bulk::Bulk,
    engine::{Durability, Transactions},
    failure::Failure,
    queue::Queues,
    records::Records,
    store::Store,
};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// An engine that a configuration can choose.
pub struct Registration {
    /// Its name in the configuration, and that of its cargo feature.
    pub name: &'static str,
    /// What it can provide.
    pub parts: &'static [Part],
    /// Its keys in the configuration.
    pub settings: &'static [Setting],
    /// The default of `timeouts.lease` with its queues, if they need another one.
    pub lease: Option<Duration>,
    /// Its constructor; `None` if the program was built without it.
    pub open: Option<fn(Setup<'_>) -> BoxFuture<'_, Result<Parts, Failure>>>,
}

/// A part of a platform's storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The [`Queues`].
    Queues,
    /// The [`Records`].
    Records,
    /// The [`Store`].
    Store,
}

/// What a constructor receives.
pub struct Setup<'a> {
    /// The values of the settings.
    pub settings: &'a Settings,
    /// The folder for files.
    pub folder: &'a Path,
    /// The failures that writes to them have to survive.
    pub durability: Durability,
    /// The places for what is too large for an engine.
    pub bulk: &'a Arc<Bulk>,
}

/// What a constructor returns: those fields of an [`Engine`](crate::Engine) that it can provide.
#[derive(Default)]
pub struct Parts {
    pub(super) queues: Option<Arc<dyn Queues>>,
    pub(super) records: Option<Arc<dyn Records>>,
    pub(super) store: Option<Arc<dyn Store>>,
    pub(super) transactions: Option<Arc<dyn Transactions>>,
}

/// A key of the configuration.
pub struct Setting {
    /// The key with its section.
    pub key: &'static str,
    /// Its meaning, in Markdown.
    pub about: &'static str,
    /// Its default and what it accepts; `None` for the path of a file.
    pub text: Option<(&'static str, TextRule)>,
    /// A key that has to be set if this one is.
    pub needs: Option<&'static str>,
}

impl Setting {
    pub(super) const fn text(
        key: &'static str,
        default: &'static str,
        rule: TextRule,
        about: &'static str,
    ) -> Self {
        Self { key, about, text: Some((default, rule)), needs: None }
    }

    pub(super) const fn file(key: &'static str, needs: Option<&'static str>, about: &'static str) -> Self {
        Self { key, about, text: None, needs }
    }
}

/// The texts that a setting accepts.
#[derive(Clone, Copy)]
pub struct TextRule {
    /// Their description in an error, with an example.
    pub expected: &'static str,
    /// Whether a text is one of them.
    pub takes: fn(&str) -> bool,
}

impl TextRule {
    /// A name, or nothing.
    pub const WORD: Self = Self {
        expected: "up to 255 printable characters without spaces, or empty",
        takes: |text| text.len() <= 255 && text.bytes().all(|byte| byte.is_ascii_graphic()),
    };
}

/// Whether a text is the URL of an HTTP server: `http://host` or `https://host` with an optional port.
pub(super) fn is_url(text: &str) -> bool {
    let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    let host = rest.map(|rest| rest.strip_suffix('/').unwrap_or(rest));
    host.is_some_and(|host| {
        // The HTTP client takes a port that it can't parse for the default one.
        let port = host.rsplit_once(':').map(|(_, port)| port).filter(|port| !port.ends_with(']'));
        !host.is_empty()
            && host.bytes().all(|byte| byte.is_ascii_graphic() && !b"/?#@,".contains(&byte))
            && port.is_none_or(|port| port.is_empty() || port.parse::<u16>().is_ok())
    })
}

/// The values of all settings, by their keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Those that are texts.
    pub texts: BTreeMap<String, String>,
    /// Those that are files.
    pub files: BTreeMap<String, Option<PathBuf>>,
}

impl Settings {
    pub(super) fn defaults(settings: impl Iterator<Item = &'static Setting>) -> Self {
        let (mut texts, mut files) = (BTreeMap::new(), BTreeMap::new());
        for setting in settings {
            match setting.text {
                Some((default, _)) => _ = texts.insert(setting.key.into(), default.into()),
                None => _ = files.insert(setting.key.into(), None),
            }
        }
        Self { texts, files }
    }

    /// A text; `None` if it is empty.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<String> {
        Some(self.texts[key].clone()).filter(|text| !text.is_empty())
    }

    /// A text whose rule accepts only such numbers.
    pub(crate) fn number<T: std::str::FromStr + Default>(&self, key: &str) -> T {
        self.texts[key].parse().unwrap_or_default()
    }

    /// The content of a file, if one is named.
    ///
    /// # Errors
    /// When it can't be read.
    pub fn read(&self, key: &str) -> Result<Option<Vec<u8>>, String> {
        let read = |path: &Path| {
            std::fs::read(path).map_err(|error| format!("can't read {} for {key}: {error}", path.display()))
        };
        self.files[key].as_deref().map(read).transpose()
    }
}
