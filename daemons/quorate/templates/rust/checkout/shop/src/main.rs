//! The shop: its page, its HTTP API, and its copy of the stock's seats. `order.rs` takes each order to its end.

mod order;

use common::{Change, SeatStatus, load, refuse, respond, route, seats, store, to_json};
use order::{Order, Purchase};
use quorate_function::{caller, event, export, fail, input, message::Reply, output, variable};
use serde_json::json;
use std::collections::BTreeMap;

export!(on_reply as _reply);

const STOCK: &str = "{{name}}_stock";

fn main() {
    let Some((method, path)) = route() else { return on_message() };
    // Below /f/, the page is sandboxed and counts as another origin. No route relies on cookies.
    output("Access-Control-Allow-Origin: *\nCache-Control: no-store\n");
    let id = path.strip_prefix("/orders/").filter(|id| is_id(id));
    match (method.as_str(), path.as_str(), id) {
        ("GET", "" | "/", _) => output(concat!("Content-Type: text/html\n\n", include_str!("page.html"))),
        ("GET", "/seats", _) => show_seats(),
        ("GET", "/events", _) => follow(),
        ("GET", _, Some(id)) => show_order(id),
        ("POST", _, Some(id)) => place_order(id),
        ("OPTIONS", ..) => output("Status: 204\nAccess-Control-Allow-Headers: *\n\n"),
        _ => refuse(404, "there is no such route"),
    }
}

/// The buyer chooses the id of an order at random. That makes it safe to repeat the request, and keeps the order private.
fn is_id(text: &str) -> bool {
    (1..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// With the cursor, the page misses no change between this response and its stream of events.
fn show_seats() {
    let status = |seat: &str| load(&format!("seat/{seat}")).unwrap_or(SeatStatus::Free);
    let seats: BTreeMap<_, _> = seats().map(|seat| (seat.clone(), status(&seat))).collect();
    respond(200, &json!({ "seats": seats, "cents": order::PRICE_CENTS, "cursor": event::cursor() }));
}

/// Everybody may follow the seats, and a visitor with the id of an order may follow that, too.
fn follow() {
    let query = variable("QUERY_STRING").unwrap_or_default();
    match query.split('&').find_map(|pair| pair.strip_prefix("order=")) {
        None => output("Quorate-Follow: seat\n\n"),
        Some(id) if is_id(id) => output(format!("Quorate-Follow: seat, order/{id}\n\n")),
        Some(_) => refuse(400, "that is not the id of an order"),
    }
}

fn show_order(id: &str) {
    match Order::load(id) {
        Some(order) => respond(200, &order.view()),
        None => refuse(404, "there is no such order"),
    }
}

fn place_order(id: &str) {
    let Some(purchase) = serde_json::from_slice(&input()).ok().filter(Purchase::is_valid) else {
        return refuse(400, "an order needs a seat, a name and a card");
    };
    match Order::load(id) {
        None => respond(201, &Order::place(id, purchase).view()),
        Some(order) if order.purchase == purchase => respond(200, &order.view()),
        Some(_) => refuse(409, "another order has this id"),
    }
}

/// A message has no CGI variables.
fn on_message() {
    if caller() != format!("function:{STOCK}") {
        fail("only the stock sends messages to the shop");
    }
    let change: Change = serde_json::from_slice(&input()).unwrap_or_else(|error| fail(error));
    store(&format!("seat/{}", change.seat), &change.status);
    event::emit("seat", to_json(&change));
}

/// An error makes the message a dead letter, which `quorate outbox` shows to the operator.
fn on_reply(reply: Reply) -> Result<(), String> {
    match reply.tag() {
        "" => order::released(&reply),
        id => Order::load(id).ok_or("there is no such order")?.advance(&reply),
    }
}

#[cfg(test)]
mod tests;
