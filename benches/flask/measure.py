"""Compares the same Flask application on a platform with four replicas and under gunicorn with two workers."""

import argparse
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from importlib.metadata import version
from pathlib import Path
from statistics import median

QUORATE = os.environ["QUORATE"]
CLIENTS, REPLICAS = 8, 4
PATIENCE_SECONDS = 900
CONFIG = 'durability = "disk"\nfunctions.default.sets_max = 1\n'
COMPILED = "machine code has taken over from the interpreter"
HEADERS = {"Host": "shop.localhost", "Content-Type": "application/json"}

Request = tuple[str, str, bytes | None]
REQUESTS: dict[str, Request] = {
    "a page from a Jinja template": ("GET", "/hello/Ada", None),
    "JSON with `decimal`": ("POST", "/orders", b'{"pieces":3}'),
}


@dataclass
class Server:
    pid: int
    port: int
    log: Path

    def connect(self) -> closing[HTTPConnection]:
        return closing(HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_SECONDS))

    def cpu_seconds(self) -> float:
        """The processor time of the server and of its descendants."""
        stats = {}
        for path in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):
                stats[int(path.parent.name)] = path.read_text().rpartition(")")[2].split()
        family = [self.pid]
        for parent in family:
            family += [pid for pid, fields in stats.items() if int(fields[1]) == parent]
        return sum(int(ticks) for pid in family for ticks in stats[pid][11:15]) / os.sysconf("SC_CLK_TCK")

    def latencies(self, request: Request, seconds: float) -> list[float]:
        found, end = [], time.perf_counter() + seconds
        with self.connect() as connection:
            while (start := time.perf_counter()) < end:
                send(connection, request)
                found.append(time.perf_counter() - start)
        return found

    def turn(self, request: Request, seconds: float) -> tuple[float, float]:
        """The processor time of a request under load, and the latency of a single client, in milliseconds."""
        before = self.cpu_seconds()
        with ThreadPoolExecutor(CLIENTS) as clients:
            count = sum(clients.map(lambda _: len(self.latencies(request, seconds)), range(CLIENTS)))
        return 1000 * (self.cpu_seconds() - before) / count, 1000 * median(self.latencies(request, seconds))


def send(connection: HTTPConnection, request: Request) -> bytes:
    connection.request(*request, HEADERS)
    response = connection.getresponse()
    body = response.read()
    assert response.status == 200, (response.status, body)
    return body


@contextmanager
def serving(log: Path, *command: str) -> Iterator[Server]:
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            end = time.monotonic() + PATIENCE_SECONDS
            while not (address := re.search(r"(?m)(?:^|at: )http://127\.0\.0\.1:(\d+)\s", log.read_text())):
                assert process.poll() is None and time.monotonic() < end, log.read_text()
                time.sleep(0.1)
            yield Server(process.pid, int(address[1]), log)
        finally:
            process.terminate()


def compare(ours: Server, theirs: Server, options: argparse.Namespace) -> None:
    print(f"Flask {version('flask')}; gunicorn {version('gunicorn')} on CPython {platform.python_version()}\n")
    print("| request | CPU ms, four replicas | CPU ms, gunicorn | ratio | latency ms, four replicas | gunicorn |")
    print("| --- | ---: | ---: | ---: | ---: | ---: |")
    for name, request in REQUESTS.items():
        with ours.connect() as first, theirs.connect() as second:
            assert send(first, request) == send(second, request)
        end = time.monotonic() + PATIENCE_SECONDS
        while not options.interpreted and ours.log.read_text().count(COMPILED) < REPLICAS:
            assert time.monotonic() < end, "the replicas have not compiled the module"
            ours.latencies(request, 1)
        theirs.turn(request, options.seconds)
        rows = []
        for _ in range(options.turns):
            (cpu, latency), (their_cpu, their_latency) = (it.turn(request, options.seconds) for it in (ours, theirs))
            rows.append((cpu, their_cpu, cpu / their_cpu, latency, their_latency))
        print(f"| {name} |", *(f"{median(column):.2f} |" for column in zip(*rows, strict=True)), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3, help="the rounds whose medians are printed")
    parser.add_argument("--seconds", type=float, default=3, help="the length of each measurement")
    parser.add_argument("--interpreted", action="store_true", help="for a program without the feature `compiler`")
    options = parser.parse_args()
    sources = Path(__file__).absolute().with_name("src")
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        subprocess.run([QUORATE, "new", "shop", "-l", "python", "-t", "http"], check=True, stdout=sys.stderr)
        shutil.copytree(sources, "shop/src", dirs_exist_ok=True)
        Path("quorate.toml").write_text(CONFIG)
        up = "up", "--listen=127.0.0.1:0", "--data=data", "--config=quorate.toml", "--log=warn,quorate_wasm=info"
        gunicorn = "-m", "gunicorn", "--bind=127.0.0.1:0", "--workers=2", "--chdir=shop/src", "main:app"
        with (
            serving(Path("quorate.log"), QUORATE, *up) as ours,
            serving(Path("gunicorn.log"), sys.executable, *gunicorn) as theirs,
        ):
            url = f"--url=http://127.0.0.1:{ours.port}"
            subprocess.run([QUORATE, "deploy", "shop", url], check=True, stdout=sys.stderr)
            compare(ours, theirs, options)


if __name__ == "__main__":
    main()
