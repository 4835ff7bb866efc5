//! Combines the sources of the configuration. Each one overrides those before it: defaults, file,
//! environment, flags.
//!
//! It uses `toml` alone, without a layering framework, so that errors can name the line.

use super::{
    Config, ConfigError, ConfigErrorKind, ConfigErrors, Engines, FunctionConfig, PodBackend, Replication,
    ValueSource,
    keys::{self, RawValue, ValueRef},
    triggers,
};
use crate::excerpt::Excerpt;
use quorate_dag::{BuiltIn, normal_name};
use quorate_engines::{
    bucket,
    queue::{QueueName, external},
    registry,
};
use quorate_formats::{
    function::Operation,
    text::{bare, utf8},
};
use quorate_scaler::policy::Name;
use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
};
use toml::de::{DeTable, DeValue};

/// The file that is read when none is named and it exists.
pub const FILE: &str = "quorate.toml";

/// Variables that begin with `QUORATE_` and are not configuration keys.
const OTHER_VARIABLES: [&str; 8] = [
    "QUORATE_CA",
    "QUORATE_CONFIG",
    "QUORATE_LOG",
    "QUORATE_TOKEN",
    "QUORATE_TOKEN_FILE",
    "QUORATE_UNDO_5XX",
    "QUORATE_URL",
    "QUORATE_VARIABLES",
];

/// Names that are at least this similar, from 0 to 1, differ by a slip of the finger.
const ALIKE: f64 = 0.75;

/// The sources of a configuration.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// A file that must exist.
    pub file: Option<PathBuf>,
    /// A file that is read if it exists.
    pub file_if_there: Option<PathBuf>,
    /// Environment variables; those without the prefix `QUORATE_` are ignored.
    pub environment: Vec<(String, String)>,
    /// Flags: the flag as written, its key and its value.
    pub flags: Vec<(String, String, String)>,
}

/// A configuration with the source of each value.
#[derive(Clone, Debug)]
pub struct LoadedConfig {
    /// The configuration.
    pub config: Config,
    /// The file that was read.
    pub file: Option<PathBuf>,
    /// Environment variables whose names begin with `QUORATE_` and that are no settings.
    pub ignored: Vec<String>,
    places: BTreeMap<String, ValueSource>,
}

/// A setting with its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveSetting {
    /// The full key.
    pub key: String,
    /// The value in the syntax of the file.
    pub value: String,
    /// The source of the value.
    pub place: ValueSource,
    /// The meaning of the key in Markdown, with links to the documentation.
    pub markdown: String,
}

impl EffectiveSetting {
    /// The meaning of the key as plain text.
    #[must_use]
    pub fn about(&self) -> String {
        let mut text = self.markdown.replace('`', "");
        while let Some((front, back)) = text.split_once("](")
            && let Some(((before, label), (_, after))) = front.rsplit_once('[').zip(back.split_once(')'))
        {
            text = [before, label, after].concat();
        }
        text
    }
}

impl Sources {
    /// The sources of this process: the file at `file`, or `./quorate.toml` if it exists; the environment; and
    /// `flags`.
    #[must_use]
    pub fn of_process(file: Option<PathBuf>, flags: Vec<(String, String, String)>) -> Self {
        Self {
            file,
            file_if_there: Some(FILE.into()),
            environment: std::env::vars_os()
                .map(|(name, value)| [name, value].map(|text| text.to_string_lossy().into_owned()))
                .filter(|[name, _]| name.starts_with("QUORATE_"))
                .map(|[name, value]| (name, value))
                .collect(),
            flags,
        }
    }

