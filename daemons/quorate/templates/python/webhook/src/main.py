"""Accepts the deliveries of a webhook that are signed with `WEBHOOK_SECRET`, as GitHub signs them."""

import hmac
import os

from flask import Flask, Response, request

app = Flask(__name__)


@app.post("/")
def deliver() -> Response:
    body = request.get_data()
    if not is_signed(body, request.headers.get("X-Hub-Signature-256", "")):
        return Response("The signature is wrong or missing\n", 401, mimetype="text/plain")
    # The delivery is authentic. Act on it here.
    print(f"received {len(body)} bytes")
    return Response("Accepted\n", mimetype="text/plain")


def is_signed(body: bytes, signature: str) -> bool:
    """Checks a signature such as `sha256=0123…` in constant time."""
    secret = os.environ.get("WEBHOOK_SECRET")
    if not secret:
        raise RuntimeError("the variable WEBHOOK_SECRET is not set")
    expected = "sha256=" + hmac.new(secret.encode(), body, "sha256").hexdigest()
    return hmac.compare_digest(signature.lower().encode(), expected.encode())
