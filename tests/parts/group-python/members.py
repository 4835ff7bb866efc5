"""Real members on loopback, each behind a proxy that can lie."""

import json
import os
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[3]
TIMEOUT_S = 60

Json = dict[str, Any]
Reply = tuple[int, Json | Iterator[bytes]]


def until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        with suppress(OSError, HTTPException):
            if condition():
                return
        time.sleep(0.05)
    raise TimeoutError(f"waited in vain until {what}")


class Proxy(ThreadingHTTPServer):
    def __init__(self, address: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address, self.url = address, f"http://127.0.0.1:{self.server_port}"
        self.reset()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def reset(self) -> None:
        self.calls: list[str] = []
        self.on_call: Callable[[str], Reply] = lambda call: self.forward("/v1/calls", call)
        self.on_directory: Callable[[], Reply] = lambda: self.forward("/v1/group")

    def forward(self, route: str, body: str | None = None) -> tuple[int, Json]:
        with closing(HTTPConnection(self.address, timeout=TIMEOUT_S)) as connection:
            connection.request("GET" if body is None else "POST", route, body)
            response = connection.getresponse()
            data = response.read()
            return response.status, json.loads(data) if data.startswith(b"{") else {}

    def answer(self, call: str) -> Json:
        status, response = self.forward("/v1/calls", call)
        assert status == 200, response
        return response

    def directory(self) -> Json:
        return {"chain": [], "cards": []} | self.forward("/v1/group")[1]

    def is_ready(self) -> bool:
        return self.forward("/readyz")[0] == 200


class Handler(BaseHTTPRequestHandler):
    server: Proxy

    def do_GET(self) -> None:
        self.reply(self.server.on_directory)

    def do_POST(self) -> None:
        call = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.server.calls.append(call)
        self.reply(lambda: self.server.on_call(call))

    def reply(self, make: Callable[[], Reply]) -> None:
        with suppress(OSError, HTTPException):
            status, body = make()
            self.send_response(status)
            self.end_headers()
            for chunk in [json.dumps(body).encode()] if isinstance(body, dict) else body:
                self.wfile.write(chunk)

    def log_message(self, format: str, *args: object) -> None:
        pass


class Members(ExitStack):
    """A group in a temporary folder. Closing it ends all its processes."""

    def __init__(self) -> None:
        super().__init__()
        self.program = Path(os.environ["QUORATE"]).resolve()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.file = self.folder / "registry.group"
        self.proxies: dict[str, Proxy] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.reserved: dict[str, list[socket.socket]] = {}

    def quorate(self, *arguments: str | Path) -> str:
        command = [self.program, *arguments]
        done = subprocess.run(command, cwd=self.folder, input="", capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def found(self, *names: str) -> None:
        shutil.copy(REPOSITORY / "examples/functions/state/registry.wasm", self.folder)
        self.file.write_text(self.quorate("group", "create", "registry.wasm", *map(self.make_card, names)))
        for name in names:
            self.start(name)
        for name in names:
            until(self.proxies[name].is_ready, f"{name} is ready")

    def make_card(self, name: str) -> Path:
        """Gives a new or stopped member new ports and a new proxy."""
        self.reserved[name] = [self.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
        address, peer_address = (f"127.0.0.1:{each.getsockname()[1]}" for each in self.reserved[name])
        proxy = self.proxies[name] = self.enter_context(Proxy(address))
        self.callback(proxy.shutdown)
        self.quorate("group", "key", name)
        places = ["--address", address, "--peer-address", peer_address, "--url", proxy.url]
        card = self.folder / f"{name}.card"
        card.write_text(self.quorate("member", "init", name, "--data", name, "--voter", f"{name}.pub", *places))
        return card

    def start(self, name: str) -> None:
        for each in self.reserved.pop(name):
            each.close()
        command = [str(self.program), "member", "run", str(self.file), "--data", name]
        with (self.folder / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)
        self.callback(self.stop, name)

    def stop(self, name: str) -> None:
        self.processes[name].kill()
        self.processes[name].wait()

    def approve(self, *change: str | Path) -> None:
        for name in list(self.proxies)[:3]:
            self.quorate("group", "approve", self.file, "--key", f"{name}.key", *change)

    def copy_of_file(self) -> Path:
        return Path(shutil.copy(self.file, tempfile.mkdtemp(dir=self.folder)))
