//! Errors of the configuration, with their places.

use crate::excerpt::Excerpt;
use std::{fmt, path::PathBuf};

/// All errors of a configuration, so that a user can correct them at once.
#[derive(Debug)]
pub struct ConfigErrors(pub Vec<ConfigError>);

/// An error in the configuration.
#[derive(Debug)]
pub struct ConfigError {
    /// The source of the wrong value.
    pub place: ValueSource,
    /// The error.
    pub fault: ConfigErrorKind,
}

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueSource {
    /// The default.
    Default,
    /// In a file.
    File {
        /// The file.
        path: PathBuf,
        /// The line, with the key or value marked.
        excerpt: Excerpt,
    },
    /// A file as a whole.
    WholeFile {
        /// The file.
        path: PathBuf,
    },
    /// In the environment.
    Environment {
        /// The variable.
        name: String,
    },
    /// On the command line.
    Flag {
        /// The flag as written.
        name: String,
    },
}

/// An error in a key or value.
#[derive(Debug, thiserror::Error)]
pub enum ConfigErrorKind {
    /// The file can't be read.
    #[error("can't be read: {0}")]
    Unreadable(#[source] std::io::Error),
    /// The file is not TOML.
    #[error("not TOML: {0}")]
    Syntax(#[source] toml::de::Error),
    /// There is no such key.
    #[error("unknown key `{key}`{}", did_you_mean(.suggestion.as_deref()))]
    UnknownKey {
        /// The unknown key.
        key: String,
        /// The most similar key.
        suggestion: Option<String>,
    },
    /// There is no such environment variable.
    #[error("unknown variable {name}{}", did_you_mean(.suggestion.as_deref()))]
    UnknownVariable {
        /// The unknown variable.
        name: String,
        /// The most similar variable.
        suggestion: Option<String>,
    },
    /// A table was expected.
    #[error("`{key}` has to be a section, not a {found}: write [{key}] and its keys below")]
    NotASection {
        /// The section.
        key: String,
        /// What was found.
        found: &'static str,
    },
    /// The value has the wrong type.
    #[error("`{key}` has to be {expected}, not a {found}{}", did_you_mean(.suggestion.as_deref()))]
    WrongType {
        /// The key.
        key: String,
        /// The expected value, with an example.
        expected: String,
        /// What was found.
        found: &'static str,
        /// The value that was probably meant.
        suggestion: Option<String>,
    },
    /// The value is malformed.
    #[error("`{key}` has to be {expected}, not `{value}`{}", did_you_mean(.suggestion.as_deref()))]
    Malformed {
        /// The key.
        key: String,
        /// The wrong value.
        value: String,
        /// The expected value, with an example.
        expected: String,
        /// The value that was probably meant.
        suggestion: Option<String>,
    },
    /// The value is out of range.
    #[error("`{key}` = {value} is out of range ({low} to {high})")]
    OutOfRange {
        /// The key.
        key: String,
        /// The wrong value.
        value: String,
        /// The smallest allowed value.
        low: String,
        /// The largest allowed value.
        high: String,
    },
    /// Operations with numbers of this size are too large for the replicas.
    #[error(
        "`{key}` = {value} is over {limit}: with more digits, an operation on two fractions exceeds the \
         {bytes} bytes that replicas accept (operation_bytes_max); larger values need replication = \"none\" \
         for all functions"
    )]
    OverOperation {
        /// The key.
        key: String,
        /// The wrong value.
        value: u32,
        /// The largest allowed value.
        limit: u32,
        /// The largest operation in bytes.
        bytes: u32,
    },
    /// This program was built without the engine.
    #[error(
        "`{key}` has a value that needs a program that was built with the cargo feature `{feature}`; \
         `--features engines` includes all engines"
    )]
    NotBuilt {
        /// The key.
        key: String,
        /// The cargo feature.
        feature: &'static str,
    },
    /// A value needs another one.
    #[error("`{key}` needs `{needed}`")]
    Alone {
        /// The key.
        key: String,
        /// The missing setting.
        needed: &'static str,
    },
    /// A value exceeds another one.
    #[error("`{key}` = {value} exceeds `{limit_key}` = {limit}")]
    Over {
        /// The key.
        key: String,
        /// The wrong value.
        value: String,
        /// The key of the limit.
        limit_key: String,
        /// The limit.
        limit: String,
    },
}

fn did_you_mean(suggestion: Option<&str>) -> String {
    suggestion.map(|name| format!("; did you mean `{name}`?")).unwrap_or_default()
}

impl fmt::Display for ValueSource {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => to.write_str("default"),
            Self::File { path, excerpt } => write!(to, "{}:{}", path.display(), excerpt.line()),
            Self::WholeFile { path } => write!(to, "{}", path.display()),
            Self::Environment { name } => to.write_str(name),
            Self::Flag { name } => to.write_str(name),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.place, &self.fault) {
            // The full message of `toml` would repeat the excerpt.
            (place, ConfigErrorKind::Syntax(error)) => {
                write!(to, "{place}: not TOML: {}", error.message().trim())?
            }
            (place, fault) => write!(to, "{place}: {fault}")?,
        }
        if let ValueSource::File { excerpt, .. } = &self.place {
            for line in excerpt.to_string().lines() {
                write!(to, "\n  {line}")?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for ConfigError {}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, error) in self.0.iter().enumerate() {
            if at > 0 {
                writeln!(to)?;
            }
            write!(to, "{error}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}
