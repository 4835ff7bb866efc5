//! A function that sends, receives and emits what its input says. Its source describes its exports.

#[path = "../../daemons/pods/src/state/tests/messages/postman.rs"]
mod module;

pub use module::{SOURCE, letter, parcel};

use crate::{Http, eventually};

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

    /// Waits until the export `got` or `heard` returns at least this many lines, and returns them. The time
    /// limit is for each further line, so that it asserts no speed.
    pub async fn lines(&self, export: &str, count: usize) -> Vec<String> {
        let mut wanted = count.min(1);
        loop {
            let what = format!("line {wanted} of {count} from {}.{export}", self.url);
            let lines = eventually(&what, async || {
                let lines = Vec::from_iter(self.call(export, "").await.lines().map(str::to_owned));
                (lines.len() >= wanted).then_some(lines)
            })
            .await;
            if lines.len() >= count {
                return lines;
            }
            wanted = lines.len() + 1;
        }
    }
}
