from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

from quorate import alarm, context, export, state


def keys(entries: Iterable[tuple[bytes, bytes]]) -> str:
    return b"".join(key for key, _ in entries).decode()


@export
def start() -> str:
    at = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=1)
    for key in "cadb":
        state.set(key, "x" * 600)
    assert state.delete("c") and not state.delete("c") and state.get("c") is None
    alarm.set("first", timedelta(hours=1))
    for name in "first", "gone":
        alarm.set(name, at)
    alarm.set("a_second", at + timedelta(microseconds=1))
    assert alarm.delete("gone") and not alarm.delete("gone") and alarm.get("gone") is None
    assert alarm.get("first") == at
    assert keys(state.range("b", "e", reverse=True)) == "db"
    forwards, backwards = keys(state.entries()), keys(state.entries(reverse=True))
    return f"{forwards} {backwards} {len(state.get('a') or '')} {len(context.request_id())}"


@export("_alarm")
def ring(name: str) -> None:
    state.set("rung", rung() + f"{name}({context.caller()})".encode())
    print("rang", name)


@export
def rung() -> bytes:
    return state.get("rung") or b""
