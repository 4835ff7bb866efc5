//! Bearer tokens for the gateway.
//!
//! A token consists of 32 random bytes and is shown only once, when it is created. A JSON file contains its
//! SHA-256 digest, so reading the file does not give access. A slower hash is not necessary, because nobody
//! can guess 256 bits. `quorate tokens` writes the file, and gateways reload it when it changes.

mod limited;

use crate::ownership::keep_readers;
use quorate_formats::{hex, text::utf8};
use quorate_process::files::{folder_of, persist, temporary_file};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use std::{
    collections::HashMap,
    fmt, fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};
use zeroize::Zeroizing;

/// The prefix of every token, so that tools can find leaked tokens in logs and repositories.
pub const PREFIX: &str = "quorate_";

/// The number of random bytes in a token.
const SECRET_BYTES: usize = 32;

/// The most tokens of a platform.
const TOKENS_MAX: usize = 10_000;

/// The longest name of a token.
const NAME_MAX: usize = 64;

/// The permissions of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Scope {
    /// Submit expressions, and read the results of any request whose id is known.
    Submit,
    /// Read results, processes, queues, faults and metrics.
    Read,
    /// Deploy functions, choose their current version, and remove them.
    Deploy,
    /// : Everything, including scaling and redriving dead letters.
    Admin,
}

impl fmt::Display for Scope {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::Submit => "submit",
            Self::Read => "read",
            Self::Deploy => "deploy",
            Self::Admin => "admin",
        })
    }
}

/// The stored data of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Token {
    /// The token's name.
    pub name: String,
    /// The SHA-256 digest of the token's text, hexadecimal.
    sha256: String,
    /// The permissions.
    pub scopes: Vec<Scope>,
    /// The only functions to which the permissions apply; empty if they apply to the whole platform.
    #[serde(skip)]
    pub functions: Vec<String>,
    /// The limit in requests per second; `None`: `limits.requests_per_second`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u32>,
    /// The time of its creation.
    pub made: CreationTime,
}

/// A time in the format of RFC 3339.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreationTime(SystemTime);

impl fmt::Display for CreationTime {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        humantime::format_rfc3339(self.0).fmt(to)
    }
}

impl Serialize for CreationTime {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for CreationTime {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        humantime::parse_rfc3339(&String::deserialize(from)?).map(Self).map_err(D::Error::custom)
    }
}

impl Token {
    /// Whether it has any of these scopes.
    #[must_use]
    pub fn allows(&self, any_of: &[Scope]) -> bool {
        self.scopes.iter().any(|scope| *scope == Scope::Admin || any_of.contains(scope))
    }
}

/// A platform's tokens.
#[derive(Clone, Debug, Default)]
pub struct Tokens(HashMap<[u8; 32], Token>);

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    tokens: Vec<Token>,
}

/// Why an operation on tokens failed.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file can't be read or written.
    #[error("file of tokens {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file is malformed.
    #[error("{} is not a file of tokens: {why}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The cause.
        why: String,
    },
    /// The name is invalid.
    #[error(
        "`{name:.80}` is not a valid name for a token; use 1 to {NAME_MAX} letters, digits, `-`, `_` and `.`"
    )]
    Name {
        /// The name.
        name: String,
    },
    /// No deployed function can have this name.
    #[error(
        "`{name:.80}` can't be the name of a deployed function; name a whole one, such as `shop` for `shop.buy`"
    )]
    Function {
        /// The name.
        name: String,
    },
    /// The scope `admin` was combined with functions.
    #[error(
        "the scope admin concerns the whole platform; a token for some functions can have submit, read and deploy"
    )]
    LimitedAdmin,
    /// A token with this name already exists.
    #[error("a token named {name} already exists; revoke it first, or choose another name")]
    Exists {
        /// The name.
        name: String,
    },
    /// No token has this name.
    #[error("there is no token named {name}")]
    Unknown {
        /// The name.
        name: String,
    },
    /// There are too many.
    #[error("there are already {TOKENS_MAX} tokens, the limit; revoke some first")]
    TooMany,
    /// The operating system gave no randomness.
    #[error("the operating system provides no random bytes")]
    Randomness,
}

