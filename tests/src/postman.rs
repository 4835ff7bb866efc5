//! A function that sends, receives and emits what its input says. Its source describes its exports.

use crate::{Http, eventually};

/// Its module, in the text format.
pub const SOURCE: &str = include_str!("../../daemons/pods/src/state/tests/postman.wat");

/// A part of the input of its export `send`.
#[must_use]
pub fn letter(target: &str, body: &str, options: &[(&str, &str)]) -> Vec<u8> {
    let framed =
        |bytes: &[u8]| [&u32::try_from(bytes.len()).expect("it is short").to_le_bytes(), bytes].concat();
    let texts = options.iter().flat_map(|(name, value)| [name, value]);
    let options: Vec<_> = texts.flat_map(|text| framed(text.as_bytes())).collect();
    [target.as_bytes(), body.as_bytes(), &options].map(framed).concat()
}

/// One that is deployed.
#[derive(Clone, Debug)]
pub struct Postman {
    /// The client.
    pub http: Http,
    /// Its URL in the HTTP API.
    pub url: String,
}

impl Postman {
    /// The one with this name at a gateway.
    #[must_use]
    pub fn at(http: &Http, gateway: &str, name: &str) -> Self {
        Self { http: http.clone(), url: format!("{gateway}/v1/functions/{name}") }
    }

    /// Calls an export, and returns its output.
    ///
    /// # Panics
    /// When it has none.
    pub async fn call(&self, export: &str, input: impl Into<Vec<u8>>) -> String {
        let asked = self.http.post(&format!("{}.{export}?wait=60", self.url)).body(input.into());
        let answer = asked.send().await.expect("the gateway answers");
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.text()
    }

    /// Waits until the export `got` or `heard` returns at least this many lines, and returns them.
    pub async fn lines(&self, export: &str, count: usize) -> Vec<String> {
        eventually(&format!("{count} lines from {}.{export}", self.url), async || {
            let lines = Vec::from_iter(self.call(export, "").await.lines().map(str::to_owned));
            (lines.len() >= count).then_some(lines)
        })
        .await
    }
}