    /// Combines the sources with the defaults.
    ///
    /// # Errors
    /// All errors, each with its place.
    pub fn load(&self) -> Result<LoadedConfig, ConfigErrors> {
        let mut loader = Loader {
            loaded: LoadedConfig {
                config: Config::default(),
                file: None,
                ignored: Vec::new(),
                places: BTreeMap::new(),
            },
            errors: Vec::new(),
        };
        let file = match (&self.file, &self.file_if_there) {
            (Some(file), _) => Some(file),
            (None, Some(file)) if file.exists() => Some(file),
            _ => None,
        };
        if let Some(path) = file {
            loader.loaded.file = Some(path.clone());
            let settings = loader.read_file(path);
            loader.apply(settings);
        }
        let settings = loader.read_environment(&self.environment);
        loader.apply(settings);
        let settings = loader.read_flags(&self.flags);
        loader.apply(settings);
        loader.check_together();
        if loader.errors.is_empty() { Ok(loader.loaded) } else { Err(ConfigErrors(loader.errors)) }
    }
}

impl LoadedConfig {
    /// Every setting with its source. The values of `functions.default` are included in those of the
    /// individual functions.
    #[must_use]
    pub fn in_force(&self) -> Vec<EffectiveSetting> {
        let mut config = self.config.clone();
        keys::names(self.config.functions.deployed())
            .chain(self.config.triggers.keys().flat_map(|name| keys::of_trigger(name)))
            .filter(|(key, _)| !key.starts_with("functions.default."))
            .filter_map(|(key, about)| {
                let value = keys::slot(&mut config, &key)?;
                let markdown = match value {
                    ValueRef::Engine(_, part) => format!("{about}: `{}`", keys::engines(part).join("` or `")),
                    _ => about.to_owned(),
                };
                Some(EffectiveSetting { place: self.place(&key), value: value.show(), key, markdown })
            })
            .collect()
    }

    fn place(&self, key: &str) -> ValueSource {
        let general = || self.places.get(&keys::general(key)?);
        self.places.get(key).or_else(general).cloned().unwrap_or(ValueSource::Default)
    }
}

/// A key with its value in one source.
struct Setting {
    key: String,
    given: RawValue,
    place: ValueSource,
}

struct Loader {
    loaded: LoadedConfig,
    errors: Vec<ConfigError>,
}

impl Loader {
    /// Applies one source over the previous ones. Within a source, a function's own section overrides the
    /// settings for several functions, whatever their order is; the latter override both in an earlier source.
    fn apply(&mut self, mut settings: Vec<Setting>) {
        settings.sort_by_key(|setting| !keys::is_general(&setting.key));
        for Setting { key, given, place } in settings {
            let key = keys::current(&normal_name(&key));
            for target in keys::targets(&self.loaded.config, &key) {
                let Some(slot) = keys::slot(&mut self.loaded.config, &target) else {
                    self.errors.push(ConfigError { place, fault: unknown_key(&key) });
                    break;
                };
                if let Err(fault) = slot.set(&key, &given) {
                    self.errors.push(ConfigError { place, fault });
                    break;
                }
                if let ValueSource::File { path: file, .. } = &place
                    && let Some(path) = keys::slot(&mut self.loaded.config, &target).and_then(ValueRef::path)
                {
                    *path = beside(file, path);
                }
                if let Some(name) = keys::deployed_function(&key)
                    .filter(|_| key.ends_with(".sets_min") && !keys::is_general(&key))
                {
                    self.loaded.config.own_section(name).has_own_minimum = true;
                }
                self.loaded.places.insert(target, place.clone());
            }
        }
    }

    fn read_file(&mut self, path: &Path) -> Vec<Setting> {
        let whole = || ValueSource::WholeFile { path: path.to_owned() };
        let text = match read(path) {
            Ok(text) => text,
            Err(source) => {
                self.errors.push(ConfigError { place: whole(), fault: ConfigErrorKind::Unreadable(source) });
                return Vec::new();
            }
        };
        // A text from a web page may have no-break spaces, which TOML allows only inside strings.
        let is_copied = text.contains('\u{a0}') && DeTable::parse(&text).is_err();
        let text = if is_copied { text.replace('\u{a0}', " ") } else { text };
        let file = File { path, text: &text };
        let table = match DeTable::parse(&text) {
            Ok(table) => table.into_inner(),
            Err(error) => {
                let place = error.span().map_or_else(whole, |span| file.place(span));
                self.errors.push(ConfigError { place, fault: ConfigErrorKind::Syntax(error) });
                return Vec::new();
            }
        };
        let mut settings = Vec::new();
        self.read_table(&file, "", table, &mut settings);
        settings
    }

