//! The description of a deployed function, which flags, the HTTP API, records and receipts share.

use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use std::{borrow::Cow, fmt::Display, str::FromStr};

/// How an exported function is called.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// Its name in the module.
    pub export: String,
    /// How many operands it takes.
    pub operands: u8,
    /// Whether it takes a text and returns one, in place of numbers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_text: bool,
    /// Whether it returns a number although it takes a text.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returns_number: bool,
}

/// What the operands of a call are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputKind {
    /// The function's parameters.
    Numbers,
    /// Its input.
    Bytes,
    /// The variables and the body of an HTTP request to a program.
    Request,
}

impl Shape {
    /// The shape of a program that answers an HTTP request. In expressions, a program takes only its input.
    #[must_use]
    pub fn for_request(self) -> Self {
        Self { operands: 2, ..self }
    }

    /// What its operands are.
    #[must_use]
    pub fn input(&self) -> InputKind {
        match (self.is_text, self.operands) {
            (false, _) => InputKind::Numbers,
            (true, 2) => InputKind::Request,
            (true, _) => InputKind::Bytes,
        }
    }
}

/// The settings of a version. Each field is a flag of `quorate deploy`, a parameter of the route that deploys, and a field
/// of the version in the store and in the HTTP API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "flags", derive(clap::Args))]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema, utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(default)]
pub struct Settings {
    /// The media type of the output of a function of bytes, such as text/plain.
    #[cfg_attr(feature = "flags", arg(long, value_name = "TYPE"))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// Lets anyone send requests to a program below /f/NAME, without a token.
    #[cfg_attr(feature = "flags", arg(long))]
    #[serde(alias = "is_public", deserialize_with = "or_text", skip_serializing_if = "std::ops::Not::not")]
    pub public: bool,
    /// The MiB in which the replicas of a module with state keep answers, so that calls can be repeated; by default 128, or the limit of the state if that is less.
    #[cfg_attr(feature = "flags", arg(long, value_name = "MIB"))]
    #[serde(deserialize_with = "some_or_text", skip_serializing_if = "Option::is_none")]
    pub answers_mib: Option<u16>,
    /// The most MiB of a module's state; 1024 by default. In Kubernetes, the memory and the volumes of its replicas
    /// follow from it.
    #[cfg_attr(feature = "flags", arg(long, value_name = "MIB"))]
    #[serde(deserialize_with = "some_or_text", skip_serializing_if = "Option::is_none")]
    pub state_mib: Option<u16>,
    /// Where a module with state may send messages: functions, origins such as `https://api.example.com`, and queues such
    /// as `sqs:orders`, separated by commas.
    #[cfg_attr(feature = "flags", arg(long, value_name = "RECEIVERS", value_delimiter = ','))]
    // Some generators of clients would repeat the parameter for a list.
    #[cfg_attr(feature = "openapi", param(value_type = String, required = false))]
    #[serde(deserialize_with = "list_or_text", skip_serializing_if = "Vec::is_empty")]
    pub send_to: Vec<String>,
    /// The most requests that a module with state has under way to one origin or queue; 512 by default.
    #[cfg_attr(feature = "flags", arg(long, value_name = "COUNT"))]
    #[serde(deserialize_with = "some_or_text", skip_serializing_if = "Option::is_none")]
    pub requests_at_once: Option<u16>,
    /// Undoes the changes of a request that a program answers with a status from 500 to 599. The client still gets that response.
    #[cfg_attr(feature = "flags", arg(long))]
    #[serde(deserialize_with = "or_text", skip_serializing_if = "std::ops::Not::not")]
    pub undo_5xx: bool,
}

impl Settings {
    /// The most bytes of kept answers.
    #[must_use]
    pub fn answer_bytes_max(&self) -> u64 {
        u64::from(self.answers_mib.unwrap_or(self.state_mib.unwrap_or(u16::MAX).min(128))) << 20
    }

