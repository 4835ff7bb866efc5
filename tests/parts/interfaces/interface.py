"""Lists what scripts and clients rely on in a build of Quorate, and compares that with a release.

Each line is one promise: a command, flag, setting, exit code, route, JSON field or metric. A later build may add lines,
but has to keep all of them, except that a command may require fewer arguments.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
import threading
import tomllib
from collections import Counter
from collections.abc import Iterable, Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

Json = dict[str, Any]

# One command for each way in which the program ends without a platform.
COMMANDS = [
    "--help",
    "--version",
    "no-such-command",
    "plan 1+1",
    "plan 1+",
    "status",
    "config check --set no.such.key=1",
    "verify missing.json",
    "run missing.wasm",
    "group status missing.group",
]
FLAG = re.compile(r"^ {2}(?:(-\w), | {4})(--[\w-]+)( <)?(.*(?:\n {8,}.*)*)", re.MULTILINE)


class Program:
    """Runs the program in a folder, without the caller's settings."""

    def __init__(self, path: Path, folder: str) -> None:
        self.path, self.folder = path.resolve(), folder

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.path, *arguments],
            cwd=self.folder,
            env={"HOME": self.folder},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )


def of_help(command: str, text: str) -> Iterator[str]:
    """The required arguments and the flags in the short help of one command."""
    usage = text.partition("Usage: ")[2].partition("\n")[0]
    required = re.findall(r"(--[\w-]+)(?: <[^>]+>)?|<[^>]+>", re.sub(r"\[[^]]*\]", "", usage))
    yield f"{command} requires {' '.join(flag or 'ARGUMENT' for flag in required) or 'nothing'}"
    for position, _ in enumerate(re.findall(r"^ {2}[<\[][A-Z]", text, re.MULTILINE), 1):
        yield f"{command} takes argument {position}"
    for short, flag, value, description in FLAG.findall(text):
        yield f"{command} {flag}{' VALUE' if value else ''}"
        if short:
            yield f"{command} {flag} is {short}"
        for kind, values in re.findall(r"\[(env|default|possible values): ([^]]*)\]", " ".join(description.split())):
            yield from (f"{command} {flag} {kind} {one}" for one in values.split(", "))


def commands(program: Program, *path: str) -> Iterator[str]:
    text = program.run(*path, "-h").stdout
    yield from of_help(" ".join(["quorate", *path]), text)
    listed = text.partition("Usage: ")[2].partition("\nOptions:")[0]
    for name in re.findall(r"^ {2}([a-z][\w-]*) {2}", listed, re.MULTILINE):
        yield from commands(program, *path, name)


def settings(program: Program) -> Iterator[str]:
    keys = re.findall(r"^([\w.]+) = ", program.run("config", "check").stdout, re.MULTILINE)
    return (f"setting {key}" for key in keys)


