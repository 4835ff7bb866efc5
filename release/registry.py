"""Uploads crates to a registry with a sparse index (The Cargo Book, "Registry Index")."""

import io
import json
import os
import re
import subprocess
import tarfile
import time
from email.utils import parsedate_to_datetime
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

from sources import ReleaseError, Sources

CRATES_IO = "crates-io"
# crates.io takes five new crates, and then one in this time.
PAUSE_SECONDS = 600
# These depend on the commit and on the other crates, so they may differ when a release continues after a correction.
INCIDENTAL = {".cargo_vcs_info.json", "Cargo.lock"}


def fetch(url: str) -> bytes:
    """The body at a URL, which is empty if there is none."""
    try:
        with urlopen(Request(url, headers={"User-Agent": "quorate-release"}), timeout=60) as response:
            return bytes(response.read())
    except URLError as error:
        if isinstance(error, HTTPError) and error.code in (404, 410, 451):
            return b""
        raise ReleaseError(f"can't read {url}: {error.reason}") from None


def contents(crate: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(crate)) as tar:
        files = {member.name.partition("/")[2]: tar.extractfile(member) for member in tar}
        return {name: file.read() for name, file in files.items() if file and name not in INCIDENTAL}


def pause_after(errors: str, now: float) -> float | None:
    """How many seconds to wait if cargo reports a rate limit. It shows the registry's text, but not its headers."""
    if not re.search(r"\b(status|got) 429\b", errors):
        return None
    date = re.search(r"try again after (\w+, [\w :]+ GMT)", errors)
    # The date has no fraction of a second, and this machine's clock may be ahead.
    return max(parsedate_to_datetime(date[1]).timestamp() - now, 0) + 2 if date else PAUSE_SECONDS


class Registry:
    def __init__(self, name: str) -> None:
        variable = f"CARGO_REGISTRIES_{name.upper().replace('-', '_')}_INDEX"
        index = "sparse+https://index.crates.io/" if name == CRATES_IO else os.environ.get(variable, "")
        if not index.startswith("sparse+"):
            raise ReleaseError(f"`{name}` is not {CRATES_IO}, and {variable} does not name a sparse index")
        self.name, self.index = name, index.removeprefix("sparse+").rstrip("/")
        if not (config := fetch(f"{self.index}/config.json")):
            raise ReleaseError(f"{self.index} is not the index of a registry")
        address: str = json.loads(config)["dl"]
        self.downloads = address if "{" in address else address + "/{crate}/{version}/download"

    def publish(self, sources: Sources) -> None:
        crates = sources.crates()
        missing = [name for name in crates if not self._has(name, sources)]
        for name in missing:
            print(f"publishing {name} ({crates.index(name) + 1} of {len(crates)})", flush=True)
            self._upload(name, sources)
        print(f"{self.name} has all {len(crates)} crates of {sources.version}; {len(missing)} are new")

    def _has(self, name: str, sources: Sources) -> bool:
        prefix, version = f"{name[:2]}/{name[2:4]}", sources.version
        for entry in map(json.loads, fetch(f"{self.index}/{prefix}/{name}").splitlines()):
            if entry["vers"] != version:
                continue
            markers = {"crate": name, "version": version, "sha256-checksum": entry["cksum"]}
            crate = fetch(self.downloads.format(prefix=prefix, lowerprefix=prefix, **markers))
            if entry["yanked"] or not crate or contents(crate) != contents(sources.packaged(name)):
                raise ReleaseError(f"{name} {version} on {self.name} is yanked or has other files; raise the version")
            return True
        return False

    def _upload(self, name: str, sources: Sources) -> None:
        """Cargo waits for up to a minute until the index lists the crate, which the next one needs."""
        command = ["cargo", "publish", "--locked", "--allow-dirty", "--no-verify", "--registry", self.name, "-p", name]
        while True:
            done = subprocess.run(command, cwd=sources.folder, env=sources.environment, capture_output=True, text=True)
            if done.returncode == 0:
                return
            pause = pause_after(done.stderr, time.time())
            if pause is None:
                raise ReleaseError(f"cargo could not publish {name}:\n{done.stderr}")
            until = time.strftime("%H:%M:%S", time.localtime(time.time() + pause))
            print(f"waiting until {until} for the registry's rate limit", flush=True)
            time.sleep(pause)
