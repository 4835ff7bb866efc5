import os
from datetime import timedelta

from quorate import context, event, export, message


@export
def start(word: str) -> str:
    message.send("relay.shout", word, tag="shout")
    message.send(
        os.environ["HOOK_URL"],
        word,
        tag="hook",
        at=timedelta(milliseconds=50),
        method="PUT",
        headers={"X-Word": word},
        secret_headers={"Authorization": "Bearer {HOOK_KEY}"},
        signed="HOOK_SECRET",
    )
    return event.cursor()


@export
def shout(word: str) -> str:
    return f"{word}!{context.caller()}"


@export("_reply")
def report(reply: message.Reply) -> None:
    print(reply.id, reply.target, reply.header("Retry-After"), reply.is_truncated)
    event.emit(reply.tag, f"{reply.outcome} {reply.status or 0} {reply.text}")