class FailingGateway(BaseHTTPRequestHandler):
    """Responds to every request with one problem. Most problems can't be provoked in a real gateway at will."""

    kind, status = "", 0

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("content-length", 0)))
        problem = {"type": "about:blank", "title": "", "detail": "", "kind": self.kind, "status": self.status}
        body = json.dumps(problem).encode()
        self.send_response_only(self.status)
        self.send_header("content-type", "application/problem+json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


def kinds(source: Path) -> Iterator[tuple[str, int]]:
    """The kinds of error with their statuses."""
    table = (source / "daemons/support/request/src/kind.rs").read_text()
    for kind, status in re.findall(r'= "([\w-]+)", (\w+),', table):
        number = status.replace("PAYLOAD_TOO_LARGE", "413")
        yield kind, int(number) if number.isdigit() else HTTPStatus[status].value


def exit_codes(program: Program, source: Path) -> Iterator[str]:
    for command in COMMANDS:
        yield f"exit code {program.run(*command.split()).returncode}: quorate {command}"
    with ThreadingHTTPServer(("127.0.0.1", 0), FailingGateway) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for kind, status in kinds(source):
            FailingGateway.kind, FailingGateway.status = kind, status
            # After these, `eval` retries until its time is up.
            for command in ["status"] if status in {429, 503} else ["status", "eval 1+1"]:
                code = program.run(*command.split(), "--url", f"http://127.0.0.1:{server.server_port}").returncode
                yield f"exit code {code}: quorate {command} after {status} {kind}"
        server.shutdown()


def of_schema(place: str, schema: Json) -> Iterator[str]:
    if "$ref" in schema:
        yield f"{place} is {schema['$ref'].rpartition('/')[2]}"
    if "type" in schema:
        yield f"{place} is {json.dumps(schema['type'])} {schema.get('format', '')}".rstrip()
    yield from (f"{place} can be {json.dumps(value)}" for value in schema.get("enum", []))
    if "properties" in schema:
        # One more required field would refuse former requests, and one less would break readers.
        yield f"{place} requires {' '.join(sorted(schema.get('required', []))) or 'nothing'}"
    for name, field in schema.get("properties", {}).items():
        yield f"{place} has {name}"
        yield from of_schema(f"{place}.{name}", field)
    for key in ["items", "additionalProperties"]:
        if isinstance(schema.get(key), dict):
            yield from of_schema(f"{place}[]", schema[key])
    for key in ["allOf", "anyOf", "oneOf"]:
        for part in schema.get(key, []):
            yield from of_schema(place, part)


def of_route(route: str, operation: Json) -> Iterator[str]:
    yield f"{route} is named {operation.get('operationId')}"
    yield from (f"{route} admits {json.dumps(scopes)}" for scopes in operation.get("security") or [{}])
    parameters = operation.get("parameters", [])
    required = sorted(parameter["name"] for parameter in parameters if parameter.get("required"))
    yield f"{route} requires {' '.join(required) or 'nothing'}"
    for parameter in parameters:
        yield from of_schema(f"{route} {parameter['in']} {parameter['name']}", parameter["schema"])
    yield from (f"{route} responds {status}" for status in operation["responses"])
    for name, message in {"request": operation.get("requestBody", {}), **operation["responses"]}.items():
        yield from (f"{route} {name} has header {header}" for header in message.get("headers", {}))
        for media, content in message.get("content", {}).items():
            place = f"{route} {name} {media}"
            yield from list(of_schema(place, content.get("schema", {}))) or [place]


def of_openapi(document: Json) -> Iterator[str]:
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield from of_route(f"route {method.upper()} {path}", operation)
    for name, schema in document["components"]["schemas"].items():
        yield from of_schema(f"schema {name}", schema)


def metrics(source: Path) -> Iterator[str]:
    """A house rule in tests/tests/house.rs makes sure that each metric is described once."""
    for path in [*source.glob("daemons/*/src/**/*.rs"), *source.glob("daemons/support/*/src/**/*.rs")]:
        for kind, name in re.findall(r'describe_(\w+)!\(\s*"(quorate_\w+)"', path.read_text()):
            yield f"metric {name} is a {kind}"


def features(source: Path) -> Iterator[str]:
    """cargo-semver-checks gets no manifests to compare."""
    for folder in ["daemons/group", "daemons/group/client", "daemons/quorate", "dag", "function", "pbft", "scaler"]:
        declared = tomllib.loads((source / folder / "Cargo.toml").read_text()).get("features", {})
        yield from (f"feature {folder} {name}" for name in declared)
        yield from (f"feature {folder} {name} is a default" for name in declared.get("default", []))


def requires_no_more(promise: str, current: set[str]) -> bool:
    """Whether a command requires only what it did. A schema has to go on requiring its fields, which readers expect."""
    command, requires, before = promise.partition(" requires ")
    if not requires or not command.startswith("quorate"):
        return False
    now = (line.removeprefix(command + requires) for line in current if line.startswith(command + requires))
    return any(words == "nothing" or Counter(words.split()) <= Counter(before.split()) for words in now)


def broken(released: Iterable[str], current: Iterable[str]) -> list[str]:
    kept = set(current)
    return sorted(promise for promise in set(released) - kept if not requires_no_more(promise, kept))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("source", type=Path, help="the checkout from which the program was built")
    parser.add_argument("released", type=Path, nargs="?", help="the list of a release; without it, the list is printed")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        program = Program(given.program, folder)
        current = {*commands(program), *settings(program), *exit_codes(program, given.source)}
    current.update(metrics(given.source), features(given.source))
    current.update(of_openapi(json.loads((given.source / "daemons/gateway/openapi.json").read_text())))
    if not given.released:
        print(*sorted(current), sep="\n")
        return 0
    released = given.released.read_text().splitlines()
    lost = broken(released, current)
    for promise in lost:
        print(f"broken: {promise}")
    print(f"{given.released}: {len(lost)} of {len(released)} promises are broken")
    return 1 if lost or not released else 0


if __name__ == "__main__":
    sys.exit(main())
