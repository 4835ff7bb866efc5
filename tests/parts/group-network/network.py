#!/usr/bin/env python3
"""Four members of a group and a user, each in a network namespace of its own and 50 ms from the others, with partitions and kills.
Each link carries 20 Mbit/s.

usage: tests/parts/group-network/network.py PROGRAM

It needs root, iproute2 and Node. This script carries all packets between the namespaces, so the kernel needs no netem. It checks
that every call is answered and counts once, and that no primary is deposed while nothing fails. It prints how many round trips
a call takes, and asserts nothing about times.
"""

import fcntl
import heapq
import json
import os
import select
import shutil
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
MEMBERS = ["acme", "bolt", "cora", "dyn"]
HOSTS = [*MEMBERS, "user"]
DELAY_S = 0.05
# A link drops the packets that would wait longer for it.
BITS_PER_S, QUEUE_S = 20e6, 0.2
PATIENCE_S = 90
GROUP = "test.group"
# From linux/if_tun.h: a device for IP packets without a header of its own.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000

# `times` calls each member in turn over connections that stay open. `load` deposits in eight loops until its input ends, and
# prints a line for each answer.
USER = """
const [client, task] = process.argv.slice(1);
const { Group, generateKey } = await import(client);
const group = await Group.open((await import("node:fs")).readFileSync("test.group", "utf8"));
const key = await generateKey();
if (task === "times") {
  for (const { name, url } of group.members) {
    for (let turn = 0; turn < 10; turn++) {
      const [body, began] = [await group.sign(key, "deposit", "bob 1"), performance.now()];
      const { proof } = await (await fetch(`${url}/v1/calls`, { method: "POST", body })).json();
      if (!proof) throw new Error(`${name} has not answered`);
      if (turn > 1) console.log(name, (performance.now() - began) / 1000);
    }
  }
} else {
  let isOver = false;
  process.stdin.on("end", () => (isOver = true)).resume();
  await Promise.all(Array.from({ length: 8 }, async () => {
    while (!isOver) console.log((await group.call(key, "deposit", "ada 1")).failure?.kind ?? "ok");
  }));
}
"""


def address(host: str) -> str:
    return f"10.99.0.{HOSTS.index(host) + 1}"


def namespace(host: str) -> str:
    return f"quorate-{os.getpid()}-{host}"


def ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)


class Network:
    """Delays each packet, and drops those between the hosts in `apart` and the other members."""

    def __init__(self, cleanup: ExitStack) -> None:
        self.apart: set[str] = set()
        self.devices: dict[int, str] = {}
        for number, host in enumerate(HOSTS):
            ip("netns", "add", namespace(host))
            cleanup.callback(ip, "netns", "delete", namespace(host))
            device, name = os.open("/dev/net/tun", os.O_RDWR), f"q{os.getpid()}-{number}"
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
            ip("link", "set", name, "netns", namespace(host))
            ip("-n", namespace(host), "address", "add", f"{address(host)}/24", "dev", name)
            # The default queue of 500 packets would drop much of a large vote before this script has read it.
            ip("-n", namespace(host), "link", "set", name, "txqueuelen", "30000", "up")
            ip("-n", namespace(host), "link", "set", "lo", "up")
            self.devices[device] = host
        threading.Thread(target=self.carry, daemon=True).start()

    def carry(self) -> None:
        by_address = {bytes(map(int, address(host).split("."))): device for device, host in self.devices.items()}
        underway: list[tuple[float, int, bytes]] = []
        busy_until: dict[tuple[int, int], float] = {}
        try:
            while True:
                wait = max(0.0, underway[0][0] - time.monotonic()) if underway else None
                for device in select.select(list(self.devices), [], [], wait)[0]:
                    packet = os.read(device, 1 << 16)
                    receiver = by_address.get(packet[16:20]) if packet[0] >> 4 == 4 else None
                    if receiver is not None and self.connects({self.devices[device], self.devices[receiver]}):
                        now = time.monotonic()
                        sent = max(now, busy_until.get((device, receiver), now)) + 8 * len(packet) / BITS_PER_S
                        if sent < now + QUEUE_S:
                            busy_until[device, receiver] = sent
                            heapq.heappush(underway, (sent + DELAY_S, receiver, packet))
                while underway and underway[0][0] <= time.monotonic():
                    os.write(*heapq.heappop(underway)[1:])
        except OSError:
            return  # the namespaces are gone

    def connects(self, hosts: set[str]) -> bool:
        return "user" in hosts or len(hosts & self.apart) != 1