    fn read_table(&mut self, file: &File<'_>, prefix: &str, table: DeTable<'_>, into: &mut Vec<Setting>) {
        for (name, value) in table {
            let key = keys::current(&format!("{prefix}{}", name.get_ref()));
            let is_function = key.strip_prefix("functions.").is_some_and(|name| {
                keys::sections().any(|known| known == name) || keys::deployed_function(&key) == Some(name)
            });
            let is_trigger = key.strip_prefix("triggers.").is_some_and(triggers::is_name);
            let section = is_function || is_trigger || keys::top_sections().contains(key.as_str());
            let (key_span, value_span) = (name.span(), value.span());
            match value.into_inner() {
                DeValue::Table(table) if section => {
                    self.read_table(file, &format!("{key}."), table, into);
                }
                other if section => {
                    let fault = ConfigErrorKind::NotASection { key, found: given(other).kind_name() };
                    self.errors.push(ConfigError { place: file.place(value_span), fault });
                }
                _ if !keys::beside(&key).any(|known| known == key) => {
                    let place = file.place(key_span);
                    self.errors.push(ConfigError { place, fault: unknown_key(&key) });
                }
                value => {
                    into.push(Setting { key, given: given(value), place: file.place(value_span) });
                }
            }
        }
    }

    fn read_environment(&mut self, environment: &[(String, String)]) -> Vec<Setting> {
        let known: BTreeMap<String, String> =
            keys::names([]).map(|(key, _)| (keys::variable(&key), key)).collect();
        let mut settings = Vec::new();
        for (name, value) in environment {
            let place = ValueSource::Environment { name: name.clone() };
            let names = || known.keys().map(String::as_str).chain(OTHER_VARIABLES);
            if let Some(key) = known
                .get(name)
                .cloned()
                .or_else(|| keys::function_key(name))
                .or_else(|| keys::trigger_key(name))
            {
                settings.push(Setting { key, given: RawValue::Word(bare(value).to_owned()), place });
            } else if OTHER_VARIABLES.contains(&name.as_str()) || is_service_link(name) {
            } else if is_meant_as_setting(name, names()) {
                let own = keys::variables_of_function(name);
                let fault = ConfigErrorKind::UnknownVariable {
                    name: name.clone(),
                    suggestion: super::nearest(name, names().chain(own.iter().map(String::as_str))),
                };
                self.errors.push(ConfigError { place, fault });
            } else {
                self.loaded.ignored.push(name.clone());
            }
        }
        settings
    }

    fn read_flags(&mut self, flags: &[(String, String, String)]) -> Vec<Setting> {
        let setting = |(name, key, value): &(String, String, String)| Setting {
            key: key.clone(),
            given: RawValue::Word(value.clone()),
            place: ValueSource::Flag { name: name.clone() },
        };
        flags.iter().map(setting).collect()
    }

    /// Checks rules that concern several values.
    fn check_together(&mut self) {
        for function in keys::functions() {
            let [low, high, fallback] =
                ["sets_min", "sets_max", "fallback"].map(|key| format!("functions.{function}.{key}"));
            self.check_over(&low, &high);
            self.check_over(&fallback, &high);
        }
        self.loaded.config.functions.remove_fallbacks();
        self.check_thresholds();
        self.check_over("limits.expression_bytes", "limits.body_bytes");
        self.check_digits();
        self.check_engines();
        self.check_pods();
        self.check_pairs();
        self.check_backups();
        self.check_triggers();
    }

    fn check_backups(&mut self) {
        let Config { backup, engines, .. } = &self.loaded.config;
        let buckets = [
            ("backup.url", backup.url.is_some()),
            ("aws.bucket", engines.settings.text("aws.bucket").is_some()),
        ];
        for (key, _) in buckets.into_iter().filter(|(_, is_set)| *is_set && !bucket::IS_BUILT) {
            let fault = ConfigErrorKind::NotBuilt { key: key.into(), feature: "s3" };
            self.errors.push(ConfigError { place: self.loaded.place(key), fault });
        }
        if backup.restore.is_some() && engines.store == registry::EMBEDDED {
            let fault =
                ConfigErrorKind::Alone { key: "backup.restore".into(), needed: "engines.store = \"etcd\"" };
            self.errors.push(ConfigError { place: self.loaded.place("backup.restore"), fault });
        }
    }

