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
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from importlib.metadata import version
from pathlib import Path
from statistics import median

QUORATE, FORMER = os.environ["QUORATE"], os.environ.get("FORMER")
CLIENTS, REPLICAS = 8, 4
PATIENCE_SECONDS = 900
CONFIG = 'durability = "disk"\nfunctions.default.sets_max = 1\n'
SOURCES = Path(__file__).absolute().with_name("src")
REQUESTS_AFTER_WAKE = 100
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

    def family(self) -> list[list[str]]:
        """The figures that Linux has about the server and its descendants."""
        stats = {}
        for path in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):
                stats[int(path.parent.name)] = path.read_text().rpartition(")")[2].split()
        family = [self.pid]
        for parent in family:
            family += [pid for pid, fields in stats.items() if int(fields[1]) == parent]
        return [stats[pid] for pid in family]

    def cpu_seconds(self) -> float:
        return sum(int(ticks) for fields in self.family() for ticks in fields[11:15]) / os.sysconf("SC_CLK_TCK")

    def compile(self, request: Request) -> None:
        end = time.monotonic() + PATIENCE_SECONDS
        while self.log.read_text().count(COMPILED) < REPLICAS:
            assert time.monotonic() < end, "the replicas have not compiled the module"
            self.latencies(request, 1)

    def seconds_of(self, request: Request, count: int) -> float:
        start = time.perf_counter()
        with self.connect() as connection:
            for _ in range(count):
                send(connection, request)
        return time.perf_counter() - start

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


@contextmanager
def deployed(program: str, name: str, *, sleeps: bool = False) -> Iterator[Server]:
    """A platform with the application, which is built with the SDK of that program."""
    project, config = Path(name, "shop"), Path(f"{name}.toml")
    project.parent.mkdir()
    subprocess.run([program, "new", project, "-l", "python", "-t", "http"], check=True, stdout=sys.stderr)
    shutil.copytree(SOURCES, project / "src", dirs_exist_ok=True)
    # Only a function with state sleeps.
    if sleeps:
        (project / "src/stateful.py").write_text("import quorate.state\n")
    config.write_text(CONFIG + ('functions.default.keep_alive = "5s"\n' if sleeps else ""))
    up = "up", "--listen=127.0.0.1:0", f"--data={name}/data", f"--config={config}", "--log=warn,quorate_wasm=info"
    with serving(Path(f"{name}.log"), program, *up) as server:
        url = f"--url=http://127.0.0.1:{server.port}"
        subprocess.run(
            [program, "deploy", project, url], check=True, stdout=sys.stderr, env=os.environ | {"QUORATE": program}
        )
        yield server


def compare(options: argparse.Namespace) -> None:
    with ExitStack() as running:
        ours = running.enter_context(deployed(QUORATE, "ours"))
        former = {"former release": running.enter_context(deployed(FORMER, "former"))} if FORMER else {}
        for server in () if options.interpreted else (ours, *former.values()):
            server.compile(next(iter(REQUESTS.values())))
        gunicorn = "-m", "gunicorn", "--bind=127.0.0.1:0", "--workers=2", "--chdir=ours/shop/src", "main:app"
        others = {"gunicorn": running.enter_context(serving(Path("gunicorn.log"), sys.executable, *gunicorn))} | former
        print(f"Flask {version('flask')}; gunicorn {version('gunicorn')} on CPython {platform.python_version()}\n")
        print(
            "| request | beside | CPU ms, four replicas | the other | ratio | latency ms, four replicas | the other |"
        )
        print("| --- | --- | ---: | ---: | ---: | ---: | ---: |")
        for name, request in REQUESTS.items():
            for other in others.values():
                with ours.connect() as first, other.connect() as second:
                    assert send(first, request) == send(second, request)
                other.turn(request, options.seconds)
            rounds = [
                [it.turn(request, options.seconds) for it in (ours, *others.values())] for _ in range(options.turns)
            ]
            for at, beside in enumerate(others, 1):
                pairs = [(*turns[0], *turns[at]) for turns in rounds]
                rows = [(cpu, their_cpu, cpu / their_cpu, latency, theirs) for cpu, latency, their_cpu, theirs in pairs]
                print(f"| {name} | {beside} |", *medians(rows), flush=True)


def wake(options: argparse.Namespace) -> None:
    request, rows = next(iter(REQUESTS.values())), []
    with deployed(QUORATE, "sleeper", sleeps=True) as server:
        server.compile(request)
        for _ in range(options.turns):
            before, awake = server.seconds_of(request, REQUESTS_AFTER_WAKE), len(server.family())
            end = time.monotonic() + PATIENCE_SECONDS
            # Its replicas and its worker end.
            while len(server.family()) >= awake - REPLICAS:
                assert time.monotonic() < end, "the function does not sleep"
                time.sleep(0.1)
            first, after = server.seconds_of(request, 1), server.seconds_of(request, REQUESTS_AFTER_WAKE)
            rows.append((before, first, after, after / before))
    print(f"| s | {REQUESTS_AFTER_WAKE} requests before | the one that wakes | as many after it | after ÷ before |")
    print("| --- | ---: | ---: | ---: | ---: |")
    print("| Flask with state |", *medians(rows))


def medians(rows: Sequence[tuple[float, ...]]) -> list[str]:
    return [f"{median(column):.2f} |" for column in zip(*rows, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3, help="the rounds whose medians are printed")
    parser.add_argument("--seconds", type=float, default=3, help="the length of each measurement")
    parser.add_argument("--interpreted", action="store_true", help="for a program without the feature `compiler`")
    parser.add_argument("--wake", action="store_true", help="compare the requests before and after a sleep instead")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        (wake if options.wake else compare)(options)


if __name__ == "__main__":
    main()
