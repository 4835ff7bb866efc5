"""A registry on loopback that stands in for crates.io (The Cargo Book, "Registry Index" and "Registry Web API")."""

import hashlib
import json
import threading
import time
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from registry import fetch

TOKEN = "a-token"
UPSTREAM = "https://index.crates.io"
WAIT_SECONDS = 4


class Registry(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        # The metadata and the archive of each crate, in the order of the uploads.
        self.crates: dict[str, tuple[dict[str, Any], bytes]] = {}
        self.upstream = json.loads(fetch(f"{UPSTREAM}/config.json"))["dl"]
        # After so many crates, the next one has to wait.
        self.limit = 5
        self.opens: dict[int, float] = {}
        self.refusals: list[int] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def entry(self, name: str) -> dict[str, Any]:
        metadata, crate = self.crates[name]
        # Cargo takes this registry for crates.io when it reads, so all dependencies are in the same one.
        needs = [{**used, "req": used["version_req"], "registry": None} for used in metadata["deps"]]
        entry = {key: metadata[key] for key in ["name", "vers", "features"]}
        return {**entry, "deps": needs, "cksum": hashlib.sha256(crate).hexdigest(), "yanked": False}

    def refusal(self, metadata: dict[str, Any]) -> tuple[int, str] | None:
        if metadata["name"] in self.crates:
            return 400, "this version is already uploaded"
        for used in metadata["deps"]:
            if used["name"].startswith("quorate") and used["name"] not in self.crates:
                return 400, f"no known crate named `{used['name']}`"
        place = len(self.crates)
        opens = self.opens.setdefault(place, time.time() + WAIT_SECONDS)
        if place == self.limit and time.time() < opens:
            self.refusals.append(place)
            return 429, f"Too many new crates. Please try again after {formatdate(opens, usegmt=True)} or write to us."
        return None


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Registry

    def respond(self, status: int, content: object = b"", location: str = "") -> None:
        body = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        if location:
            self.send_header("Location", location)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        registry = self.server
        match self.path.split("/")[1:]:
            case ["index", "config.json"]:
                self.respond(200, {"dl": f"{registry.url}/crates", "api": registry.url})
            case ["index", *_, name] if name in registry.crates:
                self.respond(200, registry.entry(name))
            case ["crates", name, _, "download"] if name in registry.crates:
                self.respond(200, registry.crates[name][1])
            case _ if "/quorate" in self.path:
                self.respond(404)
            # Cargo downloads other people's crates from where it always does.
            case ["index", *path]:
                self.respond(302, location=f"{UPSTREAM}/{'/'.join(path)}")
            case _:
                self.respond(302, location=registry.upstream + self.path.removeprefix("/crates"))

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        end = 4 + int.from_bytes(body[:4], "little")
        metadata = json.loads(body[4:end])
        refusal = self.server.refusal(metadata) if self.headers["Authorization"] == TOKEN else (403, "unknown token")
        if refusal:
            return self.respond(refusal[0], {"errors": [{"detail": refusal[1]}]})
        self.server.crates[metadata["name"]] = metadata, body[end + 4 :]
        self.respond(200, {})

    def log_message(self, format: str, *args: object) -> None:
        pass