    fn check_triggers(&mut self) {
        let Config { triggers: all, engines, .. } = &self.loaded.config;
        let prefix = &engines.settings.texts["sqs.prefix"];
        let name_of = |address| external::split_address(address).map(|(name, _)| name);
        for (name, trigger) in all {
            let key = |field: &str| format!("triggers.{name}.{field}");
            let conflict = |field, value: &str, expected: &str| {
                (
                    key(field),
                    ConfigErrorKind::Malformed {
                        key: key(field),
                        value: value.into(),
                        expected: expected.into(),
                        suggestion: None,
                    },
                )
            };
            let (key, fault) = if trigger.queue.is_empty() {
                let set = self.loaded.places.keys().find(|set| set.starts_with(&key(""))).cloned();
                (
                    set.unwrap_or_default(),
                    ConfigErrorKind::Alone { key: format!("triggers.{name}"), needed: "queue" },
                )
            } else if all
                .iter()
                .any(|(other, its)| other < name && name_of(&its.queue) == name_of(&trigger.queue))
            {
                conflict("queue", &trigger.queue, "a queue whose name no other trigger has")
            } else if name_of(&trigger.queue)
                .and_then(|name| name.strip_prefix(prefix))
                .is_some_and(|name| QueueName::named(name).is_reserved())
                && engines.uses("sqs")
            {
                conflict(
                    "queue",
                    &trigger.queue,
                    "a queue of your application, and none of the platform's own",
                )
            } else if trigger.replies.as_deref().and_then(name_of) == name_of(&trigger.queue) {
                conflict(
                    "replies",
                    &trigger.queue,
                    "another queue than the trigger's own, where each reply would cause a call",
                )
            } else if trigger.function.is_some() && !trigger.allow.is_empty() {
                conflict("allow", &trigger.allow.join(","), "either `function` or `allow`")
            } else if !external::IS_BUILT {
                (key("queue"), ConfigErrorKind::NotBuilt { key: key("queue"), feature: "sqs" })
            } else {
                continue;
            };
            self.errors.push(ConfigError { place: self.loaded.place(&key), fault });
        }
    }

    /// Only one policy uses the threshold. A threshold for all functions is valid if one of them uses it. The
    /// default value is always valid, because `quorate config check` prints it for every function.
    fn check_thresholds(&mut self) {
        let functions = &self.loaded.config.functions;
        let built_in = BuiltIn::ALL.iter().map(|function| (function.name(), functions.of(*function)));
        let deployed = functions.by_name.iter().map(|(name, own)| (name.as_str(), &own.function));
        let of = |(name, config)| {
            let key = format!("functions.{name}.threshold");
            (self.loaded.place(&key), key, config)
        };
        let functions: Vec<_> = built_in.chain(deployed).map(of).collect();
        let is_of_use = |place: &ValueSource| {
            functions.iter().any(|(said, _, config)| said == place && config.policy == Name::Threshold)
        };
        let default = FunctionConfig::default().threshold;
        for (place, key, config) in &functions {
            if config.threshold != default && !is_of_use(place) {
                let fault = ConfigErrorKind::Alone { key: key.clone(), needed: "policy = \"threshold>4\"" };
                self.errors.push(ConfigError { place: place.clone(), fault });
            }
        }
    }

