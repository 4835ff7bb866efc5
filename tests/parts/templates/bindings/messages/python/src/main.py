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
def control(word: str) -> str:
    odd = message.Secret("HOOK_ODD")
    message.send(
        [os.environ["HOOK_URL"], "&secret=", odd],
        [f'{{"word":"{word}","secret":"', odd, '"}'],
        headers={"Content-Type": "application/json", "X-Secret": ["<", message.Secret("HOOK_KEY"), odd, ">"]},
        timeout=timedelta(seconds=1),
        tag="parts",
    )
    message.send("relay.shout", deadline=timedelta(seconds=-1), tag="late")
    message.cancel(message.send("relay.shout", "cancelled", at=timedelta(milliseconds=50), tag="delayed"))
    message.send("relay.shout", "kept", at=timedelta(milliseconds=100), tag="delayed")
    return event.cursor()


@export
def shout(word: str) -> str:
    if word == "mistake":
        raise ValueError("a mistake")
    return f"{word}!{context.caller()}"


@export("_reply")
def report(reply: message.Reply) -> None:
    print(reply.id, reply.target, reply.header("Retry-After"), reply.is_truncated)
    kind = f" ({reply.kind})" if reply.kind else ""
    event.emit(reply.tag, f"{reply.outcome} {reply.status or 0} {reply.text}{kind}")
