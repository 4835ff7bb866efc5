//! What the functions of this project share: the messages between the shop and the stock, and a little CGI.

use quorate_function::{output, state, variable};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The names of all seats, row by row.
pub fn seats() -> impl Iterator<Item = String> {
    ('A'..='D').flat_map(|row| (1..=8).map(move |number| format!("{row}{number}")))
}

/// What the shop sends to `hold`, `sell` and `release` of the stock.
#[derive(Deserialize, Serialize)]
pub struct Claim {
    pub seat: String,
    pub order: String,
}

/// What the stock sends to the shop whenever a seat changes.
#[derive(Deserialize, Serialize)]
pub struct Change {
    pub seat: String,
    pub status: SeatStatus,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SeatStatus {
    Free,
    Held,
    Sold,
}

pub fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all types of this project can be written as JSON")
}

/// Reads an entry of the function's own state.
pub fn load<T: DeserializeOwned>(key: &str) -> Option<T> {
    state::get(key).map(|value| serde_json::from_slice(&value).expect("`store` has written this type"))
}

pub fn store(key: &str, value: &impl Serialize) {
    state::set(key, to_json(value));
}

/// Returns the method and the path of the HTTP request, or `None` if the call is not one.
pub fn route() -> Option<(String, String)> {
    Some((variable("REQUEST_METHOD")?, variable("PATH_INFO").unwrap_or_default()))
}

/// Ends the headers of the HTTP response, and writes its body.
pub fn respond(status: u16, body: &impl Serialize) {
    output(format!("Status: {status}\nContent-Type: application/json\n\n{}\n", to_json(body)));
}

pub fn refuse(status: u16, error: &str) {
    respond(status, &serde_json::json!({ "error": error }));
}