    /// Some settings need another one: certificates, for example, a key and a CA.
    fn check_pairs(&mut self) {
        let pairs = [
            ("tls.cert", "tls.key"),
            ("tls.key", "tls.cert"),
            ("tls.cert", "tls.ca"),
            ("tls.ca_key", "tls.ca"),
            ("backup.url", "backup.key"),
            ("backup.restore", "backup.url"),
            ("gateway.tls_cert", "gateway.tls_key"),
            ("gateway.tls_key", "gateway.tls_cert"),
        ];
        let of_engines = registry::settings().filter_map(|setting| Some((setting.key, setting.needs?)));
        for (key, needed) in of_engines.chain(pairs) {
            let mut is_set =
                |key| keys::slot(&mut self.loaded.config, key).is_some_and(|value| value.show() != "\"\"");
            if is_set(key) && !is_set(needed) {
                let fault = ConfigErrorKind::Alone { key: key.to_owned(), needed };
                self.errors.push(ConfigError { place: self.loaded.place(key), fault });
            }
        }
    }

    /// Checks the settings for Kubernetes, and applies its defaults for time limits.
    fn check_pods(&mut self) {
        const KEY: &str = "backend";
        if self.loaded.config.backend != PodBackend::Kubernetes {
            return;
        }
        let mut fault = |fault| self.errors.push(ConfigError { place: self.loaded.place(KEY), fault });
        if !cfg!(feature = "kubernetes") {
            fault(ConfigErrorKind::NotBuilt { key: KEY.to_owned(), feature: "kubernetes" });
        }
        if self.loaded.config.kubernetes.image.is_none() {
            fault(ConfigErrorKind::Alone { key: KEY.to_owned(), needed: "kubernetes.image" });
        }
        let is_default = |key: &str| self.loaded.place(key) == ValueSource::Default;
        let (start, probe) = (is_default("timeouts.pod_start"), is_default("timeouts.probe_every"));
        let timeouts = &mut self.loaded.config.timeouts;
        if start {
            timeouts.pod_start = super::POD_START_ON_KUBERNETES;
        }
        if probe {
            timeouts.probe_every = super::PROBE_EVERY_ON_KUBERNETES;
        }
    }

    /// Checks that the program was built with the engines, and applies the default lease of the queues.
    fn check_engines(&mut self) {
        let Engines { queues, records, store, .. } = &self.loaded.config.engines;
        let named = |name: &str| registry::ENGINES.iter().find(|engine| engine.name == name);
        for (key, name) in
            [("engines.queues", queues), ("engines.records", records), ("engines.store", store)]
        {
            if let Some(engine) = named(name).filter(|engine| engine.open.is_none()) {
                let fault = ConfigErrorKind::NotBuilt { key: key.to_owned(), feature: engine.name };
                self.errors.push(ConfigError { place: self.loaded.place(key), fault });
            }
        }
        if let Some(lease) = named(queues).and_then(|engine| engine.lease)
            && self.loaded.place("timeouts.lease") == ValueSource::Default
        {
            self.loaded.config.timeouts.lease = lease;
        }
    }

    /// Checks that operations with numbers of this size fit into the consensus library's default limit.
    fn check_digits(&mut self) {
        const KEY: &str = "limits.digits";
        let config = &self.loaded.config;
        let bytes = quorate_pbft::Limits::default().operation_bytes_max;
        let (value, limit) = (config.limits.digits, Operation::digits_max(bytes));
        let replicated = |function: &BuiltIn| config.functions.of(*function).replication != Replication::None;
        if value > limit && BuiltIn::ALL.iter().any(replicated) {
            let fault = ConfigErrorKind::OverOperation { key: KEY.to_owned(), value, limit, bytes };
            self.errors.push(ConfigError { place: self.loaded.place(KEY), fault });
        }
    }

    fn check_over(&mut self, key: &str, limit_key: &str) {
        let mut number = |key: &str| match keys::slot(&mut self.loaded.config, key) {
            Some(ValueRef::Count(number, _)) => u64::from(*number),
            Some(ValueRef::Size(number, _)) => *number as u64,
            _ => unreachable!("only numbers are compared"),
        };
        let (value, limit) = (number(key), number(limit_key));
        if value > limit {
            let place = match self.loaded.place(key) {
                ValueSource::Default => self.loaded.place(limit_key),
                place => place,
            };
            let fault = ConfigErrorKind::Over {
                key: key.to_owned(),
                value: value.to_string(),
                limit_key: limit_key.to_owned(),
                limit: limit.to_string(),
            };
            self.errors.push(ConfigError { place, fault });
        }
    }
}

