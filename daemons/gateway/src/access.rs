//! Authentication by bearer tokens, authorisation by their scopes, and their rate limits.

use super::problem::WithDetail;
use crate::{api::Problem, grant::Grant};
use axum::{
    extract::{FromRequestParts, MatchedPath},
    http::{HeaderMap, Method, header, request::Parts},
};
use bytes::Bytes;
use quorate_config::{Access as Rule, Config};
use quorate_engines::store::{Store, StoreError};
use quorate_process::shutdown::{self, Shutdown};
use quorate_request::{ProblemKind, Request};
use quorate_transport::token::{Scope, Token, TokenError, Tokens};
use std::{
    collections::HashMap,
    convert::Infallible,
    io,
    net::{IpAddr, SocketAddr},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use utoipa::openapi::{OpenApi, PathItem, path::Operation};

/// How often a request makes the gateway check whether the file of tokens has changed.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The key in the store that says that the platform has had a file of tokens.
const HAS_HAD_TOKENS: &str = "access/tokens";

/// Tokens are shorter; a longer header is refused without hashing it.
const TOKEN_BYTES_MAX: usize = 256;

/// The name of the token that a request came with; empty without tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Caller(pub(super) String);

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().cloned().unwrap_or_default())
    }
}

/// Why the gateway refuses to start.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The file of tokens can't be read.
    #[error(transparent)]
    Tokens(#[from] TokenError),
    /// The gateway would serve the network without authentication.
    #[error(
        "the gateway would serve the network at {listen} without authentication, because {} has no tokens; \
         create one (quorate tokens make NAME --scope submit), listen on 127.0.0.1, or set \
         gateway.access = \"open\"",
        path.display()
    )]
    Open {
        /// The configured address.
        listen: SocketAddr,
        /// The file of tokens.
        path: PathBuf,
    },
}

/// The gateway's access control.
pub(super) struct Access {
    rule: Rule,
    /// Whether only processes of this machine can reach the gateway.
    is_local: bool,
    path: PathBuf,
    /// Rate limit of tokens without their own, in requests per second.
    rate: u32,
    known: Mutex<CachedTokens>,
    strangers: Mutex<Strangers>,
}

/// The rate limiters of callers without a token, by program and address.
struct Strangers {
    allowances: HashMap<(String, IpAddr), TokenBucket>,
    /// When those that are full again were last removed.
    swept: Instant,
}

struct CachedTokens {
    tokens: Option<Arc<Tokens>>,
    /// That of the file when it was read; `None` while it can't be read.
    version: Option<Version>,
    looked: Instant,
    /// Each token's rate limiter, by the token's name.
    allowances: HashMap<String, TokenBucket>,
}

/// A token bucket that fills with `rate` requests per second and holds one second's worth.
struct TokenBucket {
    left: f64,
    at: Instant,
}

impl TokenBucket {
    fn take(&mut self, rate: u32, now: Instant) -> bool {
        let rate = f64::from(rate);
        let filled = now.saturating_duration_since(self.at).as_secs_f64() * rate;
        self.left = (self.left + filled).min(rate);
        self.at = now;
        let is_there = self.left >= 1.0;
        if is_there {
            self.left -= 1.0;
        }
        is_there
    }
}

impl Access {
    /// The configured access control for a gateway that listens at `listen`.
    pub(super) fn new(config: &Config, listen: SocketAddr) -> Result<Self, AccessError> {
        let path = config.gateway.tokens(&config.data);
        let version = Some(version(&path));
        let tokens = Tokens::read(&path)?.map(Arc::new);
        let is_local = listen.ip().is_loopback();
        if config.gateway.access == Rule::Auto && tokens.is_none() && !is_local {
            return Err(AccessError::Open { listen, path });
        }
        let known = CachedTokens { tokens, version, looked: Instant::now(), allowances: HashMap::new() };
        let rate = config.limits.requests_per_second;
        let strangers = Mutex::new(Strangers { allowances: HashMap::new(), swept: Instant::now() });
        Ok(Self { rule: config.gateway.access, is_local, path, rate, known: Mutex::new(known), strangers })
    }

    /// Keeps the gateway closed if its file of tokens is lost. A missing file must not count as a platform that never had one.
    pub(super) async fn recall(&mut self, store: &dyn Store) -> Result<(), StoreError> {
        let known = self.known.get_mut().unwrap_or_else(PoisonError::into_inner);
        if self.rule == Rule::Auto && known.tokens.is_none() && store.get(HAS_HAD_TOKENS).await?.is_some() {
            known.tokens = Some(Arc::default());
            tracing::error!(
                file = %self.path.display(),
                "the file of tokens is missing, so the gateway refuses all; put it back, create a token with `quorate tokens make`, \
                 or set gateway.access = \"open\""
            );
        }
        Ok(())
    }

