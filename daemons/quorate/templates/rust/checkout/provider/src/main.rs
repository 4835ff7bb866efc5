//! A stand-in for the HTTP API of a payment provider, which only `quorate dev` deploys.
//!
//! It accepts the card `good` at once, accepts `slow-N` after N seconds, and declines all others. Like a real provider,
//! the gateway in front of it repeats its first response to each request with the same `Idempotency-Key`.

use common::{load, refuse, respond, route, store};
use quorate_function::{input, now, variable};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Deserialize)]
struct Charge {
    order: String,
    card: String,
    cents: u32,
}

#[derive(Deserialize)]
struct Refund {
    order: String,
}

/// The one payment of an order.
#[derive(Debug, PartialEq, Deserialize, Serialize)]
#[serde(tag = "status", rename_all = "lowercase")]
enum Payment {
    Accepted { cents: u32, settles_ms: u64 },
    Declined,
    Refunded,
}

fn main() {
    let key = variable("PAYMENT_KEY");
    if key.is_none() || variable("HTTP_API_KEY") != key {
        return refuse(401, "the API key is wrong or missing");
    }
    let (method, path) = route().unwrap_or_default();
    if let ("GET", Some(order)) = (method.as_str(), path.strip_prefix("/charges/")) {
        return report(order);
    }
    let handled = match (method.as_str(), path.as_str()) {
        ("POST", "/charges") => serde_json::from_slice(&input()).map(charge),
        ("POST", "/refunds") => serde_json::from_slice(&input()).map(refund),
        _ => return refuse(404, "there is no such route"),
    };
    handled.unwrap_or_else(|error| refuse(400, &error.to_string()));
}

/// Charges the card, unless the order has a payment already.
fn charge(Charge { order, card, cents }: Charge) {
    let payment = load(&order).unwrap_or_else(|| match delay_seconds(&card) {
        Some(seconds) => Payment::Accepted { cents, settles_ms: now_ms() + 1000 * u64::from(seconds) },
        None => Payment::Declined,
    });
    store(&order, &payment);
    report(&order);
}

fn report(order: &str) {
    match load(order) {
        Some(Payment::Accepted { settles_ms, .. }) if now_ms() < settles_ms => {
            respond(202, &json!({ "status": "pending" }));
        }
        Some(Payment::Accepted { .. }) => respond(200, &json!({ "status": "paid" })),
        Some(Payment::Declined) => refuse(402, "the card was declined"),
        Some(Payment::Refunded) => refuse(409, "the order was refunded"),
        None => refuse(404, "the order has no charge"),
    }
}

fn now_ms() -> u64 {
    now().as_millis() as u64
}

fn delay_seconds(card: &str) -> Option<u16> {
    if card == "good" { Some(0) } else { card.strip_prefix("slow-")?.parse().ok() }
}

/// Returns whatever was charged for an order, and refuses a charge that is still on its way.
fn refund(Refund { order }: Refund) {
    store(&order, &Payment::Refunded);
    respond(200, &Payment::Refunded);
}

#[cfg(test)]
mod tests;
