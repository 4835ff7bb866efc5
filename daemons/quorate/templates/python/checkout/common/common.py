"""What the functions of this project share."""

import json
from typing import Any

from quorate import state

SEATS = [f"{row}{number}" for row in "ABCD" for number in range(1, 9)]


def to_json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def load(key: str) -> Any:
    """Reads an entry of the function's own state, or returns `None`."""
    return json.loads(state.get(key) or "null")


def store(key: str, value: object) -> None:
    state.set(key, to_json(value))
