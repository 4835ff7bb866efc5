"""Chooses and runs parts of `tests/all`, by the table in CONTRIBUTING.md and the records of earlier runs."""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from fnmatch import fnmatch
from pathlib import Path

# A part that takes turns begins only if it is expected to end within this time.
BUDGET_MINUTES = 70
# After so many deferrals in a row, a part counts as concerned by the change.
DEFERRALS_MAX = 3


@dataclass(frozen=True)
class Part:
    name: str
    when: str
    # Its duration with an empty cache.
    minutes: int
    # Files, folders and patterns whose changes concern it.
    paths: list[str]

    def is_concerned(self, files: list[str]) -> bool:
        return any(fnmatch(file, f"{path}*") for path in self.paths for file in files)


@dataclass
class Record:
    """The last pass of a part, and what has happened since."""

    commit: str = ""
    at: float = 0
    minutes: float = 0
    deferrals: int = 0
    has_failed: bool = False


def read_parts(guide: str) -> list[Part]:
    rows = re.findall(r"^\| `([\w-]+)` \| (always|next|in turns|by hand) \| (\d+) \|(.*)\|$", guide, re.MULTILINE)
    return [Part(name, when, int(minutes), re.findall("`([^`]+)`", paths)) for name, when, minutes, paths in rows]


class Checkout:
    def __init__(self, root: Path, release: str) -> None:
        self.root, self.release = root, release

    def git(self, *arguments: str) -> list[str]:
        done = subprocess.run(["git", *arguments], cwd=self.root, capture_output=True, text=True, check=True)
        return done.stdout.splitlines()

    def changed_since(self, commit: str) -> list[str]:
        changed = self.git("diff", "--name-only", "--no-renames", commit, "--")
        return changed + self.git("ls-files", "--others", "--exclude-standard")

    def base(self, last_pass: str) -> str:
        """Where the change begins. In a fresh clone, the branch has no commits of its own."""
        with suppress(subprocess.CalledProcessError):
            (fork,) = self.git("merge-base", "HEAD", "origin/main")
            if self.changed_since(fork):
                return fork
        with suppress(subprocess.CalledProcessError):
            return self.git("rev-parse", "--verify", f"{last_pass}^{{commit}}")[0]
        return self.release


@dataclass
class Turns:
    """One run of CI. The clock and the way to run a part come from outside."""

    records: dict[str, Record]
    commit: str
    deadline: float
    now: Callable[[], float]
    run: Callable[[Part], bool]
    outcomes: list[tuple[str, str]] = field(default_factory=list)

    def record(self, part: Part) -> Record:
        return self.records.setdefault(part.name, Record())

    def take(self, part: Part) -> None:
        began = self.now()
        has_passed = self.run(part)
        minutes = (self.now() - began) / 60
        if has_passed:
            self.records[part.name] = Record(self.commit, self.now(), minutes)
        else:
            self.record(part).has_failed = True
        self.outcomes.append(("passed" if has_passed else "failed", f"{part.name} in {minutes:.1f} min"))

    def defer(self, part: Part, why: str) -> None:
        record = self.record(part)
        record.deferrals += 1
        day = time.strftime("%Y-%m-%d", time.gmtime(record.at))
        last = f"it last passed on {day} with {record.commit:.12}" if record.commit else "no pass is on record"
        self.outcomes.append(("deferred", f"{part.name}, which {why}; {last}"))

    def take_all(self, parts: list[Part], concerned: list[Part], offset: int) -> None:
        """`offset` rotates the parts that have no records, so that runs without a cache take turns, too."""

        def urgency(part: Part) -> tuple[bool, bool, float, int]:
            is_due = part in concerned or self.record(part).deferrals >= DEFERRALS_MAX
            turn = (waiting.index(part) - offset) % len(waiting)
            return part.when != "next", not is_due, self.record(part).at, turn

        waiting: list[Part] = []
        for part in parts:
            if part.when == "by hand":
                self.defer(part, "only runs by hand")
            # A second attempt must not pass by deferring what has failed in the first one.
            elif part.when == "always" or self.record(part).has_failed:
                self.take(part)
            else:
                waiting.append(part)
        for part in sorted(waiting, key=urgency):
            # The last pass may have had nothing to compile.
            minutes = max(self.record(part).minutes, part.minutes / 2) if self.record(part).commit else part.minutes
            if self.now() + 60 * minutes <= self.deadline:
                self.take(part)
            else:
                self.defer(part, f"needs about {minutes:.0f} min")


def succeeds(command: list[str], seconds_max: float) -> bool:
    """Runs a command, and ends its processes if it hangs or the user interrupts it."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True) as child:
        try:
            return child.wait(seconds_max) == 0
        except subprocess.TimeoutExpired:
            print(f"`{' '.join(command)}` has not ended within {seconds_max / 60:.0f} min", flush=True)
            return False
        finally:
            for ending in [signal.SIGTERM, signal.SIGKILL]:
                with suppress(ProcessLookupError, subprocess.TimeoutExpired):
                    os.killpg(child.pid, ending)
                    child.wait(10)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mode", choices=["ci", "changed"], help="run the parts of CI, or list the concerned ones")
    parser.add_argument("release", help="the newest release")
    parser.add_argument("records", type=Path)
    given = parser.parse_args()
    checkout, parts = Checkout(Path.cwd(), given.release), read_parts(Path("CONTRIBUTING.md").read_text())
    records: dict[str, Record] = {}
    with suppress(FileNotFoundError, json.JSONDecodeError):
        records = {name: Record(**fields) for name, fields in json.loads(given.records.read_text()).items()}

    concerned = []
    for part in parts:
        base = os.environ.get("SINCE") or checkout.base(records.get(part.name, Record()).commit)
        if part.is_concerned(checkout.changed_since(base)):
            print(f"the changes since {base:.12} concern {part.name}", file=sys.stderr)
            concerned.append(part)
    if given.mode == "changed":
        print(*(part.name for part in concerned))
        return 0

    started = float(os.environ.get("CI_STARTED", time.time()))
    turns = Turns(
        records,
        commit=checkout.git("rev-parse", "HEAD")[0],
        deadline=started + 60 * BUDGET_MINUTES,
        now=time.time,
        run=lambda part: succeeds(["tests/all", part.name], 60 * (2 * part.minutes + 15)),
    )
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        turns.take_all(parts, concerned, int(checkout.git("rev-list", "--count", "HEAD")[0]))
    finally:
        given.records.write_text(json.dumps({name: asdict(record) for name, record in records.items()}, indent=2))
    print(f"\n== the parts, after {(time.time() - started) / 60:.0f} min")
    print(*(f"{outcome}: {what}" for outcome, what in sorted(turns.outcomes, reverse=True)), sep="\n")
    outcomes = [outcome for outcome, _ in turns.outcomes]
    print(f"parts: {outcomes.count('passed')} passed, {outcomes.count('failed')} failed")
    return 0 if "passed" in outcomes and "failed" not in outcomes else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.CalledProcessError as error:
        sys.exit(f"`{' '.join(error.cmd)}` has failed: {error.stderr}A shallow clone needs `git fetch --unshallow`.")
    except KeyboardInterrupt:
        sys.exit(130)
