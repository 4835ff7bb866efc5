"""Imports the application in the engine, and then writes its memory into a module or runs the tests on it."""

import io
import os
import shutil
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

import blocks
import glue
import host_tests
import requirements
from cpython import Engine
from installer import BuildError, cached, digest
from instance import Instance
from project import PACKAGE, Project
from standin import Call, Failed, World
from tree import Tree, index, read_folder

MODULE_BYTES_MAX = 48 << 20
NO_TESTS = 5  # the status of unittest then
LIBRARIES = ("/python/", "/packages/")
PREPARE = """
import marshal, sys, zlib
files = sys.modules["quorate._runtime.files"] = type(sys)("quorate._runtime.files")
exec(marshal.loads(zlib.decompress({!r})), vars(files))
files.install()
files.mount()
from quorate._runtime import snapshot
snapshot.prepare({!r}, {!r}, {!r})
"""
STEP = "from quorate._runtime.rehearsal import {0}; {0}()"
# In CPython 3.14 with 32 bits, an object with this number of references is immortal (PEP 683).
IMMORTAL = 5 << 28
# The first word of free memory is zero or an address, and all of those are above this number.
REFERENCES_MAX = 1 << 16
TEST = """
from quorate._runtime import files
files.mount()
from quorate._runtime import runner
runner.run({!r}, {!r})
"""


class Files:
    """Answers `_runtime/files.py`."""

    def __init__(self, project: Project, tree: Tree) -> None:
        self.project, self.tree = project, tree

    def listing(self) -> object:
        # The runtime imports from the standard library, so the project's files can't take the place of its modules.
        path = ["/python", *(f"/{folder.name}" for folder in self.project.sources), "/packages"]
        return self.tree.folders(), int(time.time()), path

    def read(self, path: str) -> bytes | None:
        return self.tree.contents.get(path)


