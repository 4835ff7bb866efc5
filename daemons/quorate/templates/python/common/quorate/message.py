"""Messages to other functions, HTTP servers and SQS queues. A call that fails sends none.

No call waits for a reply. The platform passes it to a later call of the export `_reply`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal, Self, cast

from . import _host
from ._runtime.values import to_bytes, to_milliseconds

Outcome = Literal["ok", "refused", "unknown"]
"""The receiver has executed the message or responded with 2xx; it has had no effect; or it may have had one."""


def send(
    target: str,
    body: str | bytes = b"",
    *,
    tag: str | None = None,
    at: datetime | timedelta | None = None,
    method: str | None = None,
    headers: Mapping[str, str] | None = None,
    secret_headers: Mapping[str, str] | None = None,
    signed: str | None = None,
    group: str | None = None,
) -> str:
    """Queues a message, and returns its id. The platform sends it once the call has succeeded.

    Args:
        target: An export such as `stock.reserve`, a program, a URL, or `sqs:QUEUE`. `send_to` has to allow it.
        body: Up to 64 KiB.
        tag: Comes back with the reply. The receiver does not see it.
        at: Delays the message until this time, or by this long.
        method: The method of an HTTP request. The default is `POST`.
        headers: The headers of an HTTP request, or the attributes of an SQS message.
        secret_headers: Templates such as `Bearer {API_KEY}`, into which the platform inserts variables at each attempt.
        signed: The variable with the secret by which the platform signs the request, as Standard Webhooks describes.
        group: The message group in an SQS FIFO queue.
    """
    at_ms = None if at is None else str(to_milliseconds(at))
    given = {":tag": tag, ":at": at_ms, ":method": method, ":sign": signed, ":group": group}
    options = {name: (name, value) for name, value in given.items() if value is not None}
    for prefix, fields in ("", headers), (":secret:", secret_headers):
        for name, value in (fields or {}).items():
            if name.startswith(":"):
                raise ValueError("the name of a header can't begin with `:`")
            options[prefix + name.lower()] = prefix + name, value
    texts = (to_bytes(text) for option in options.values() for text in option)
    encoded = b"".join(len(text).to_bytes(4, "little") + text for text in texts)
    return _host.send(to_bytes(target), to_bytes(body), encoded).decode()


@dataclass(frozen=True)
class Reply:
    """What the export `_reply` gets. `id`, `target` and `tag` are those of the message."""

    id: str
    target: str
    tag: str
    outcome: Outcome
    status: int | None
    """The status of the HTTP response, if one came."""
    body: bytes
    """The receiver's output or error message, the body of the HTTP response, or why the outcome is unknown."""
    is_truncated: bool
    """Whether the body was cut at 64 KiB."""

    @property
    def text(self) -> str:
        """The body. Bytes that are not UTF-8 become U+FFFD, so that a receiver can't make `_reply` fail."""
        return self.body.decode(errors="replace")

    def header(self, name: str) -> str | None:
        """Returns a header of the HTTP response. The case of the name does not matter."""
        return None if name.startswith(":") else _field(name)

    @classmethod
    def _current(cls) -> Self:
        return cls(
            id=_field(":id") or "",
            target=_field(":target") or "",
            tag=_field(":tag") or "",
            outcome=cast(Outcome, _field(":outcome")),
            status=int(_field(":status") or 0) or None,
            body=_host.input(),
            is_truncated=_field(":truncated") is not None,
        )


def _field(name: str) -> str | None:
    value = _host.reply(to_bytes(name))
    return None if value is None else value.decode(errors="replace")