impl Tokens {
    /// Reads a file of tokens; returns `None` if it does not exist.
    ///
    /// # Errors
    /// When the file can't be read or is malformed.
    pub fn read(path: &Path) -> Result<Option<Self>, TokenError> {
        let text = match fs::read(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(TokenError::File { path: path.into(), source }),
        };
        let malformed = |why: String| TokenError::Malformed { path: path.into(), why };
        let file: File =
            serde_json::from_slice(&utf8(&text)).map_err(|error| malformed(error.to_string()))?;
        if file.tokens.len() > TOKENS_MAX {
            return Err(malformed(format!("{} tokens exceed the limit of {TOKENS_MAX}", file.tokens.len())));
        }
        let mut tokens = HashMap::new();
        for token in file.tokens {
            let hash = hex::decode(&token.sha256).and_then(|bytes| bytes.try_into().ok());
            let hash = hash.ok_or_else(|| malformed(format!("`{:.80}` has no SHA-256", token.name)))?;
            tokens.insert(hash, limited::unpacked(token).map_err(malformed)?);
        }
        Ok(Some(Self(tokens)))
    }

    /// Finds a token by its text.
    #[must_use]
    pub fn find(&self, text: &str) -> Option<&Token> {
        self.0.get(&sha256(text))
    }

    /// All tokens by name.
    #[must_use]
    pub fn all(&self) -> Vec<&Token> {
        let mut all: Vec<_> = self.0.values().collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Creates a token and returns its text, which can't be shown again.
    ///
    /// # Errors
    /// When the name is invalid or exists, there are too many tokens, or the system provides no random bytes.
    pub fn make(
        &mut self,
        name: &str,
        scopes: Vec<Scope>,
        requests_per_second: Option<u32>,
    ) -> Result<Zeroizing<String>, TokenError> {
        self.make_for(&[], name, scopes, requests_per_second)
    }

    /// Creates a token that is limited to these functions, unless there are none.
    ///
    /// # Errors
    /// As [`make`](Self::make), and when no function can have one of the names, or a scope can't be limited.
    pub fn make_for(
        &mut self,
        functions: &[String],
        name: &str,
        scopes: Vec<Scope>,
        requests_per_second: Option<u32>,
    ) -> Result<Zeroizing<String>, TokenError> {
        let functions = limited::checked(functions, &scopes)?;
        let letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.is_empty() || name.len() > NAME_MAX || !name.bytes().all(letter) {
            return Err(TokenError::Name { name: name.into() });
        }
        if self.0.values().any(|token| token.name == name) {
            return Err(TokenError::Exists { name: name.into() });
        }
        if self.0.len() >= TOKENS_MAX {
            return Err(TokenError::TooMany);
        }
        let mut secret = Zeroizing::new([0; SECRET_BYTES]);
        ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut *secret)
            .map_err(|_| TokenError::Randomness)?;
        let text = Zeroizing::new(format!("{PREFIX}{}", hex::encode(&*secret)));
        let hash = sha256(&text);
        let token = Token {
            name: name.into(),
            sha256: hex::encode(&hash),
            scopes,
            functions,
            requests_per_second,
            made: CreationTime(SystemTime::now()),
        };
        self.0.insert(hash, token);
        Ok(text)
    }

    /// Revokes the token of this name.
    ///
    /// # Errors
    /// When no token has this name.
    pub fn revoke(&mut self, name: &str) -> Result<(), TokenError> {
        let hash = self.0.iter().find(|(_, token)| token.name == name).map(|(hash, _)| *hash);
        let hash = hash.ok_or_else(|| TokenError::Unknown { name: name.into() })?;
        self.0.remove(&hash);
        Ok(())
    }

