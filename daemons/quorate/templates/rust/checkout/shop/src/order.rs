//! An order holds a seat, charges the card, and then buys the seat. If a step goes wrong, it undoes the earlier ones.
//!
//! An open order waits for one reply, whose tag is the order's id. Its status says which reply that is.

use crate::STOCK;
use common::{Claim, load, seats, store, to_json};
use quorate_function::{
    event, fail, log,
    message::{Message, Outcome, Reply},
    now, variable,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

pub const PRICE_CENTS: u32 = 2500;
/// How long the shop waits before it asks again about a pending payment or refund.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(PartialEq, Deserialize, Serialize)]
pub struct Purchase {
    seat: String,
    name: String,
    /// The provider's token for a card, and never its number.
    card: String,
}

impl Purchase {
    pub fn is_valid(&self) -> bool {
        let is_short = |text: &str| !text.trim().is_empty() && text.chars().count() <= 100;
        seats().any(|seat| seat == self.seat) && is_short(&self.name) && is_short(&self.card)
    }
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Holding,
    Charging,
    /// The provider has accepted the charge, but has not settled it.
    Pending,
    Selling,
    Refunding,
    /// The buyer has paid and owns the seat. This status and the following ones are final.
    Confirmed,
    /// Nothing was charged.
    Failed,
    /// Whatever was charged has been returned.
    Refunded,
    /// The refund has not worked, so a person has to settle the order with the provider.
    Review,
}

#[derive(Deserialize, Serialize)]
pub struct Order {
    id: String,
    pub purchase: Purchase,
    status: Status,
    /// Why the buyer does not get the seat.
    reason: Option<String>,
    held_until_ms: u64,
}

impl Order {
    pub fn load(id: &str) -> Option<Self> {
        load(&format!("order/{id}"))
    }

    pub fn place(id: &str, purchase: Purchase) -> Self {
        let order = Self { id: id.into(), purchase, status: Status::Holding, reason: None, held_until_ms: 0 };
        order.to_stock("hold").tag(id).send();
        order.save();
        order
    }

    /// What the buyer sees.
    pub fn view(&self) -> Value {
        let Purchase { seat, name, .. } = &self.purchase;
        json!({ "id": self.id, "seat": seat, "name": name, "status": self.status, "reason": self.reason })
    }

    /// Takes the next step. The new status, its event and the next message take effect together.
    pub fn advance(mut self, reply: &Reply) -> Result<(), String> {
        use Outcome::{Refused, Unknown};
        use Status::*;
        if reply.outcome() != Outcome::Ok {
            log(format_args!("{} for order {}: {}", reply.target(), self.id, reply.text().trim()));
        }
        self.status = match (self.status, reply.outcome(), reply.status()) {
            (Holding, Outcome::Ok, _) => {
                self.held_until_ms = reply.text().parse().map_err(|_| "expected the end of the hold")?;
                self.charge()
            }
            (Holding, Refused, _) => self.give_up("The seat is not available."),
            // A restored shop may have charged the card already.
            (Holding, Unknown, _) => self.refund("The seat could not be held."),

            (Charging | Pending, Outcome::Ok, Some(202)) if self.is_held() => self.ask_about_charge(),
            (Charging | Pending, Outcome::Ok, Some(202)) => {
                self.refund("The hold expired during the payment.")
            }
            (Charging | Pending, Outcome::Ok, _) => self.sell(),
            (Charging | Pending, Refused, Some(402)) => self.give_up("The card was declined."),
            (Charging, Refused, status) if !matches!(status, Some(409 | 422)) => {
                self.give_up("The payment could not be made.")
            }
            // The money may have moved, or may still move. With 409 and 422, the provider has seen the key before.
            (Charging | Pending, ..) => self.refund("The payment could not be confirmed."),

            (Selling, Outcome::Ok, _) => Confirmed,
            (Selling, Refused, _) => self.refund("The hold expired during the payment."),
            (Selling, Unknown, _) => self.refund("The seat could not be confirmed."),

            (Refunding, Outcome::Ok, Some(202)) => self.ask_for_refund(now() + PAUSE),
            (Refunding, Outcome::Ok, _) => Refunded,
            (Refunding, ..) => {
                event::emit("review", &self.id);
                Review
            }
            (Confirmed | Failed | Refunded | Review, ..) => return Err("the order has ended".into()),
        };
        self.save();
        Ok(())
    }

    /// The order's id is the key, so the provider charges once even if a restored shop sends a new message.
    fn charge(&self) -> Status {
        let charge = json!({ "order": self.id, "card": self.purchase.card, "cents": PRICE_CENTS });
        self.to_provider("charges").header("Idempotency-Key", &self.id).body(charge.to_string()).send();
        Status::Charging
    }

    /// This request has a key of its own. For the key of the charge, the provider would repeat its first response.
    fn ask_about_charge(&self) -> Status {
        self.to_provider(&format!("charges/{}", self.id)).method("GET").at(now() + PAUSE).send();
        Status::Pending
    }

    fn sell(&self) -> Status {
        self.to_stock("sell").tag(&self.id).send();
        Status::Selling
    }

    fn give_up(&mut self, reason: &str) -> Status {
        self.release(reason);
        Status::Failed
    }

    fn refund(&mut self, reason: &str) -> Status {
        self.release(reason);
        self.ask_for_refund(now())
    }

    /// The provider returns only what it still has, so the same request also asks about a pending refund.
    fn ask_for_refund(&self, at: Duration) -> Status {
        self.to_provider("refunds").body(json!({ "order": self.id }).to_string()).at(at).send();
        Status::Refunding
    }

    /// The order does not wait for this message, so it has no tag.
    fn release(&mut self, reason: &str) {
        self.reason = Some(reason.into());
        self.to_stock("release").send();
    }

    fn is_held(&self) -> bool {
        now() < Duration::from_millis(self.held_until_ms)
    }

    fn to_stock(&self, export: &str) -> Message {
        let claim = Claim { seat: self.purchase.seat.clone(), order: self.id.clone() };
        Message::to(format!("{STOCK}.{export}")).body(to_json(&claim))
    }

    fn to_provider(&self, path: &str) -> Message {
        let url = variable("PAYMENT_URL").unwrap_or_else(|| fail("the variable PAYMENT_URL is not set"));
        Message::to(format!("{}/{path}", url.trim_end_matches('/')))
            .header("Content-Type", "application/json")
            .secret_header("Api-Key", "{PAYMENT_KEY}")
            .tag(&self.id)
    }

    fn save(&self) {
        let key = format!("order/{}", self.id);
        store(&key, self);
        event::emit(&key, self.view().to_string());
    }
}

/// Handles the reply to a release. If that has not worked, a seat may stay sold without a payment.
pub fn released(reply: &Reply) -> Result<(), String> {
    match reply.outcome() {
        Outcome::Ok => Ok(()),
        _ => Err(format!("a seat may not have been released: {}", reply.text())),
    }
}
