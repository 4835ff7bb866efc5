"""A ledger: money moves between accounts. A call that fails changes nothing."""

import json
from contextlib import suppress

from quorate import Failure, export, state

# What each new account has.
GIFT = 100


@export("open")
def open_account(name: str) -> dict[str, int]:
    if not name:
        raise Failure("an account needs a name")
    if state.get(key(name)) is not None:
        raise Failure(f"{name} already has an account")
    write(name, GIFT)
    return balance(name)


@export
def transfer(order: str) -> dict[str, int]:
    sender, receiver, amount = parse(order)
    left = read(sender) - amount
    if left < 0:
        raise Failure(f"{sender} does not have enough money")
    write(sender, left)
    write(receiver, read(receiver) + amount)
    return balance(sender)


@export
def balance(name: str) -> dict[str, int]:
    return {"balance": read(name)}


def parse(order: str) -> tuple[str, str, int]:
    with suppress(ValueError):
        match json.loads(order):
            case {"from": str(sender), "to": str(receiver), "amount": amount} if type(amount) is int and amount > 0:
                return sender, receiver, amount
    raise Failure('expected an order such as {"from":"ada","to":"bob","amount":30}')


def key(name: str) -> str:
    return f"balance/{name}"


def read(name: str) -> int:
    value = state.get(key(name))
    if value is None:
        raise Failure(f"{name} has no account")
    return int(value)


def write(name: str, amount: int) -> None:
    state.set(key(name), str(amount))
