"""Chooses and runs parts of `tests/all`, by the files `part.toml` in tests/parts/ and the records of earlier runs."""

import argparse
import json
import os
import signal
import subprocess
import sys
import textwrap
import time
import tomllib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from fnmatch import fnmatch
from pathlib import Path
from typing import Literal

# A part begins only if it is expected to end by this minute of the run.
DEADLINE = 70
# The parts whose last passes are oldest get at least this many minutes first. The oldest of all may end later.
RESERVED_MINUTES = 25
DEADLINE_OF_OLDEST = 75
# What `cargo test` and `tests/check` take without a cache.
QUICK_MINUTES = 24
# What each build of tests/gate/steps then adds, for the first part that needs it.
BUILD_MINUTES = {"default": 0, "full": 11, "engines": 20}


@dataclass(frozen=True)
class Part:
    """Its folder's name, and the keys of its `part.toml`."""

    name: str
    about: str
    in_ci: Literal["always", "next", "in turns", "by hand"]
    build: str
    # Its duration with an empty cache, without that build, on two cores of a Xeon at 2.0 GHz.
    minutes: int
    # Files, folders and patterns whose changes concern it, beside its own folder.
    concerns: list[str]

    def is_concerned(self, files: list[str]) -> bool:
        return any(
            fnmatch(file, f"{path}*") for path in [f"tests/parts/{self.name}/", *self.concerns] for file in files
        )

    @property
    def minutes_with_build(self) -> int:
        return self.minutes + BUILD_MINUTES[self.build]


@dataclass
class Record:
    """The last pass of a part, and what has happened since."""

    commit: str = ""
    at: float = 0
    minutes: float = 0
    has_failed: bool = False


def read_parts(root: Path) -> list[Part]:
    folders = sorted((root / "tests/parts").iterdir())
    return [Part(folder.name, **tomllib.loads((folder / "part.toml").read_text())) for folder in folders]


def read_records(path: Path) -> dict[str, Record]:
    """A cache may be missing, cut off, or from a commit whose records have other fields."""
    known = asdict(Record())
    with suppress(FileNotFoundError, json.JSONDecodeError):
        stored = json.loads(path.read_text())
        return {name: Record(**{key: old[key] for key in known if key in old}) for name, old in stored.items()}
    return {}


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
    started: float
    now: Callable[[], float]
    run: Callable[[Part], bool]
    outcomes: list[tuple[str, str]] = field(default_factory=list)
    builds: set[str] = field(default_factory=set)

    def record(self, part: Part) -> Record:
        return self.records.setdefault(part.name, Record())

    def minute(self) -> float:
        return (self.now() - self.started) / 60

    def expected_minutes(self, part: Part) -> float:
        without_cache = part.minutes if part.build in self.builds else part.minutes_with_build
        record = self.record(part)
        # The last pass may have had nothing to compile.
        return max(record.minutes, without_cache / 2) if record.commit else without_cache

    def take(self, part: Part) -> None:
        began = self.minute()
        has_passed = self.run(part)
        minutes = self.minute() - began
        self.builds.add(part.build)
        if has_passed:
            self.records[part.name] = Record(self.commit, self.now(), minutes)
        else:
            self.record(part).has_failed = True
        self.outcomes.append(("passed" if has_passed else "failed", f"{part.name} in {minutes:.1f} min"))

    def defer(self, part: Part, why: str) -> None:
        record = self.record(part)
        day = time.strftime("%Y-%m-%d", time.gmtime(record.at))
        last = f"it last passed on {day} with {record.commit:.12}" if record.commit else "no pass is on record"
        self.outcomes.append(("deferred", f"{part.name}, which {why}; {last}"))

    def take_all(self, parts: list[Part], concerned: list[Part], offset: int) -> None:
        """`offset` rotates the parts that have no records, so that runs without a cache take turns, too."""
        waiting: list[Part] = []
        for part in parts:
            if part.in_ci == "by hand":
                self.defer(part, "only runs by hand")
            # A second attempt must not pass by deferring what has failed in the first one.
            elif part.in_ci == "always" or self.record(part).has_failed:
                self.take(part)
            else:
                waiting.append(part)
        turns = {part.name: (place - offset) % len(waiting) for place, part in enumerate(waiting)}
        waiting.sort(key=lambda part: (self.record(part).at, turns[part.name]))

        deadline, reserved_until = DEADLINE_OF_OLDEST, self.minute() + RESERVED_MINUTES
        for part in list(waiting):
            if self.minute() < reserved_until and self.minute() + self.expected_minutes(part) <= deadline:
                self.take(part)
                waiting.remove(part)
                deadline = DEADLINE

        for part in sorted(waiting, key=lambda part: (part.in_ci != "next", part not in concerned)):
            minutes = self.expected_minutes(part)
            if self.minute() + minutes <= DEADLINE:
                self.take(part)
            else:
                self.defer(part, f"needs about {minutes:.0f} min")


def listed(parts: list[Part]) -> str:
    """The parts as `tests/all --help` shows them."""
    width = max(len(part.name) for part in parts)
    heads = [f"  {part.name:{width}} {part.minutes_with_build:2}  " for part in parts]
    lines = [
        textwrap.fill(part.about, 120, initial_indent=head, subsequent_indent=" " * len(head))
        for head, part in zip(heads, parts, strict=True)
    ]
    return "\n".join(lines)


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
    parser.add_argument("mode", choices=["ci", "changed", "list"], help="run parts, or list the concerned or all")
    parser.add_argument("release", help="the newest release")
    parser.add_argument("records", type=Path)
    given = parser.parse_args()
    checkout, parts = Checkout(Path.cwd(), given.release), read_parts(Path.cwd())
    if given.mode == "list":
        print(listed(parts))
        return 0

    records = read_records(given.records)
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
        started=started,
        now=time.time,
        run=lambda part: succeeds(["tests/all", part.name], 60 * (2 * part.minutes_with_build + 15)),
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