    /// Waits until no other command changes the tokens, and keeps others waiting until the result is dropped. Otherwise, a
    /// concurrent command could bring a revoked token back. Creates the file's folder.
    ///
    /// # Errors
    /// When the folder can't be created or read.
    pub fn lock(path: &Path) -> Result<fs::File, TokenError> {
        let folder = fs::create_dir_all(folder_of(path)).and_then(|()| fs::File::open(folder_of(path)));
        let folder = folder.map_err(|source| TokenError::File { path: path.into(), source })?;
        let _ = folder.lock(); // some network file systems can't lock a folder
        Ok(folder)
    }

    /// Writes the file atomically, for those who could read it before. A new one is readable only by its owner.
    ///
    /// # Errors
    /// When the file can't be written.
    pub fn write(&self, path: &Path) -> Result<(), TokenError> {
        let file = File { tokens: self.all().into_iter().cloned().map(limited::packed).collect() };
        let text = serde_json::to_vec_pretty(&file).expect("tokens are plain data");
        let write = || {
            fs::create_dir_all(path.parent().unwrap_or(Path::new("")))?;
            let draft = temporary_file(path, &text)?;
            keep_readers(draft.as_file(), path)?;
            persist(draft, path, true)
        };
        write().map_err(|source| TokenError::File { path: path.into(), source })
    }
}

fn sha256(text: &str) -> [u8; 32] {
    digest(&SHA256, text.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_by_its_text_and_the_file_does_not_hold_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("deep/tokens.json");
        assert!(Tokens::read(&path).expect("read").is_none());
        let mut tokens = Tokens::default();
        let text = tokens.make("ci", vec![Scope::Submit], Some(5)).expect("made");
        let other = tokens.make("ops", vec![Scope::Admin], None).expect("made");
        assert_ne!(text, other);
        tokens.write(&path).expect("written");
        assert!(!fs::read_to_string(&path).expect("text").contains(&text[PREFIX.len()..]));
        let read = Tokens::read(&path).expect("read").expect("it is there");
        let found = read.find(&text).expect("known");
        assert_eq!((found.name.as_str(), found.requests_per_second), ("ci", Some(5)));
        assert!(found.allows(&[Scope::Read, Scope::Submit]) && !found.allows(&[Scope::Read]));
        assert!(read.find(&other).expect("known").allows(&[Scope::Read]));
        for wrong in ["", "quorate_", &text[..text.len() - 1], &text.to_uppercase(), &format!("{} ", *text)] {
            assert!(read.find(wrong).is_none(), "{wrong}");
        }
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_name_is_unique_and_a_revoked_token_is_unknown() {
        let mut tokens = Tokens::default();
        let text = tokens.make("ci", vec![Scope::Read], None).expect("made");
        assert!(matches!(tokens.make("ci", Vec::new(), None), Err(TokenError::Exists { .. })));
        for name in ["", "a b", "ä", &"a".repeat(65)] {
            assert!(matches!(tokens.make(name, Vec::new(), None), Err(TokenError::Name { .. })), "{name}");
        }
        tokens.revoke("ci").expect("it is there");
        assert!(tokens.find(&text).is_none());
        assert!(matches!(tokens.revoke("ci"), Err(TokenError::Unknown { .. })));
    }

    #[test]
    fn a_malformed_file_is_refused_with_the_reason() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("tokens.json");
        for (text, why) in [
            ("", "EOF"),
            ("{}", "missing field `tokens`"),
            (r#"{"tokens": [], "more": 1}"#, "unknown field `more`"),
            (
                r#"{"tokens": [{"name": "a", "sha256": "00", "scopes": [], "made": "2026-01-01T00:00:00Z"}]}"#,
                "`a` has no SHA-256",
            ),
            (
                r#"{"tokens": [{"name": "a", "sha256": "00", "scopes": ["all"], "made": "2026-01-01T00:00:00Z"}]}"#,
                "unknown variant `all`",
            ),
        ] {
            fs::write(&path, text).expect("written");
            let error = Tokens::read(&path).expect_err("refused").to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