/// Reads a file that has to be text in UTF-8.
fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    String::from_utf8(utf8(&bytes).into_owned()).map_err(|error| {
        let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        io::Error::new(io::ErrorKind::InvalidData, format!("line {line} is not in UTF-8"))
    })
}

/// Where a path in a configuration file leads. A relative one starts at the folder of that file. If there is
/// nothing yet, but something at the same path in the working directory, it means that.
fn beside(file: &Path, path: &Path) -> PathBuf {
    let folder = file.parent().unwrap_or(Path::new(""));
    let here = || path.to_owned();
    if path.is_absolute() || folder.as_os_str().is_empty() {
        return here();
    }
    let there = std::path::absolute(folder.join(path)).unwrap_or_else(|_| folder.join(path));
    if there.exists() || !path.exists() {
        return there;
    }
    tracing::warn!(
        "{}: `{}` is in the working directory, and not beside this file; write its whole path",
        file.display(),
        path.display()
    );
    here()
}

struct File<'a> {
    path: &'a Path,
    text: &'a str,
}

impl File<'_> {
    fn place(&self, span: Range<usize>) -> ValueSource {
        ValueSource::File { path: self.path.to_owned(), excerpt: Excerpt::new(self.text, span) }
    }
}

fn given(value: DeValue<'_>) -> RawValue {
    match value {
        DeValue::String(text) => RawValue::Text(text.into_owned()),
        DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix())
            .map_or(RawValue::Other("number this large"), RawValue::Integer),
        DeValue::Table(table) => RawValue::Group(
            table
                .into_iter()
                .map(|(name, value)| (name.into_inner().into_owned(), given(value.into_inner())))
                .collect(),
        ),
        DeValue::Float(_) => RawValue::Other("number with a fraction"),
        DeValue::Boolean(_) => RawValue::Other("boolean"),
        DeValue::Datetime(_) => RawValue::Other("date"),
        DeValue::Array(items) => {
            RawValue::List(items.into_iter().map(|item| given(item.into_inner())).collect())
        }
    }
}

fn unknown_key(key: &str) -> ConfigErrorKind {
    let names: Vec<String> = keys::beside(key)
        .chain(keys::top_sections().into_iter().map(str::to_owned))
        .chain(keys::sections().map(|name| format!("functions.{name}")))
        .collect();
    // Suggests the same key in another section, or a key with a similar spelling.
    let last = key.rsplit('.').next().unwrap_or(key);
    let misplaced = names.iter().find(|name| name.rsplit('.').next() == Some(last) && name.contains('.'));
    let suggestion = misplaced.cloned().or_else(|| super::nearest(key, names.iter().map(String::as_str)));
    ConfigErrorKind::UnknownKey { key: key.to_owned(), suggestion }
}

/// Whether an unknown variable is probably a misspelt setting. Others belong to somebody else, such as
/// `QUORATE_VERSION` in the recipe of an image.
fn is_meant_as_setting<'a>(name: &str, mut names: impl Iterator<Item = &'a str>) -> bool {
    let word = |name: &str| name.strip_prefix("QUORATE_").unwrap_or(name).to_lowercase();
    let (own, section) = (word(name), |section: &&str| word(name).starts_with(&format!("{section}_")));
    keys::top_sections().iter().any(section)
        || names.any(|known| strsim::normalized_damerau_levenshtein(&own, &word(known)) >= ALIKE)
}

/// Whether Kubernetes set this variable for a service whose name begins with `quorate`; it is not part of the
/// configuration (Kubernetes documentation, "Service", environment variables).
fn is_service_link(name: &str) -> bool {
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT")
        || ["_TCP", "_TCP_ADDR", "_TCP_PORT", "_TCP_PROTO"]
            .iter()
            .any(|end| name.strip_suffix(end).is_some_and(|rest| rest.contains("_PORT_")))
}
