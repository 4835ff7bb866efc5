//! The options with which `quorate run` gives a program an HTTP request.

use crate::cli::failure::Failure;
use clap::Args;
use hyper::{
    Method,
    header::{HeaderName, HeaderValue},
};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use quorate_formats::environment::VariableChanges;
use quorate_gateway::program_variables;
use std::{
    io::{IsTerminal, stdin},
    path::Path,
};

#[derive(Args, Debug)]
#[command(next_help_heading = "HTTP request to a program")]
pub(super) struct Request {
    /// The method; GET by default. For all but GET and HEAD, standard input is the body, unless it is a terminal.
    #[arg(short = 'X', long, value_parser = |text: &str| text.to_uppercase().parse::<Method>())]
    method: Option<Method>,
    /// The path below that of the program, with a query if you like; / by default.
    #[arg(long)]
    path: Option<String>,
    /// A part of the query, such as name=Ada.
    #[arg(long, value_name = "NAME=VALUE")]
    query: Vec<String>,
    /// A header.
    #[arg(short = 'H', long, value_name = "NAME: VALUE", value_parser = header)]
    header: Vec<(HeaderName, HeaderValue)>,
    /// Leaves the state as it was if the status of the response is from 500 to 599.
    #[arg(long)]
    pub(super) undo_5xx: bool,
}

fn header(text: &str) -> Result<(HeaderName, HeaderValue), &'static str> {
    let parsed = || {
        let (name, value) = text.split_once(':')?;
        Some((name.trim().parse().ok()?, HeaderValue::from_bytes(value.trim().as_bytes()).ok()?))
    };
    parsed().ok_or("expected a header such as 'Content-Type: application/json'")
}

/// Encodes what a browser would encode in an address that somebody types.
fn encoded(target: &str) -> String {
    const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>').add(b'`');
    utf8_percent_encode(target, ENCODED).to_string()
}

impl Request {
    pub(super) const fn is_given(&self) -> bool {
        self.method.is_some()
            || self.path.is_some()
            || !self.query.is_empty()
            || !self.header.is_empty()
            || self.undo_5xx
    }

    pub(super) fn has_body(&self) -> bool {
        !matches!(self.method, None | Some(Method::GET | Method::HEAD)) && !stdin().is_terminal()
    }

    /// The variables that describe it to the program in a file, which has `own` ones, too.
    pub(super) fn variables(
        &self,
        file: &Path,
        own: &VariableChanges,
        caller: &str,
        length: usize,
    ) -> Result<String, Failure> {
        let path = self.path.as_deref().unwrap_or_default();
        let mut target = format!("/{}", path.strip_prefix('/').unwrap_or(path));
        for part in &self.query {
            target += &format!("{}{part}", if target.contains('?') { '&' } else { '?' });
        }
        let request =
            hyper::Request::builder().method(self.method.clone().unwrap_or_default()).uri(encoded(&target));
        let request = self.header.iter().fold(request, |request, (name, value)| request.header(name, value));
        let (head, ()) =
            request.body(()).map_err(|error| Failure::Request(format!("`{target}`: {error}")))?.into_parts();
        let name = file.file_stem().unwrap_or_default().to_string_lossy().replace('-', "_").to_lowercase();
        let own: Vec<_> = own.iter().map(|(name, _)| name.to_owned()).collect();
        program_variables(&name, head, &own, caller, length)
            .map_err(|problem| Failure::Request(problem.detail))
    }
}
