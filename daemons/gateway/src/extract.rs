//! Extractors that answer a malformed path or query with a problem document.

use crate::{api::Problem, problem::WithDetail};
use axum::{extract::FromRequestParts, http::request::Parts};
use quorate_request::ProblemKind;
use serde::de::DeserializeOwned;

/// Like axum's `Path`.
pub(crate) struct Path<T>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        axum::extract::Path::from_request_parts(parts, state)
            .await
            .map(|axum::extract::Path(path)| Self(path))
            .map_err(|refused| ProblemKind::MalformedPath.with(refused.body_text()))
    }
}

/// Like axum's `Query`.
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        axum::extract::Query::from_request_parts(parts, state)
            .await
            .map(|axum::extract::Query(query)| Self(query))
            .map_err(|refused| ProblemKind::MalformedQuery.with(refused.body_text()))
    }
}
