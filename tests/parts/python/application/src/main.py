"""A Flask application that also runs in an ordinary Python, so that the responses can be compared."""

import csv
import io
import random
from collections.abc import Iterator
from datetime import datetime
from decimal import Decimal
from zoneinfo import ZoneInfo

from flask import Flask, redirect, render_template, request, session, url_for
from flask.typing import ResponseReturnValue

app = Flask(__name__)
app.secret_key = "only for this test"


@app.get("/bill/<name>")
def bill(name: str) -> str:
    return render_template("mail/bill.html", name=name, total=Decimal(request.args["each"]) * 3)


@app.post("/orders")
def order() -> ResponseReturnValue:
    lines = request.get_json()
    return {"total": sum(Decimal(line["price"]) for line in lines), "names": sorted(it["name"] for it in lines)}, 201


@app.get("/time")
def time() -> str:
    local = datetime.strptime(request.args["at"], "%d.%m.%Y %H:%M").replace(tzinfo=ZoneInfo("Europe/Berlin"))
    return local.astimezone(ZoneInfo("America/New_York")).strftime("%a %d %b %H:%M %Z")


@app.post("/upload")
def upload() -> ResponseReturnValue:
    rows = list(csv.reader(io.StringIO(request.files["file"].read().decode("cp1252"))))
    return {"note": request.form["note"], "rows": len(rows), "last": rows[-1]}


@app.get("/lazy")
def lazy() -> str:
    import statistics
    from xml.etree import ElementTree

    return f"{statistics.median([1, 2, 4, 8])} {ElementTree.fromstring('<a>b</a>').text} {random.Random(7).random()}"


@app.get("/stream")
def stream() -> Iterator[str]:
    yield from "abc"


@app.post("/login")
def login() -> ResponseReturnValue:
    session["name"] = request.form["name"]
    return redirect(url_for("me"))


@app.get("/me")
def me() -> str:
    return str(session.get("name"))


@app.get("/crash")
def crash() -> str:
    return str(1 / 0)


@app.get("/reserved")
def reserved() -> ResponseReturnValue:
    return "", 500, {"status": "200"}