    /// Notes in the store that there are tokens, as soon as there are. It looks a last time at the shutdown.
    pub(super) async fn remember(&self, store: &dyn Store, mut shutdown: Shutdown) {
        loop {
            let is_last = *shutdown.borrow();
            let is_noted = async || {
                matches!(store.get(HAS_HAD_TOKENS).await, Ok(Some(_)))
                    || store.put(HAS_HAD_TOKENS, Bytes::new(), None).await.is_ok()
            };
            if self.path.exists() && is_noted().await || is_last {
                return;
            }
            let _ = tokio::time::timeout(LOOK_EVERY, shutdown::requested(&mut shutdown)).await;
        }
    }

    /// Whether only processes of this machine can reach the gateway.
    pub(super) fn is_local(&self) -> bool {
        self.is_local
    }

    /// Whether the operator has said that anybody may do everything.
    pub(super) fn is_open(&self) -> bool {
        self.rule == Rule::Open
    }

    /// Whether requests need a token.
    pub(super) fn asks_for_tokens(&self, now: Instant) -> bool {
        self.tokens(now).is_some()
    }

    /// The valid tokens, with their rate limiters; `None` when requests need no token.
    fn tokens(&self, now: Instant) -> Option<(Arc<Tokens>, MutexGuard<'_, CachedTokens>)> {
        if self.rule == Rule::Open {
            return None;
        }
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.look(&self.path, now);
        let tokens = match (&known.tokens, self.rule) {
            (Some(tokens), _) => Arc::clone(tokens),
            // `new` allows this only for a gateway that only this machine can reach.
            (None, Rule::Auto) => return None,
            (None, _) => Arc::default(),
        };
        Some((tokens, known))
    }

    /// Checks that the headers carry a valid token with one of `scopes`, within its rate limit.
    pub(super) fn check(
        &self,
        headers: &HeaderMap,
        scopes: &[Scope],
        now: Instant,
    ) -> Result<(Caller, Grant), Problem> {
        let Some((tokens, mut known)) = self.tokens(now) else { return Ok((Caller::default(), Grant::ALL)) };
        if known.version.is_none() {
            return Err(ProblemKind::Unavailable.with(
                "the gateway can't read its file of tokens, so it accepts none; its log has the cause",
            ));
        }
        let token = bearer(headers).and_then(|text| tokens.find(text)).ok_or_else(|| {
            ProblemKind::Unauthorized.with(
                "send `Authorization: Bearer TOKEN` with a valid token; `quorate tokens make` creates one",
            )
        })?;
        if !token.allows(scopes) {
            let needed: Vec<_> = scopes.iter().map(Scope::to_string).collect();
            return Err(ProblemKind::Forbidden.with(format!(
                "token {} lacks scope {}",
                token.name,
                needed.join(" or ")
            )));
        }
        known.take(token, self.rate, now)?;
        Ok((Caller(token.name.clone()), Grant::of(token)))
    }

    /// Checks that the headers carry a token that may call this program.
    pub(super) fn check_visitor(
        &self,
        headers: &HeaderMap,
        program: &str,
        now: Instant,
    ) -> Result<Caller, Problem> {
        let (caller, grant) = self.check(headers, &[Scope::Submit], now)?;
        grant.check(program).map(|()| caller)
    }

    /// Checks that a caller without a token is within its rate limit at a program.
    pub(super) fn check_stranger(&self, program: &str, from: IpAddr, now: Instant) -> Result<(), Problem> {
        let (rate, mut strangers) =
            (self.rate, self.strangers.lock().unwrap_or_else(PoisonError::into_inner));
        let is_old = |at| now.saturating_duration_since(at) >= Duration::from_secs(1);
        if is_old(strangers.swept) {
            strangers.swept = now;
            strangers.allowances.retain(|_, allowance| !is_old(allowance.at));
        }
        let full = TokenBucket { left: f64::from(rate), at: now };
        if strangers.allowances.entry((program.to_owned(), from)).or_insert(full).take(rate, now) {
            return Ok(());
        }
        Err(ProblemKind::TooManyRequests
            .with(format!("the address {from} has reached its limit of {rate} requests per second")))
    }

    /// Whether the client that sent these headers may read the logs of all functions of a request.
    pub(super) fn may_read_logs(&self, headers: &HeaderMap, request: &Request, now: Instant) -> bool {
        self.has_token(headers, now, |token| {
            token.allows(LOGS) && Grant::of(token).has_request(&request.caller, request.functions.keys())
        })
    }

    /// Whether the client that sent these headers has one of `scopes`. This does not count towards its rate.
    pub(super) fn allows(&self, headers: &HeaderMap, scopes: &[Scope], now: Instant) -> bool {
        self.has_token(headers, now, |token| token.allows(scopes))
    }