class Parties:
    """The processes, which all run in one folder."""

    def __init__(self, program: str, cleanup: ExitStack) -> None:
        self.program, self.cleanup = program, cleanup
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.members: dict[str, subprocess.Popen[str]] = {}

    def spawn(self, host: str, *command: str, **pipes: Any) -> subprocess.Popen[str]:
        process = subprocess.Popen(["ip", "netns", "exec", namespace(host), *command], cwd=self.folder, text=True, **pipes)
        self.cleanup.callback(lambda: (process.kill(), process.wait()))
        return process

    def run(self, *arguments: str, must_succeed: bool = True) -> str:
        process = self.spawn("user", self.program, *arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output, errors = process.communicate(timeout=PATIENCE_S)
        assert process.returncode == 0 or not must_succeed, (arguments, errors)
        return output

    def user(self, task: str) -> subprocess.Popen[str]:
        client = str(ROOT / "daemons/group/js/quorate-group.js")
        command = ["node", "--input-type=module", "--eval", USER, client, task]
        return self.spawn("user", *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def found(self) -> None:
        shutil.copy(ROOT / "examples/functions/c/account.wasm", self.folder)
        for name in MEMBERS:
            self.run("group", "key", name)
            card = self.run("member", "init", name, "--address", f"{address(name)}:7500", "--voter", f"{name}.pub", "--data", name)
            (self.folder / f"{name}.card").write_text(card)
        cards = [f"{name}.card" for name in MEMBERS]
        (self.folder / GROUP).write_text(self.run("group", "create", "account.wasm", *cards))

    def start(self, name: str) -> None:
        self.members[name] = self.spawn(name, self.program, "member", "run", GROUP, "--data", name, stdout=subprocess.DEVNULL)

    def kill(self, name: str) -> None:
        self.members[name].kill()
        self.members[name].wait()

    def call(self, function: str, text: str) -> str:
        return self.run("group", "call", GROUP, function, text, "--key", "acme.key")

    def call_with_large_input(self) -> None:
        command = ["group", "call", GROUP, "nothing", "--key", "acme.key"]
        process = self.spawn("user", self.program, *command, stdin=subprocess.PIPE, stderr=subprocess.PIPE)
        _, errors = process.communicate("x" * (256 << 10), timeout=PATIENCE_S)
        assert "unknown-function" in errors, errors

    def ready(self) -> dict[str, dict[str, Any]]:
        """Waits until all members are ready, and returns their reports."""
        reports: dict[str, dict[str, Any]] = {}

        def are_ready() -> bool:
            members = json.loads(self.run("group", "status", GROUP, "--json", must_succeed=False))["members"]
            reports.update({member["name"]: member["report"] or {} for member in members})
            return all(report.get("condition") == "ready" for report in reports.values())

        eventually("all members are ready", are_ready)
        return reports

    def primary(self) -> str:
        return next(name for name, report in self.ready().items() if report["is_primary"])


def eventually(what: str, is_so: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not is_so():
        assert time.monotonic() < deadline, f"waited in vain: {what}"
        time.sleep(0.05)


def measure(parties: Parties) -> None:
    def round_trips(times: list[float]) -> str:
        return f"{statistics.median(times) / (2 * DELAY_S):.1f} round trips"

    primary, user = parties.primary(), parties.user("times")
    lines = [line.split() for line in user.communicate(timeout=PATIENCE_S)[0].splitlines()]
    assert user.returncode == 0
    for name in MEMBERS:
        times = [float(seconds) for member, seconds in lines if member == name]
        print(f"a call through {name}{' (primary)' * (name == primary)}, on an open connection: {round_trips(times)}")
    times = []
    for _ in range(9):
        began = time.monotonic()
        parties.call("deposit", "bob 1")
        times.append(time.monotonic() - began)
    print(f"`quorate group call`, with its start and its handshakes: {round_trips(times)}")


def main(program: str, cleanup: ExitStack) -> None:
    network, parties = Network(cleanup), Parties(program, cleanup)
    parties.found()
    for name in MEMBERS:
        parties.start(name)
    views = {name: report["view"] for name, report in parties.ready().items()}
    for account in ["ada", "bob"]:
        parties.call("open", f"{account} 0")
    measure(parties)

    load, answers = parties.user("load"), list[str]()
    listening = threading.Thread(target=lambda: [answers.append(line) for line in load.stdout or []])
    listening.start()

    def serves(what: str, calls: int = 40) -> None:
        began, before = time.monotonic(), len(answers)
        eventually(what, lambda: len(answers) >= before + calls or load.poll() is not None)
        assert load.poll() is None, f"a call has failed: {what}"
        print(f"{what}: {calls} answers in {time.monotonic() - began:.1f} s")

    serves("nothing fails", 400)
    # Each vote with this module of 7.5 MiB takes over four seconds on each link.
    with open(parties.folder / "large.wasm", "wb") as large:
        large.write((parties.folder / "account.wasm").read_bytes() + b"\0\x80\x80\xe0\x03\0" + bytes((15 << 19) - 1))
    for name in MEMBERS[:3]:
        began = time.monotonic()
        parties.run("group", "approve", GROUP, "--module", "large.wasm", "--key", f"{name}.key")
        serves(f"a large vote has taken {time.monotonic() - began:.0f} s")
    with ThreadPoolExecutor(8) as users:
        list(users.map(lambda _: parties.call_with_large_input(), range(24)))
    serves("large calls were answered")
    assert {name: report["view"] for name, report in parties.ready().items()} == views, "a correct primary was deposed"

    network.apart = {parties.primary()}
    serves("the primary is cut off")
    network.apart = set(MEMBERS[:2])
    assert not json.loads(parties.run("group", "status", GROUP, "--json", "--timeout", "4s", must_succeed=False)).get("module")
    network.apart = set()
    serves("two halves are joined again")
    primary = parties.primary()
    parties.kill(primary)
    serves("the primary is killed")
    for name in MEMBERS:
        parties.kill(name)
        parties.start(name)
    serves("all are killed and started again")

    assert load.stdin
    load.stdin.close()
    listening.join(PATIENCE_S)
    assert load.wait(PATIENCE_S) == 0 and set(answers) == {"ok\n"}
    assert parties.call("balance", "ada") == str(len(answers)), "each call counts once"
    print(parties.run("group", "audit", GROUP, "--key", "acme.key"), end="")


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    with ExitStack() as stack:
        main(os.path.abspath(sys.argv[1]), stack)
