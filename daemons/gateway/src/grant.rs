//! The functions that a token may use. This is the only place that compares a name with them.

use crate::{api::Problem, problem::WithDetail};
use axum::{extract::FromRequestParts, http::request::Parts};
use quorate_dag::normal_name;
use quorate_formats::target::is_function;
use quorate_records::deployed::{FunctionRecord, module_of};
use quorate_request::ProblemKind;
use quorate_transport::token::Token;
use std::{convert::Infallible, sync::Arc};

/// The functions to which the scopes of a request apply. It has the token if that is limited to some.
#[derive(Clone, Debug)]
pub(crate) struct Grant(Option<Arc<Token>>);

impl<S: Sync> FromRequestParts<S> for Grant {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().cloned().unwrap_or(Self::ALL))
    }
}

impl Grant {
    pub(crate) const ALL: Self = Self(None);

    pub(crate) fn of(token: &Token) -> Self {
        Self((!token.functions.is_empty()).then(|| Arc::new(token.clone())))
    }

    /// `None` stands for all functions.
    pub(crate) fn functions(&self) -> Option<&[String]> {
        self.0.as_ref().map(|token| &*token.functions)
    }

    /// Whether it has a function such as `shop`, or the module of one such as `shop.buy`.
    pub(crate) fn has(&self, function: &str) -> bool {
        self.functions().is_none_or(|own| own.iter().any(|own| *own == normal_name(module_of(function))))
    }

    /// Whether it has all functions of a request. One that calls no deployed function belongs to its caller.
    pub(crate) fn has_request<'a>(
        &self,
        caller: &str,
        mut functions: impl ExactSizeIterator<Item = &'a String>,
    ) -> bool {
        match &self.0 {
            Some(token) if functions.len() == 0 => token.name == caller,
            _ => functions.all(|function| self.has(function)),
        }
    }

    /// Refuses another function, in the same words whether or not it exists.
    pub(crate) fn check(&self, function: &str) -> Result<(), Problem> {
        if self.has(function) { Ok(()) } else { self.refuse(&format!("use `{function:.80}`")) }
    }

    /// Checks that a version with these receivers may become current. A message calls its receiver, and one to a queue or a
    /// server can call any function through a trigger or a gateway. So only a token without a limit adds such receivers.
    pub(crate) fn check_version(&self, before: &FunctionRecord, send_to: &[String]) -> Result<(), Problem> {
        self.check(&before.name)?;
        let kept = before.version(before.current).map_or(&[][..], |current| &current.settings.send_to);
        let is_allowed = |to: &String| kept.contains(to) || is_function(to) && self.has(to);
        send_to.iter().find(|to| !is_allowed(to)).map_or(Ok(()), |to| {
            self.refuse(&format!("add `{to}` to `send_to`; a token without a limit has to do that once"))
        })
    }

    /// Refuses an action if the token is limited.
    pub(crate) fn refuse(&self, action: &str) -> Result<(), Problem> {
        let Some(Token { name, functions, .. }) = self.0.as_deref() else { return Ok(()) };
        let functions = functions.join(", ");
        Err(ProblemKind::Forbidden
            .with(format!("token {name} is limited to {functions}, so it can't {action}")))
    }
}