    /// The most bytes of the state, if the version has a limit of its own.
    #[must_use]
    pub fn state_bytes_max(&self) -> Option<u64> {
        self.state_mib.map(|mib| u64::from(mib) << 20)
    }
}

/// Reads a value that JSON has as such, and a query string as a text.
fn or_text<'de, D: Deserializer<'de>, T: Deserialize<'de> + FromStr<Err: Display>>(
    from: D,
) -> Result<T, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Written<T> {
        Value(T),
        Text(String),
    }
    match Written::deserialize(from)? {
        Written::Value(value) => Ok(value),
        Written::Text(text) => {
            text.parse().map_err(|error| D::Error::custom(format!("`{text:.40}`: {error}")))
        }
    }
}

fn some_or_text<'de, D: Deserializer<'de>, T: Deserialize<'de> + FromStr<Err: Display>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    or_text(from).map(Some)
}

/// Reads a list that JSON has as such, and a query string with commas.
fn list_or_text<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Written {
        List(Vec<String>),
        Text(String),
    }
    Ok(match Written::deserialize(from)? {
        Written::List(list) => list,
        Written::Text(text) => text.split(',').filter(|item| !item.is_empty()).map(str::to_owned).collect(),
    })
}

/// One version of a function that was deployed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Callee {
    /// Its number.
    pub version: u32,
    /// How it is called.
    #[serde(flatten)]
    pub shape: Shape,
    /// For a module that keeps state, the version since which it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<u32>,
    /// The media type of the text that it returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// Its module's digest, hexadecimal.
    pub sha256: String,
    /// The digest that identifies the values of its environment variables, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// What each call may use.
    #[serde(default)]
    pub limits: FunctionLimits,
}

impl Callee {
    /// What its workers run: the digest of the module and, after a `/`, that of the variables.
    #[must_use]
    pub fn code(&self) -> Cow<'_, str> {
        code(&self.sha256, self.environment.as_deref())
    }
}

/// See [`Callee::code`].
#[must_use]
pub fn code<'a>(module: &'a str, environment: Option<&str>) -> Cow<'a, str> {
    environment.map_or(module.into(), |environment| format!("{module}/{environment}").into())
}

/// What one call of a deployed function may use. All replicas of a set have the same limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FunctionLimits {
    /// Units of fuel: most instructions take one.
    pub fuel: u32,
    /// Bytes of memory.
    pub memory: u32,
    /// Bytes of input.
    pub input: u32,
    /// Bytes of output.
    pub output: u32,
}

impl FunctionLimits {
    /// The largest limits that a function can have. This much fuel lasts for several seconds, and inputs and outputs are
    /// stored in records.
    pub const MOST: Self = Self { fuel: 4_000_000_000, memory: 1 << 30, input: 4 << 20, output: 4 << 20 };

    /// Checks that a function can have these limits.
    ///
    /// # Errors
    /// The first limit that is out of its range.
    pub fn check(self) -> Result<(), String> {
        for (name, given, most) in [
            ("fuel", self.fuel, Self::MOST.fuel),
            ("memory", self.memory, Self::MOST.memory),
            ("input", self.input, Self::MOST.input),
            ("output", self.output, Self::MOST.output),
        ] {
            if !(1..=most).contains(&given) {
                return Err(format!("{name} is {given}, but must be from 1 to {most}"));
            }
        }
        Ok(())
    }

    /// Checks that there is room for the memory with which a module or its snapshot begins.
    ///
    /// # Errors
    /// Both sizes, if every call would fail.
    pub fn check_initial_memory(self, bytes: u64) -> Result<(), String> {
        if bytes <= self.memory.into() {
            return Ok(());
        }
        Err(format!(
            "each call begins with {bytes} bytes of memory, but may have only {}; `memory` (`--memory`) allows up to {}",
            self.memory,
            Self::MOST.memory
        ))
    }
}

impl Default for FunctionLimits {
    fn default() -> Self {
        Self { fuel: 100_000_000, memory: 64 << 20, input: 1 << 20, output: 1 << 20 }
    }
}
