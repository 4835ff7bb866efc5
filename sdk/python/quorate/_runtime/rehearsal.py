"""Prepares a snapshot for quick calls. The tools run each step in a copy of it, and leave out one that fails."""

import gc
import os
import re
import sys
import types
import warnings
from functools import partial
from typing import Any

from .. import _host
from . import call, errors, exports, files, wsgi

# CPython specialises an instruction within this many runs.
ROUNDS = 80
COMMON = "SERVER_PROTOCOL=HTTP/1.1 SERVER_NAME=a.example SERVER_PORT=80 HTTP_HOST=a.example:80 SCRIPT_NAME=/f/x"
REQUESTS = [
    ("REQUEST_METHOD=GET PATH_INFO=/page/x", b""),
    ("REQUEST_METHOD=POST PATH_INFO=/data CONTENT_TYPE=application/json CONTENT_LENGTH=7", b'{"a":1}'),
]
OF_FLASK = ("blinker", "click", "flask", "itsdangerous", "jinja2", "markupsafe", "quorate", "werkzeug")
# Nobody notices when one of these is never freed.
LASTING = (
    *(str, bytes, int, float, re.Pattern, types.CodeType, types.ModuleType),
    *(types.GetSetDescriptorType, types.MemberDescriptorType, types.MethodDescriptorType, types.WrapperDescriptorType),
    *(property, classmethod, staticmethod),
)


def try_flask() -> None:
    """Fails if a rehearsal runs other code than Flask's, such as the receiver of a signal, whose effects would stay."""

    def watch(frame: types.FrameType, _event: str, _argument: object) -> None:
        path = frame.f_code.co_filename
        if errors.is_authors(path) or (path.startswith("/packages/") and path.split("/")[2] not in OF_FLASK):
            _host.fail(path.encode())

    sys.setprofile(watch)
    rehearse_flask(1)


def rehearse_flask(rounds: int = ROUNDS) -> None:
    """Sends requests to a scratch application, so that CPython specialises Flask's bytecode and fills its caches."""
    flask = sys.modules["flask"]
    app = flask.Flask("rehearsal", root_path="/", instance_path="/")
    app.jinja_loader = sys.modules["jinja2"].DictLoader({"page.html": "<p>{{ name }}</p>"})
    app.add_url_rule("/page/<name>", "page", lambda name: flask.render_template("page.html", name=name))
    app.add_url_rule("/data", "data", lambda: {"data": flask.request.get_json()}, methods=["POST"])

    variables = vars(os.environ)["_data"]
    changed = [(it, dict(it)) for it in (vars(_host), vars(sys), vars(warnings), variables)]
    table, preparations = exports.table[:], exports.preparations[:]
    exports.table[:], exports.preparations[:] = [exports.Export("_start", partial(wsgi.serve, app, None))], []
    gc.freeze()
    for own, body in REQUESTS * rounds:
        text = f"{COMMON} {own}".replace(" ", "\0").encode()
        vars(_host).update(variables=partial(bytes, text), input=partial(bytes, body), output=len)
        call.run(0, b"")
        for names, before in changed:
            for name in names.keys() - before.keys():
                del names[name]
            names.update({name: value for name, value in before.items() if names.get(name) is not value})
    exports.table[:], exports.preparations[:] = table, preparations
    gc.collect()
    gc.freeze()


def find_lasting() -> None:
    """Tells the tools the addresses of the objects that may be immortal, each with that of its type."""
    if sys.version_info[:2] != (3, 14):
        _host.fail(b"the tools know the objects of no other version")
    seen: set[int] = set()
    found: list[Any] = []
    waiting: list[Any] = [sys.modules]
    while waiting:
        if id(one := waiting.pop()) in seen:
            continue
        seen.add(id(one))
        parts, kind = gc.get_referents(one), type(one)
        if kind is types.CodeType:
            parts += one.co_consts, one.co_names, one.co_name, one.co_qualname
            found.append(one.co_consts)
        elif kind is dict:
            parts += one
        elif kind is types.ModuleType or issubclass(kind, type):
            found += one, *(part for part in parts if type(part) in (dict, tuple))
        elif kind is types.FunctionType and not errors.is_authors(one.__code__.co_filename):
            found += one, *(part for part in parts if type(part) in (dict, tuple, types.CellType))
        elif kind is types.BuiltinFunctionType and isinstance(one.__self__, types.ModuleType):
            found.append(one)
        if kind in LASTING:
            found.append(one)
        waiting += parts
    files.ask("immortalise", [(id(one), id(type(one))) for one in found])
