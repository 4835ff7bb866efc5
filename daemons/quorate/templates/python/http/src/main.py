"""An ordinary Flask application. The platform serves the WSGI application named `app`."""

from flask import Flask, Response, render_template

app = Flask(__name__)


@app.get("/")
def index() -> str:
    return render_template("index.html", title="{{name}}")


@app.get("/hello/<name>")
def hello(name: str) -> Response:
    return Response(f"Hello, {name}!\n", mimetype="text/plain")


@app.errorhandler(404)
@app.errorhandler(405)
def not_found(_error: Exception) -> Response:
    return Response("Not found\n", 404, mimetype="text/plain")
