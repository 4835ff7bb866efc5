"""The shop: its page, its HTTP API, and its copy of the stock's seats. `order.py` takes each order to its end."""

import json
import re
from pathlib import Path

from flask import Flask, Response, abort, request
from flask.typing import ResponseReturnValue
from werkzeug.exceptions import HTTPException

from common import SEATS, load, store
from order import PRICE_CENTS, STOCK, Order
from quorate import Failure, context, event, export
from quorate.message import Reply

PAGE = Path(__file__).with_name("page.html").read_bytes()
# The buyer chooses the id of an order at random. That makes it safe to repeat the request, and keeps the order private.
ID = re.compile(r"[A-Za-z0-9-]{1,64}")

app = Flask(__name__)


@app.get("/")
def show_page() -> bytes:
    return PAGE


@app.get("/seats")
def show_seats() -> ResponseReturnValue:
    """With the cursor, the page misses no change between this response and its stream of events."""
    seats = {seat: load(f"seat/{seat}") or "free" for seat in SEATS}
    return {"seats": seats, "cents": PRICE_CENTS, "cursor": event.cursor()}


@app.get("/events")
def follow() -> ResponseReturnValue:
    """Everybody may follow the seats, and a visitor with the id of an order may follow that, too."""
    id = request.args.get("order")
    if id is not None and not ID.fullmatch(id):
        abort(400, "that is not the id of an order")
    return "", {"Quorate-Follow": f"seat, order/{id}" if id else "seat"}


@app.get("/orders/<id>")
def show_order(id: str) -> ResponseReturnValue:
    return (find(id) or abort(404, "there is no such order")).view()


@app.post("/orders/<id>")
def place_order(id: str) -> ResponseReturnValue:
    order = find(id)
    match request.get_json(force=True, silent=True):
        case {"seat": str(seat), "name": str(name), "card": str(card)} if seat in SEATS and are_short(name, card):
            if order is None:
                return Order(id, seat, name, card).place().view(), 201
            if (order.seat, order.name, order.card) != (seat, name, card):
                abort(409, "another order has this id")
            return order.view()
    abort(400, "an order needs a seat, a name and a card")


def find(id: str) -> Order | None:
    return Order.load(id) if ID.fullmatch(id) else abort(404, "there is no such route")


def are_short(*texts: str) -> bool:
    return all(text.strip() and len(text) <= 100 for text in texts)


@app.errorhandler(HTTPException)
def refuse(error: HTTPException) -> ResponseReturnValue:
    return {"error": error.description}, error.code or 500


@app.after_request
def add_headers(response: Response) -> Response:
    """Below /f/, the page is sandboxed and counts as another origin. No route relies on cookies."""
    response.headers["Access-Control-Allow-Origin"] = response.headers["Access-Control-Allow-Headers"] = "*"
    response.headers["Cache-Control"] = "no-store"
    return response


@export("_start")
def on_message(text: str) -> None:
    """Gets the calls that are not HTTP requests."""
    if context.caller() != f"function:{STOCK}":
        raise Failure("only the stock sends messages to the shop")
    change = json.loads(text)
    store(f"seat/{change['seat']}", change["status"])
    event.emit("seat", text)


@export("_reply")
def on_reply(reply: Reply) -> None:
    """An exception makes the message a dead letter, which `quorate outbox` shows to the operator."""
    if reply.tag:
        order = Order.load(reply.tag)
        if order is None:
            raise Failure("there is no such order")
        order.advance(reply)
    elif reply.outcome != "ok":
        raise Failure(f"a seat may not have been released: {reply.text}")
