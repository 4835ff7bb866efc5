"""A stand-in for the HTTP API of a payment provider, which only `quorate dev` deploys.

It accepts the card `good` at once, accepts `slow-N` after N seconds, and declines all others. Like a real provider,
the gateway in front of it repeats its first response to each request with the same `Idempotency-Key`.
"""

import os
import re
import time

from flask import Flask, abort, request
from flask.typing import ResponseReturnValue
from werkzeug.exceptions import HTTPException

from common import load, store

ACCEPTED = re.compile(r"good|slow-(\d{1,5})")

app = Flask(__name__)


@app.before_request
def authenticate() -> None:
    if request.headers.get("Api-Key") != os.environ["PAYMENT_KEY"]:
        abort(401, "the API key is wrong or missing")


@app.post("/charges")
def charge() -> ResponseReturnValue:
    """Charges the card, unless the order has a payment already."""
    match request.get_json(force=True):
        case {"order": str(order), "card": str(card), "cents": int(cents)}:
            store(order, load(order) or pay(card, cents))
            return report(order)
    abort(400, "a charge needs an order, a card and cents")


@app.get("/charges/<order>")
def report(order: str) -> ResponseReturnValue:
    match load(order):
        case None:
            abort(404, "the order has no charge")
        case {"status": "declined"}:
            return {"error": "the card was declined"}, 402
        case {"status": "refunded"}:
            abort(409, "the order was refunded")
        case {"settles": float(settles)} if time.time() < settles:
            return {"status": "pending"}, 202
    return {"status": "paid"}


def pay(card: str, cents: int) -> dict[str, object]:
    if known := ACCEPTED.fullmatch(card):
        return {"status": "accepted", "cents": cents, "settles": time.time() + int(known[1] or 0)}
    return {"status": "declined"}


@app.post("/refunds")
def refund() -> ResponseReturnValue:
    """Returns whatever was charged for an order, and refuses a charge that is still on its way."""
    match request.get_json(force=True):
        case {"order": str(order)}:
            store(order, {"status": "refunded"})
            return {"status": "refunded"}
    abort(400, "a refund needs an order")


@app.errorhandler(HTTPException)
def refuse(error: HTTPException) -> ResponseReturnValue:
    return {"error": error.description}, error.code or 500