    /// Whether the headers carry such a token, or need none.
    fn has_token(&self, headers: &HeaderMap, now: Instant, fits: impl FnOnce(&Token) -> bool) -> bool {
        self.tokens(now)
            .is_none_or(|(tokens, _)| bearer(headers).and_then(|text| tokens.find(text)).is_some_and(fits))
    }
}

impl CachedTokens {
    /// Reads the file again if it has changed. While it is unreadable, no token is valid, because any may be revoked.
    fn look(&mut self, path: &Path, now: Instant) {
        if now.saturating_duration_since(self.looked) < LOOK_EVERY {
            return;
        }
        self.looked = now;
        let version = Some(version(path));
        if version == self.version {
            return;
        }
        match Tokens::read(path) {
            // Deleting the file revokes all tokens. It must not open the gateway to everybody.
            Ok(None) if self.tokens.is_some() => self.tokens = Some(Arc::default()),
            Ok(tokens) => self.tokens = tokens.map(Arc::new),
            Err(error) => {
                if self.version.take().is_some() {
                    tracing::error!(%error, "can't read the file of tokens; refusing all tokens until it can be read");
                }
                self.tokens = Some(Arc::default());
                return;
            }
        }
        self.version = version;
        let names: Vec<_> =
            self.tokens.iter().flat_map(|tokens| tokens.all()).map(|token| &token.name).collect();
        self.allowances.retain(|name, _| names.contains(&name));
        tracing::info!(tokens = names.len(), "tokens reloaded");
    }

    fn take(&mut self, token: &Token, rate: u32, now: Instant) -> Result<(), Problem> {
        let rate = token.requests_per_second.unwrap_or(rate);
        let full = || TokenBucket { left: f64::from(rate), at: now };
        if self.allowances.entry(token.name.clone()).or_insert_with(full).take(rate, now) {
            return Ok(());
        }
        Err(ProblemKind::TooManyRequests
            .with(format!("token {} has reached its limit of {rate} requests per second", token.name)))
    }
}

/// A file's inode, its size, and the time of the last change of its content, owner or permissions.
type Version = Result<(u64, u64, i64, i64), io::ErrorKind>;

fn version(path: &Path) -> Version {
    let about = std::fs::metadata(path).map_err(|error| error.kind())?;
    Ok((about.ino(), about.len(), about.ctime(), about.ctime_nsec()))
}

/// The bearer token in the headers. The name of the scheme is case-insensitive (RFC 9110, section 11.1).
pub(super) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next()?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    let is_one = values.next().is_none() && scheme.eq_ignore_ascii_case("bearer");
    Some(token).filter(|token| is_one && token.len() <= TOKEN_BYTES_MAX)
}

/// The scopes that allow to read the logs of functions.
const LOGS: &[Scope] = &[Scope::Deploy, Scope::Read];

/// The scopes that allow each route, by its path and its method. A route without a method has all of them.
#[derive(Default)]
pub(crate) struct RouteScopes(HashMap<String, Vec<(Option<Method>, Vec<Scope>)>>);

impl RouteScopes {
    /// What the annotations of the handlers say.
    pub(crate) fn of(document: &OpenApi) -> Self {
        let of_path = |item: &PathItem| {
            let methods = [
                (Method::GET, &item.get),
                (Method::HEAD, &item.get),
                (Method::POST, &item.post),
                (Method::PUT, &item.put),
                (Method::PATCH, &item.patch),
                (Method::DELETE, &item.delete),
            ];
            let scopes = |(method, operation): (Method, &Option<Operation>)| {
                let ways = serde_json::to_value(operation.as_ref()?.security.as_ref()?).ok()?;
                let ways: Vec<HashMap<String, [Scope; 1]>> = serde_json::from_value(ways).ok()?;
                Some((Some(method), ways.into_iter().flat_map(HashMap::into_values).flatten().collect()))
            };
            methods.into_iter().filter_map(scopes).collect()
        };
        Self(document.paths.paths.iter().map(|(path, item)| (path.clone(), of_path(item))).collect())
    }

    /// Adds a route that the document does not describe.
    pub(crate) fn add(&mut self, path: &str, scope: Option<Scope>) {
        self.0.insert(path.to_owned(), vec![(None, scope.into_iter().collect())]);
    }

