"""Functions whose input is Python code, so that one build serves many cases."""

import os
import random
from typing import Any

from quorate import before_call, export, state

generator, seeded, draw = random.Random(), random.Random(7), random.random
generator.gauss()
kept: list[object] = []


@before_call
def configure() -> None:
    kept.append(os.environ.get("MODE"))


@export
def run(code: str) -> object:
    state.set("begun", "yes")
    names: dict[str, Any] = dict(globals())
    exec(code, names)
    return names.get("result")


@export
def price(pieces: int, each: float) -> float:
    return pieces * each


@export
def negative(number: int) -> int:
    return -number


@export
def length(content: bytes) -> int:
    return len(content)


@export
def who() -> str:
    from quorate import context

    return context.caller()


async def credit() -> None:
    state.set("credit", "yes")
