//! An HTTP/1.1 client with persistent connections, based on hyper. It uses only features of the dependencies
//! that the program uses, too, so that both share one build.

use http_body_util::{BodyExt, Full};
use hyper::{
    Method, Request, StatusCode, Uri,
    body::Bytes,
    header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue},
};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde::{Serialize, de::DeserializeOwned};
use std::{error::Error, sync::Mutex, time::Duration};

/// The time limit for connecting, because the process at an address may have ended.
const CONNECT: Duration = Duration::from_secs(2);

/// The address of a gateway, and the access token that all requests and commands of this process send to it.
pub(crate) static TOKEN: Mutex<Option<(&str, String)>> = Mutex::new(None);

pub(crate) fn token_for(url: &str) -> Option<String> {
    let known = TOKEN.lock().expect("nobody panics with it");
    known.as_ref().filter(|(gateway, _)| url.starts_with(gateway)).map(|(_, token)| token.clone())
}

/// Why there is no response.
pub type NoAnswer = Box<dyn Error + Send + Sync>;

/// A client. Clones share the connections.
#[derive(Clone, Debug)]
pub struct Http {
    client: Client<HttpConnector, Full<Bytes>>,
    patience: Duration,
}

/// A request that is being built.
#[derive(Debug)]
#[must_use = "it is sent by `send`"]
pub struct Asked {
    http: Http,
    request: Request<Full<Bytes>>,
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The requested path.
    pub path: String,
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
}

impl Http {
    /// Creates a client with this time limit for a complete response.
    #[must_use]
    pub fn new(patience: Duration) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT));
        Self { client: Client::builder(TokioExecutor::new()).build(connector), patience }
    }

    /// A GET request.
    pub fn get(&self, url: &str) -> Asked {
        self.request(Method::GET, url)
    }

    /// A POST request.
    pub fn post(&self, url: &str) -> Asked {
        self.request(Method::POST, url)
    }

    /// A request with another method.
    ///
    /// # Panics
    /// When the URL is invalid.
    pub fn request(&self, method: Method, url: &str) -> Asked {
        let mut request = Request::new(Full::default());
        *request.method_mut() = method;
        *request.uri_mut() = url.parse::<Uri>().expect("a URL");
        let asked = Asked { http: self.clone(), request };
        match token_for(url) {
            Some(token) => asked.header("authorization", &format!("Bearer {token}")),
            None => asked,
        }
    }
}

impl Asked {
    /// Adds a header.
    ///
    /// # Panics
    /// When the header is invalid.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        let name = HeaderName::try_from(name).expect("the name of a header");
        self.request.headers_mut().append(name, HeaderValue::from_str(value).expect("a header's value"));
        self
    }

    /// Adds these headers.
    pub fn headers(mut self, headers: HeaderMap) -> Self {
        self.request.headers_mut().extend(headers);
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        *self.request.body_mut() = Full::new(body.into());
        self
    }

    /// Sets the body to JSON.
    ///
    /// # Panics
    /// When the value can't be serialised.
    pub fn json(mut self, value: &impl Serialize) -> Self {
        self.request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        self.body(serde_json::to_vec(value).expect("a value with a JSON form"))
    }

    /// Sends the request and returns the complete response.
    ///
    /// # Errors
    /// When there is none within the time limit.
    pub async fn send(self) -> Result<Answer, NoAnswer> {
        let Self { http: Http { client, patience }, request } = self;
        let path = request.uri().path().to_owned();
        let answered = async {
            let (head, body) = client.request(request).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            Ok(Answer { path, status: head.status, headers: head.headers, body })
        };
        tokio::time::timeout(patience, answered).await?
    }
}

impl Answer {
    /// The body as text.
    ///
    /// # Panics
    /// When it is not UTF-8.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8(self.body.to_vec()).expect("text")
    }

    /// The body as JSON.
    ///
    /// # Panics
    /// When it has another type.
    #[must_use]
    pub fn json<T: DeserializeOwned>(&self) -> T {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }
}
