"""An order holds a seat, charges the card, and then buys the seat. If a step goes wrong, it undoes the earlier ones.

An open order waits for one reply, whose tag is the order's id. Its status says which reply that is.
"""

import os
import time
from dataclasses import asdict, dataclass
from datetime import timedelta
from typing import Literal, Self

from common import load, store, to_json
from quorate import Failure, event, message

STOCK = "{{name}}_stock"
PRICE_CENTS = 2500
# How long the shop waits before it asks again about a pending payment or refund.
PAUSE = timedelta(seconds=2)

Status = Literal[
    "holding",
    "charging",
    "pending",  # The provider has accepted the charge, but has not settled it.
    "selling",
    "refunding",
    "confirmed",  # The buyer has paid and owns the seat. This status and the following ones are final.
    "failed",  # Nothing was charged.
    "refunded",  # Whatever was charged has been returned.
    "review",  # The refund has not worked, so a person has to settle the order with the provider.
]


@dataclass
class Order:
    id: str
    seat: str
    name: str
    card: str
    """The provider's token for a card, and never its number."""
    status: Status = "holding"
    reason: str | None = None
    """Why the buyer does not get the seat."""
    held_until_ms: int = 0

    @classmethod
    def load(cls, id: str) -> Self | None:
        fields = load(f"order/{id}")
        return None if fields is None else cls(**fields)

    def place(self) -> Self:
        self.to_stock("hold", tag=self.id)
        self.save()
        return self

    def view(self) -> dict[str, str | None]:
        """What the buyer sees."""
        return {"id": self.id, "seat": self.seat, "name": self.name, "status": self.status, "reason": self.reason}

    def advance(self, reply: message.Reply) -> None:
        """Takes the next step. The new status, its event and the next message take effect together."""
        if reply.outcome != "ok":
            print(f"{reply.target} for order {self.id}: {reply.text.strip()}")
        self.status = self.step(reply)
        self.save()

    def step(self, reply: message.Reply) -> Status:
        match self.status, reply.outcome, reply.status:
            case "holding", "ok", _:
                self.held_until_ms = int(reply.text)
                return self.charge()
            case "holding", "refused", _:
                return self.give_up("The seat is not available.")
            case "holding", "unknown", _:
                # A restored shop may have charged the card already.
                return self.refund("The seat could not be held.")

            case "charging" | "pending", "ok", 202 if time.time() * 1000 < self.held_until_ms:
                return self.ask_about_charge()
            case "charging" | "pending", "ok", 202:
                return self.refund("The hold expired during the payment.")
            case "charging" | "pending", "ok", _:
                self.to_stock("sell", tag=self.id)
                return "selling"
            case "charging" | "pending", "refused", 402:
                return self.give_up("The card was declined.")
            case "charging", "refused", status if status not in (409, 422):
                return self.give_up("The payment could not be made.")
            case "charging" | "pending", _, _:
                # The money may have moved, or may still move. With 409 and 422, the provider has seen the key before.
                return self.refund("The payment could not be confirmed.")

            case "selling", "ok", _:
                return "confirmed"
            case "selling", "refused", _:
                return self.refund("The hold expired during the payment.")
            case "selling", "unknown", _:
                return self.refund("The seat could not be confirmed.")

            case "refunding", "ok", 202:
                return self.ask_for_refund(PAUSE)
            case "refunding", "ok", _:
                return "refunded"
            case "refunding", _, _:
                event.emit("review", self.id)
                return "review"
        raise Failure("the order has ended")

    def charge(self) -> Status:
        """The order's id is the key, so the provider charges once even if a restored shop sends a new message."""
        body = to_json({"order": self.id, "card": self.card, "cents": PRICE_CENTS})
        self.to_provider("POST", "charges", body, key=self.id)
        return "charging"

    def ask_about_charge(self) -> Status:
        """This request has a key of its own. For the charge's key, the provider would repeat its first response."""
        self.to_provider("GET", f"charges/{self.id}", delay=PAUSE)
        return "pending"

    def give_up(self, reason: str) -> Status:
        self.release(reason)
        return "failed"

    def refund(self, reason: str) -> Status:
        self.release(reason)
        return self.ask_for_refund()

    def ask_for_refund(self, delay: timedelta | None = None) -> Status:
        """The provider returns only what it still has, so the same request also asks about a pending refund."""
        self.to_provider("POST", "refunds", to_json({"order": self.id}), delay=delay)
        return "refunding"

    def release(self, reason: str) -> None:
        """The order does not wait for this message, so it has no tag."""
        self.reason = reason
        self.to_stock("release")

    def to_stock(self, export: str, tag: str | None = None) -> None:
        message.send(f"{STOCK}.{export}", to_json({"seat": self.seat, "order": self.id}), tag=tag)

    def to_provider(
        self, method: str, path: str, body: str = "", *, key: str | None = None, delay: timedelta | None = None
    ) -> None:
        message.send(
            f"{os.environ['PAYMENT_URL'].rstrip('/')}/{path}",
            body,
            method=method,
            headers={"Content-Type": "application/json"} | ({"Idempotency-Key": key} if key else {}),
            secret_headers={"Api-Key": "{PAYMENT_KEY}"},
            tag=self.id,
            at=delay,
        )

    def save(self) -> None:
        key = f"order/{self.id}"
        store(key, asdict(self))
        event.emit(key, to_json(self.view()))