class Snapshot(Files):
    """The engine's memory after it has imported the application."""

    def __init__(self) -> None:
        project, self.engine = Project(), Engine()
        self.sources, self.own = read_sources(project, self.engine.library), read_folder(PACKAGE, "/packages/quorate")
        version, packages = requirements.packages(self.engine, project)
        self.version = digest(version, self.sources, self.own, project.declared, project.undoes_errors)
        super().__init__(project, self.engine.library | packages)

    def take(self) -> None:
        self.tree |= self.engine.compile({path: text for path, text in self.own.items() if "/tools/" not in path})
        self.tree |= self.engine.compile(self.sources, are_authors=True)
        code = [path for path in self.sources if path.endswith(".py")]
        files = self.read("/packages/quorate/_runtime/files.pyc")
        script = PREPARE.format(files, code, self.project.declared, self.project.undoes_errors)
        self.warnings: list[str] = []
        with Instance(self.engine.compiler, self.engine.module, self) as instance:
            try:
                instance.execute(script)
            except Failed as failure:
                raise BuildError(f"can't import src/main.py: {failure}") from None
            self.image = instance.image()

    def after(self, step: str) -> bytes | None:
        """Returns the image after a step of `_runtime/rehearsal.py`, unless that fails or leaves a trace."""
        call = Call(World(), log=(log := io.BytesIO()))
        with Instance(self.engine.compiler, self.engine.module, self, call) as instance:
            instance.load(self.image)
            try:
                instance.execute(STEP.format(step))
            except Failed:
                return None
            return None if call.has_read_clock or call.has_drawn_random or log.getvalue() else instance.image()

    def rehearse(self) -> None:
        if self.after("try_flask"):
            self.image = self.after("rehearse_flask") or self.image
        self.after("find_lasting")

    def immortalise(self, objects: list[tuple[int, int]]) -> None:
        """Counting a reference would change a page, which has to be reset after each call."""
        words = memoryview(bytearray(self.image)).cast("I")
        for address, kind in objects:
            # The search has run in a copy, and may have found objects that only the copy has.
            if (at := address // 4) + 1 < len(words) and 0 < words[at] < REFERENCES_MAX and words[at + 1] == kind:
                words[at] = IMMORTAL
        self.image = words.tobytes()

    def warn(self, text: str) -> None:
        if (line := f"warning: {text}\n") not in self.warnings:
            self.warnings.append(line)

    def describe(self, exports: list[glue.Signature], stateful: list[str]) -> None:
        self.exports, self.stateful = exports, stateful
        names = {name for name, _, _ in exports}
        if not names:
            raise BuildError("src/main.py has no function with @export, and no WSGI application named `app`")
        if "quorate.alarm" in stateful and "_alarm" not in names:
            raise BuildError('the project imports quorate.alarm, so it needs a function with @export("_alarm")')
        if "_start" in names and len(names) > 1 and not stateful:
            others = ", ".join(sorted(names - {"_start"}))
            raise BuildError(f"only a program that imports quorate.state can have further exports, such as {others}")

    def pack(self, loaded: list[str | None]) -> tuple[int, dict[str, str]]:
        """Calls need neither the bytecode of loaded modules nor the sources of libraries."""
        spare = {f"{path}c" for path in loaded}
        spare |= {path[:-1] for path in self.tree.contents if path.startswith(LIBRARIES) and path.endswith(".pyc")}
        self.sealed = [path for path in self.tree.contents if path not in spare]
        self.blocks, places = blocks.pack({path: self.tree.contents[path] for path in self.sealed})
        return len(self.blocks), index(places)

    def block(self, number: int) -> bytes:
        return self.blocks[number]


class Tests(Files):
    """Answers `testing.py`."""

    def __init__(self, snapshot: Snapshot, files: dict[str, bytes]) -> None:
        snapshot.take()
        tests = snapshot.engine.compile(files, are_authors=True)
        if not tests.sizes:
            raise BuildError("the folder tests is empty")
        super().__init__(snapshot.project, snapshot.tree | tests)
        self.snapshot, self.world, self.status = snapshot, World(), 1
        self.save, self.restore = self.world.save, self.world.restore
        self.reset()

    def instance(self, call: Call) -> Instance:
        instance = Instance(self.snapshot.engine.compiler, self.snapshot.engine.module, self, call)
        instance.load(self.snapshot.image)
        return instance

    def reset(self) -> None:
        self.restore(World().save())
        self.last, self.log = Call(self.world), io.BytesIO()

    def call(self, index: int, fields: dict[str, Any]) -> tuple[bytes, int, str | None]:
        before, self.log = self.save(), io.BytesIO()
        self.last = Call(self.world, self.snapshot.exports[index][0], self.last.number + 1, log=self.log, **fields)
        with self.instance(self.last) as instance:
            try:
                number = instance.run(index, self.last.operands)
            except Failed as failure:
                self.restore(before)
                return b"", 0, str(failure)
        return bytes(self.last.output), number, None

    def last_call(self) -> object:
        return self.log.getvalue().decode(errors="replace"), self.last.has_read_clock, self.last.has_drawn_random

    def take_alarm(self, until_ms: int) -> bytes | None:
        due = [(at_ms, name) for name, at_ms in self.world.alarms.items() if at_ms <= until_ms]
        if not due:
            return None
        _, name = min(due)
        self.set_time(max(self.world.time_ms, self.world.alarms.pop(name)))
        return name

    def set_time(self, time_ms: int) -> None:
        self.world.time_ms = time_ms

    def set_caller(self, name: str) -> None:
        self.world.caller = name

    def sent(self) -> object:
        return [(*message, message[0] in self.world.cancelled) for message in self.world.sent]

    def events(self) -> object:
        return self.world.events

    def on_server_error(self) -> None:
        if self.project.undoes_5xx:
            self.last.undo()

    def finish(self, status: int) -> None:
        self.status = status


def read_sources(project: Project, library: Tree) -> dict[str, bytes]:
    sources = {
        path: text for folder in project.sources for path, text in read_folder(folder, f"/{folder.name}").items()
    }
    for path in sources:
        if requirements.NATIVE.search(path):
            raise BuildError(f"{path[1:]} is a native extension, but a function can only run pure Python")
        name = path.split("/", 2)[2].removesuffix("/__init__.py").removesuffix(".py")
        if path.endswith(".py") and {f"/python/{name}.py", f"/python/{name}/__init__.py"} & library.sizes.keys():
            raise BuildError(f"{path[1:]} has the name of a module of the standard library; rename it")
    return sources


def write_module(snapshot: Snapshot, folder: Path) -> None:
    snapshot.take()
    snapshot.rehearse()
    module = glue.link(snapshot.engine.component, glue.text(snapshot.stateful, snapshot.exports), snapshot.image)
    if len(module) > MODULE_BYTES_MAX:
        sizes = Counter[str]()
        for path in snapshot.sealed:
            if not path.startswith(("/python/", "/usr/", "/packages/quorate/")):
                sizes["/".join(path.removeprefix("/packages").split("/")[1:3])] += len(snapshot.tree.contents[path])
        largest = ", ".join(f"{name} ({size / 2**20:.1f} MiB)" for name, size in sizes.most_common(3))
        raise BuildError(
            f"the module has {len(module) / 2**20:.1f} MiB, and may have {MODULE_BYTES_MAX >> 20}. Import less at the "
            f"top level, or leave out files of packages with `exclude` in pyproject.toml. The largest are {largest}"
        )
    (folder / "module.wasm").write_bytes(module)
    (folder / "warnings").write_text("".join(snapshot.warnings), "utf-8")


def build() -> int:
    snapshot = Snapshot()
    # No two snapshots are equal, so another one of the same sources would be deployed as a new version.
    folder = cached(Path("build/snapshot"), snapshot.version, lambda folder: write_module(snapshot, folder))
    sys.stderr.write((folder / "warnings").read_text("utf-8"))
    snapshot.project.module.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(folder / "module.wasm", snapshot.project.module)
    return 0


def test(arguments: list[str]) -> int:
    if arguments and not arguments[0].startswith("-"):
        arguments = ["-k", *arguments]
    of_host, files = host_tests.find(), read_folder(Path("tests"), "/tests")
    others = {path: text for path, text in files.items() if Path(path[1:]) not in of_host}
    statuses = {host_tests.run(of_host, arguments)} if of_host else set()
    if not of_host or any(Path(path).match("test*.py") for path in others):
        statuses.add(test_in_engine(others, arguments))
    return max(statuses - {NO_TESTS}, default=NO_TESTS)


def test_in_engine(files: dict[str, bytes], arguments: list[str]) -> int:
    names = os.environ.get("QUORATE_VARIABLES", "").split(",")
    tests = Tests(Snapshot(), files)
    with tests.instance(Call(tests.world)) as instance:
        try:
            instance.execute(TEST.format({name: os.environ[name] for name in names if name in os.environ}, arguments))
        except Failed as failure:
            raise BuildError(f"the tests have ended early: {failure}") from None
    return tests.status
