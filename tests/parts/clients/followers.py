"""Checks that the common clients of server-sent events miss nothing between two streams: followers.py QUORATE"""

import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import httpx
from httpx_sse import connect_sse

HERE = Path(__file__).resolve().parent
POSTMAN = HERE.parents[2] / "daemons/pods/src/state/tests/postman.wat"
PATIENCE_S = 90


def follow(client: httpx.Client, url: str) -> None:
    """Reconnects as the manual of httpx-sse describes, after a stream without an event of its topic."""
    with connect_sse(client, "GET", f"{url}/events?topic=p") as first:
        bookmark = next(first.iter_sse())
    assert bookmark.event == "quorate cursor", bookmark
    client.post(f"{url}.emit?wait=60", content="pwhile away").raise_for_status()
    with connect_sse(client, "GET", f"{url}/events?topic=p", headers={"Last-Event-ID": bookmark.id}) as second:
        event = next(second.iter_sse())
    assert (event.event, event.data) == ("p", "while away"), event


def main(quorate: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        data = ["--data", f"{folder}/data"]
        command = [quorate, "up", "--listen", "127.0.0.1:0", *data]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=folder) as platform:
            try:
                assert platform.stdout is not None
                url = f"{platform.stdout.readline().strip()}/v1/functions/shop"
                subprocess.run(["wat2wasm", POSTMAN, "-o", f"{folder}/shop.wasm"], check=True)
                subprocess.run([quorate, "deploy", "shop.wasm", *data], check=True, cwd=folder)
                with httpx.Client(timeout=PATIENCE_S, trust_env=False) as client:
                    follow(client, url)
                subprocess.run(["node", HERE / "follower.cjs", url], check=True, timeout=PATIENCE_S)
            finally:
                platform.send_signal(signal.SIGTERM)


main(*sys.argv[1:])
