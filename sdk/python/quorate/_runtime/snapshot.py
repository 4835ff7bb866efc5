"""Imports the application during the build, and does in advance what each call would otherwise do again."""

import ast
import gc
import inspect
import io
import re
import sys
import traceback
from contextlib import suppress
from functools import partial
from importlib import import_module

from . import absent, clock, errors, exports, files, imports, library, logs, notices, randomness, toplevel, wsgi

STATEFUL = {f"quorate.{name}" for name in ("alarm", "context", "event", "message", "state", "transaction")}
# The modules that these others import only when they are used.
LAZY = {"datetime": ["_strptime"], "werkzeug": ["encodings.idna", "encodings.unicode_escape"]}


def prepare(sources: list[str], declared: list[str], undoes_errors: bool) -> None:
    try:
        sys.argv[:], sys.stdin = ["function"], io.StringIO()
        import_module("quorate._runtime.rehearsal")
        for part in imports, absent, clock, library, randomness:
            part.install()
        with toplevel.outside_calls(declared), toplevel.watching():
            main = import_module("main")
            add_application(getattr(main, "application", None) or getattr(main, "app", None))
        # An import within a function also decides which imports the module has.
        for name in STATEFUL & {name for path in sources for name in imported_by(path)}:
            import_module(name)
        with toplevel.outside_calls(declared):
            warm_up()
        if STATEFUL & sys.modules.keys():
            import_module("quorate.context")
            if undoes_errors:
                wsgi.undo_errors()
        logs.install()
        signatures = [(export.name, export.operands, export.result) for export in exports.table]
        files.ask("describe", signatures, sorted(STATEFUL & sys.modules.keys()))
        library.seal()
        notices.is_building = False
        gc.collect()
        files.seal(dict.fromkeys(STATEFUL - sys.modules.keys(), "needs an import statement in the project's sources"))
        gc.freeze()
        errors.can_receive = "quorate.context" in sys.modules
    except BaseException as error:
        errors.fail(error)


def add_application(application: object) -> None:
    if not callable(application) or any(export.function is application for export in exports.table):
        return
    if inspect.iscoroutinefunction(application) or inspect.iscoroutinefunction(type(application).__call__):
        raise TypeError("the application uses ASGI, and a function can only serve WSGI")
    otherwise = next((export for export in exports.table if export.name == "_start"), None)
    start = exports.Export("_start", partial(wsgi.serve, application, otherwise))
    exports.table[:] = [start, *(export for export in exports.table if export is not otherwise)]


def imported_by(path: str) -> set[str]:
    names = set()
    for node in ast.walk(ast.parse(files.read(path), path.lstrip("/"))):
        if isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            names |= {node.module, *(f"{node.module}.{alias.name}" for alias in node.names)}
    return names


def warm_up() -> None:
    for user in LAZY.keys() & sys.modules.keys():
        for name in LAZY[user]:
            import_module(name)
    try:
        files.read("/nothing")
    except OSError:
        traceback.format_exc()
    if (mimetypes := sys.modules.get("mimetypes")) and not mimetypes.inited:
        mimetypes.init()
    if flask := sys.modules.get("flask"):
        for app in [found for found in gc.get_objects() if issubclass(type(found), flask.Flask)]:
            app.url_map.update()
            _ = app.jinja_env
            # Werkzeug compiles the pattern of a route when a request first reaches it, and `re` keeps the result.
            with suppress(AttributeError):
                for part in (part for rule in app.url_map.iter_rules() for part in rule._parts if not part.static):
                    re.compile(part.content)
    if jinja := sys.modules.get("jinja2"):
        for environment in [found for found in gc.get_objects() if issubclass(type(found), jinja.Environment)]:
            # Not every loader can list, and not every file is a template. A call that needs one gets its error.
            with suppress(Exception, toplevel.TooEarly):
                for name in environment.list_templates():
                    with suppress(Exception, toplevel.TooEarly):
                        environment.get_template(name)
