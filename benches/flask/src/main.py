"""The application that Quorate and gunicorn both serve."""

from decimal import Decimal

from flask import Flask, render_template, request

app = Flask(__name__)


@app.get("/hello/<name>")
def hello(name: str) -> str:
    return render_template("index.html", title=name)


@app.post("/orders")
def order() -> dict[str, Decimal]:
    return {"total": Decimal("25.00") * int(request.get_json()["pieces"])}
