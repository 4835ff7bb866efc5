"""The stock decides who gets a seat. An order holds the seat for `HOLD_SECONDS`, and can buy it during that time."""

import json
import os
from datetime import UTC, datetime, timedelta
from typing import Literal

from common import SEATS, load, store, to_json
from quorate import Failure, alarm, export, message, state

SHOP = "{{name}}"


@export
def hold(claim: str) -> int:
    """Returns the milliseconds since 1970 at which the hold expires."""
    seat, order = parse(claim)
    owner = load(seat)
    if owner not in (None, order):
        raise Failure(f"{seat} is taken")
    until = datetime.now(UTC) + timedelta(seconds=int(os.environ["HOLD_SECONDS"]))
    # A restored shop may ask again for an order that it has forgotten. That order keeps what it has.
    if owner is not None:
        return int((alarm.get(seat) or until).timestamp() * 1000)
    store(seat, order)
    alarm.set(seat, until)
    announce(seat, "held")
    return int(until.timestamp() * 1000)


@export
def sell(claim: str) -> None:
    """A sold seat is one that belongs to an order and has no alarm."""
    seat, order = parse(claim)
    until = alarm.get(seat)
    # An alarm can ring late, so the time decides.
    if load(seat) != order or (until is not None and until <= datetime.now(UTC)):
        raise Failure(f"the hold on {seat} has expired")
    alarm.delete(seat)
    announce(seat, "sold")


@export
def release(claim: str) -> None:
    """Frees the seat if this order holds or owns it, so it is safe to ask in case of doubt."""
    seat, order = parse(claim)
    if load(seat) == order:
        free(seat)


@export("_alarm")
def free(seat: str) -> None:
    state.delete(seat)
    alarm.delete(seat)
    announce(seat, "free")


def announce(seat: str, status: Literal["free", "held", "sold"]) -> None:
    """The shop gets these messages exactly once and in order, so its copy of the seats stays right."""
    message.send(SHOP, to_json({"seat": seat, "status": status}))


def parse(claim: str) -> tuple[str, str]:
    match json.loads(claim):
        case {"seat": str(seat), "order": str(order)} if seat in SEATS:
            return seat, order
    raise Failure("expected a claim with an order and one of the seats")