    /// The scopes that allow a request; one of them is enough. `None`: the route needs no token. One that names no scope needs
    /// the widest.
    pub(super) fn get(&self, method: &Method, route: &str) -> Option<&[Scope]> {
        let methods = self.0.get(route).map_or(&[][..], Vec::as_slice);
        // Health checks may use any method, and are told which one is wrong.
        let is_open = !methods.is_empty() && methods.iter().all(|(_, scopes)| scopes.is_empty());
        let found = methods.iter().find(|(own, _)| own.as_ref().is_none_or(|own| own == method));
        Some(found.map_or(&[Scope::Admin][..], |(_, scopes)| scopes))
            .filter(|scopes| !is_open && !scopes.is_empty())
    }

    /// Whether a request needs no token, because its route tells nothing about anybody's data, or decides that itself.
    pub(super) fn is_public(&self, head: &Parts) -> bool {
        let route = head.extensions.get::<MatchedPath>();
        route.is_some_and(|route| self.get(&head.method, route.as_str()).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    fn headers(values: &[&str]) -> HeaderMap {
        let values = values
            .iter()
            .map(|value| (header::AUTHORIZATION, HeaderValue::from_str(value).expect("visible characters")));
        HeaderMap::from_iter(values)
    }

    #[test]
    fn bearer_token_follows_the_scheme() {
        assert_eq!(bearer(&headers(&["Bearer abc"])), Some("abc"));
        assert_eq!(bearer(&headers(&["bearer abc"])), Some("abc"));
        for wrong in [&[][..], &["abc"], &["Basic abc"], &["Bearer"], &["Bearer a", "Bearer a"]] {
            let mut all = HeaderMap::new();
            for value in wrong {
                all.append(header::AUTHORIZATION, HeaderValue::from_str(value).expect("visible"));
            }
            assert_eq!(bearer(&all), None, "{wrong:?}");
        }
        assert_eq!(bearer(&headers(&[&format!("Bearer {}", "a".repeat(257))])), None);
    }

    #[test]
    fn tokens_are_required_soon_after_the_first_one_is_created() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut config = Config::default();
        config.gateway.tokens = Some(folder.path().join("tokens.json"));
        let address = "127.0.0.1:7400".parse().expect("an address");
        let access = Access::new(&config, address).expect("only this machine reaches it");
        let start = Instant::now();
        assert!(!access.asks_for_tokens(start));
        let mut tokens = Tokens::default();
        tokens.make("first", vec![Scope::Submit], None).expect("made");
        tokens.write(&config.gateway.tokens(folder.path())).expect("written");
        assert!(access.asks_for_tokens(start + LOOK_EVERY));
    }

    #[test]
    fn an_unreadable_first_file_of_tokens_closes_the_gateway() {
        let folder = tempfile::tempdir().expect("a folder");
        let config = Config { data: folder.path().into(), ..Config::default() };
        let access = Access::new(&config, config.listen).expect("only this machine reaches it");
        std::fs::create_dir(&access.path).expect("made");
        let refused = access.check(&headers(&[]), &[Scope::Read], Instant::now() + LOOK_EVERY);
        assert_eq!(refused.expect_err("it is closed").status, 503);
    }

    #[test]
    fn rate_limiter_holds_one_second_and_refills_with_time() {
        let start = Instant::now();
        let mut allowance = TokenBucket { left: 3.0, at: start };
        assert!((0..3).all(|_| allowance.take(3, start)));
        assert!(!allowance.take(3, start));
        assert!(!allowance.take(3, start + Duration::from_millis(300)));
        assert!(allowance.take(3, start + Duration::from_millis(400)));
        let later = start + Duration::from_secs(60);
        assert!((0..3).all(|_| allowance.take(3, later)));
        assert!(!allowance.take(3, later), "it holds no more than a second's worth");
    }

    #[test]
    fn unlisted_routes_need_the_admin_scope() {
        let (_, all) = crate::routes::all(false);
        let scopes = |method, route| all.get(method, route);
        assert_eq!(scopes(&Method::HEAD, "/v1/functions/{function}/logs"), Some(LOGS));
        assert_eq!(scopes(&Method::GET, "/v1/functions/{function}/backup"), Some(&[Scope::Admin][..]));
        assert_eq!(scopes(&Method::GET, "/healthz"), None);
        assert_eq!(scopes(&Method::POST, "/v1/expressions"), Some(&[Scope::Submit][..]));
        assert_eq!(scopes(&Method::PUT, "/v1/functions/{function}/scale"), Some(&[Scope::Admin][..]));
        assert_eq!(scopes(&Method::POST, "/v1/functions"), Some(&[Scope::Deploy][..]));
        assert_eq!(scopes(&Method::POST, "/v1/functions/{function}"), Some(&[Scope::Submit][..]));
        assert_eq!(scopes(&Method::GET, "/v1/queues/{queue}/dead-letters"), Some(&[Scope::Admin][..]));
        assert_eq!(scopes(&Method::DELETE, "/v1/new"), Some(&[Scope::Admin][..]));
    }
}
