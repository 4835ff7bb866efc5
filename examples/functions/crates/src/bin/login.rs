//! A web application with axum: a form, a login with a cookie, and a script that fetches from it. It needs the variables
//! `PASSWORD` and `SESSION_KEY`.

use axum::{
    Form, Json, Router,
    body::{Body, to_bytes},
    http::{HeaderMap, Request, StatusCode, header},
    response::{Html, IntoResponse, Redirect},
    routing::{get, post},
};
use hmac::{Hmac, KeyInit, Mac};
use quorate_function::{input, output};
use serde::Deserialize;
use sha2::Sha256;
use std::env::{var, vars};
use tower_service::Service;

const PAGE: &str = r#"<!doctype html>
<title>Login</title>
<form method="post" action="login">
  <label>Name <input name="name"></label>
  <label>Password <input name="password" type="password"></label>
  <button>Log in</button>
</form>
<output></output>
<script type="module" src="page.js"></script>
"#;

const SCRIPT: &str = r#"localStorage.visits = Number(localStorage.visits ?? 0) + 1;
const me = await fetch("me");
document.querySelector("output").textContent = `Hello, ${me.ok ? await me.json() : "stranger"}! Visit ${localStorage.visits}`;
"#;

#[derive(Deserialize)]
struct Login {
    name: String,
    password: String,
}

fn main() {
    let routes = Router::new()
        .route("/", get(Html(PAGE)))
        .route("/page.js", get(([(header::CONTENT_TYPE, "text/javascript")], SCRIPT)))
        .route("/login", post(login))
        .route("/me", get(me));
    futures::executor::block_on(serve(routes));
}

async fn login(Form(Login { name, password }): Form<Login>) -> Result<impl IntoResponse, StatusCode> {
    let right = signed(&var("PASSWORD").expect("the variable PASSWORD is set")).finalize().into_bytes();
    signed(&password).verify_slice(&right).map_err(|_| StatusCode::FORBIDDEN)?;
    let name = hex::encode(name);
    let signature = hex::encode(signed(&name).finalize().into_bytes());
    let cookie = format!("session={name}.{signature}; HttpOnly; SameSite=Lax");
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to("./")))
}

async fn me(headers: HeaderMap) -> Result<Json<String>, StatusCode> {
    let name = || {
        let mut cookies = headers.get(header::COOKIE)?.to_str().ok()?.split("; ");
        let (name, signature) =
            cookies.find_map(|cookie| cookie.strip_prefix("session="))?.split_once('.')?;
        signed(name).verify_slice(&hex::decode(signature).ok()?).ok()?;
        String::from_utf8(hex::decode(name).ok()?).ok()
    };
    name().map(Json).ok_or(StatusCode::UNAUTHORIZED)
}

fn signed(text: &str) -> Hmac<Sha256> {
    let key = var("SESSION_KEY").expect("the variable SESSION_KEY is set");
    Hmac::new_from_slice(key.as_bytes()).expect("keys can have any length").chain_update(text)
}

/// Answers the request with any router of axum.
async fn serve(mut routes: Router) {
    let [method, target, script] =
        ["REQUEST_METHOD", "REQUEST_URI", "SCRIPT_NAME"].map(|name| var(name).unwrap_or_default());
    // The client may have encoded the beginning of the path, so its segments are counted.
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let below =
        path.splitn(script.split('/').count() + 1, '/').nth(script.split('/').count()).unwrap_or_default();
    let mut request = Request::builder().method(&*method).uri(format!("/{below}{query}"));
    for (name, value) in vars() {
        if let Some(name) = name.strip_prefix("HTTP_").or(name.starts_with("CONTENT_").then_some(&name)) {
            request = request.header(name.replace('_', "-"), value);
        }
    }
    let Ok(response) = routes.call(request.body(Body::from(input())).expect("it is a request")).await;
    output(format!("Status: {}\n", response.status()));
    for (name, value) in response.headers() {
        output([name.as_ref(), b": ".as_slice(), value.as_bytes(), b"\n"].concat());
    }
    output("\n");
    output(to_bytes(response.into_body(), usize::MAX).await.expect("it is in memory"));
}
