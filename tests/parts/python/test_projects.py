"""Builds Python projects as an author would, and runs their modules on the platform's engine with `quorate run`."""

import ast
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import unittest
import zipfile
from pathlib import Path

HERE = Path(__file__).parent
QUORATE = os.environ["QUORATE"]
PATIENCE_SECONDS = 900
BUILDER = "a-variable-of-the-builder"
PLAIN = "from quorate import export\n@export\ndef f(): ...\n"
NATIVE = """
import main, sys
method, path, kind = sys.argv[1:]
response = main.app.test_client().open(path, method=method, content_type=kind, data=sys.stdin.buffer.read())
print((response.status, response.content_type, response.text))
"""


class Project(unittest.TestCase):
    """The tests of a class share a project."""

    folder: Path
    template, overlay = "ledger", ""

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="Zoë's work "))) / "shop"
        cls.folder.mkdir()
        cls.command(QUORATE, "new", ".", "--language", "python", "--template", cls.template)
        if cls.overlay:
            shutil.copytree(HERE / cls.overlay, cls.folder, dirs_exist_ok=True)
            for name in ".env", "src/.env":
                (cls.folder / name).write_text("TOKEN=from-the-dotenv-file\n")
            cls.build()

    @classmethod
    def command(cls, *words: str, input: str | bytes = "", fails: bool = False, **variables: str) -> tuple[str, str]:
        ended = subprocess.run(
            words,
            cwd=cls.folder,
            input=os.fsencode(input),
            env=os.environ | {"BUILDER": BUILDER} | variables,
            capture_output=True,
            timeout=PATIENCE_SECONDS,
        )
        assert bool(ended.returncode) == fails, (ended.stdout + ended.stderr).decode()
        return ended.stdout.decode(), ended.stderr.decode()

    @classmethod
    def build(cls, fails: bool = False) -> str:
        command = tomllib.loads((cls.folder / "function.toml").read_text("utf-8-sig"))["build"]
        return cls.command("sh", "-c", command, fails=fails)[1]

    def call(self, *words: str, input: str | bytes = "", fails: bool = False) -> tuple[str, str]:
        limits = tomllib.loads((self.folder / "function.toml").read_text("utf-8-sig"))["limits"]
        flags = [f"--{name}={value}" for name, value in limits.items()]
        return self.command(QUORATE, "run", *flags, "build/shop.wasm", *words, input=input, fails=fails)

    def write(self, name: str, text: str) -> None:
        """Changes a file until the end of the test."""
        path = self.folder / name
        if path.exists():
            self.addCleanup(path.write_bytes, path.read_bytes())
        else:
            self.addCleanup(path.unlink)
        path.write_bytes(text.encode())


class Application(Project):
    template, overlay = "http", "application"

    def test_its_own_tests_pass(self) -> None:
        self.command(QUORATE, "test")

    def test_responses_are_those_of_an_ordinary_python(self) -> None:
        part = b'--x\r\nContent-Disposition: form-data; name="%s\r\n\r\n%s\r\n'
        rows = (b"Zo\xeb," + b"\x80" * 80 + b"\n") * 10_000
        form = part % (b'note"', b"hi") + part % (b'file"; filename="a.csv"', rows) + b"--x--\r\n"
        order = json.dumps([{"name": f"🎫 {number}", "price": "0.10"} for number in range(10_000)]).encode()
        paths = ["/bill/%3CZo%C3%AB%3E?each=411.5", "/bill/Ada", "/time?at=20.03.2024+12:00", "/lazy", "/stream"]
        requests = [("GET", path, "text/plain", b"") for path in (*paths, "/static/site.css", "/static/no", "/crash")]
        requests += [("POST", "/orders", "application/json", body) for body in (order, b"{")]
        requests += [("POST", "/upload", "multipart/form-data; boundary=x", form)]
        for method, path, kind, body in requests:
            with self.subTest(path):
                native = sys.executable, "-c", NATIVE, method, path, kind
                expected, _ = self.command(*native, input=body, PYTHONPATH="src:build/packages")
                response, log = self.call("-X", method, "--path", path, "-H", f"Content-Type: {kind}", input=body)
                head, text = response.split("\r\n\r\n", 1)
                headers = dict(line.split(": ", 1) for line in head.splitlines())
                self.assertEqual((headers["Status"], headers["Content-Type"], text), ast.literal_eval(expected), log)

    def test_a_page_needs_little_fuel(self) -> None:
        (fuel,) = re.findall(r"(\d+) units of fuel", self.call("--path", "/bill/Ada?each=1")[1])
        self.assertLess(int(fuel), 6_000_000)

    def test_the_log_names_the_line_of_an_exception(self) -> None:
        self.assertRegex(self.call("--path", "/crash")[1], r'"src/main.py", line \d+, in crash\n +return str\(1 / 0\)')

    def test_the_module_has_no_state_and_nothing_of_its_builder(self) -> None:
        module = (self.folder / "build/shop.wasm").read_bytes()
        self.assertEqual(set(re.findall(rb"\x07quorate.(\w+)", module[:4096])), {b"input", b"output", b"fail"})
        for text in BUILDER, "from-the-dotenv-file", "'s work ", os.environ["XDG_CACHE_HOME"], "/packages/bin/":
            self.assertFalse(text.encode() in module, text)


OBSERVED = """
import flask, weakref
app, seen = flask.Flask(__name__), []
class Thing:
    def __del__(self): seen.append("freed")
things = {"a": [Thing()]}
def receiver(_sender): seen.append("began")
flask.request_started.connect(receiver)
gone = weakref.ref(receiver)
@app.get("/")
def index():
    global things, receiver
    del things, receiver
    return [*seen, gone()]
"""


class Rehearsal(Project):
    template = "http"

    def test_an_application_sees_nothing_of_it(self) -> None:
        self.write("src/main.py", OBSERVED)
        self.build()
        self.assertEqual(json.loads(self.call("--path", "/")[0].splitlines()[-1]), ["began", "freed", None])


class Functions(Project):
    overlay = "functions"

    def execute(self, code: str, fails: bool = False) -> tuple[str, str]:
        """Also checks that the call has committed or was undone."""
        state = self.folder / "state.jsonl"
        state.write_text("")
        result = self.call("run", "--state", str(state), "--env", "MODE=a=ë", input=code, fails=fails)
        self.assertEqual("begun" in state.read_text(), not fails)
        return result

    def test_its_own_tests_pass(self) -> None:
        self.command(QUORATE, "test")

    def test_a_failing_test_names_its_line(self) -> None:
        self.write("tests/test_more.py", "import unittest\nclass T(unittest.TestCase):\n def test_odd(_): assert 0\n")
        said = "".join(self.command(QUORATE, "test", "odd", fails=True))
        self.assertRegex(said, r'(?s)"tests/test_more.py", line 3.*Ran 1 test ')

    def test_annotations_choose_numbers_and_bytes(self) -> None:
        self.assertEqual(self.call("price", "6", "1/2")[0], "3\n")
        self.assertEqual(self.call("negative", str(2**63 - 1))[0], f"{1 - 2**63}\n")
        self.assertEqual(self.call("length", input=b"\xff\n")[0], "2\n")
        self.assertIn("the input is not UTF-8", self.call("run", input=b"\xff", fails=True)[1])

    def test_an_import_within_a_function_reaches_the_platform(self) -> None:
        self.assertEqual(self.call("who", "--caller", "ada")[0], "ada")

    def test_the_standard_library_works(self) -> None:
        for code, expected in {
            "result = str((kept, dict(os.environ)))": "(['a=ë'], {'MODE': 'a=ë'})",
            "import pathlib; result = [str(it) for it in pathlib.Path('src').rglob('*')]": '["src/main.py"]',
            "import time; a = time.monotonic_ns(); time.sleep(9); result = time.monotonic_ns() - a": "9000000000",
            "result = sum(n for n in range(1_000_000))": "499999500000",
            "result = [state.set('a', v := os.urandom(n)) or state.get('a') == v for n in (0, 4096, 4097)]": (
                "[true,true,true]"
            ),
        }.items():
            with self.subTest(code):
                self.assertEqual(self.execute(code)[0], expected)

    def test_print_and_logging_go_to_the_log(self) -> None:
        output, log = self.execute(r"import logging; print('ë \ud83d'); logging.getLogger('a').info('b')")
        self.assertEqual((output, log.splitlines()[:2]), ("", [r"ë \ud83d", "INFO a: b"]))

    def test_only_seeded_generators_repeat_their_numbers(self) -> None:
        code = "result = generator.gauss(), generator.random(), draw(), random.randrange(2**60), seeded.random()"
        first, second = (json.loads(self.execute(code)[0]) for _ in range(2))
        self.assertEqual([a == b for a, b in zip(first, second, strict=True)], [False] * 4 + [True])

    def test_whatever_is_not_finished_undoes_the_call(self) -> None:
        for code, expected in {
            "1 / 0": r'"src/main.py", line \d+, in run\n +exec\(code, names\)(.|\n)*run: ZeroDivisionError',
            "raise SystemExit(0)": "SystemExit",
            "credit()": r"the coroutine credit \(src/main.py:\d+\) was never awaited",
            "kept.append(credit())": "was never awaited",
            "result = credit()": "was never awaited",
            "result = (n for n in 'ab')": "generator is not JSON serializable",
            "import asyncio; asyncio.run(credit())": "no event loop",
            "import threading; threading.Thread().start()": "can't start new thread",
            "type('A', (), {'__del__': lambda _: 1 / 0})()": "ZeroDivisionError",
            "f = lambda: f(); f()": "RecursionError",
            "state.set('a', 1)": "expected str or bytes, not int",
            "open('notes', 'w')": "keep data in quorate.state",
            "import socket; socket.socket()": "use quorate.message.send",
            "import yaml": "Add its package to requirements.txt",
            "from ssl import SSLContext; SSLContext()": "use quorate.message.send",
            "import ctypes": "CPython for WebAssembly lacks this module",
        }.items():
            with self.subTest(code):
                self.assertRegex(self.execute(code, fails=True)[1], expected)


class Builds(Project):
    def test_mistakes_are_refused_with_their_cause(self) -> None:
        for source, expected in {
            "": "no function with @export",
            "\ndef f(:": r'(?s)src/main.py", line 2.*SyntaxError',
            "import os\nMODE = os.getenv('MODE', 'test')": r'(?s)"src/main.py", line 2.*read the variable MODE',
            "import os\nsettings = dict(os.environ)": "can't list the variables",
            "from quorate import state\nstate.get('a')": r'(?s)"src/main.py", line 2.*use state',
            "async def app(scope, receive, send): ...": "ASGI",
            PLAIN.replace("def", "async def"): "write `def` instead of `async def`",
            PLAIN.replace("f()", "f(a, b)"): "has to take one str",
            PLAIN * 2: "another export has this name",
            PLAIN + "import quorate.alarm": r'needs a function with @export\("_alarm"\)',
            PLAIN + "def app(environ, start): ...": "only a program that imports quorate.state",
        }.items():
            with self.subTest(source):
                self.write("src/main.py", source)
                self.assertRegex(self.build(fails=True), expected)

    def test_only_a_change_makes_another_module(self) -> None:
        modules = []
        for text in "a", "a", "b":
            self.write("src/data.txt", text)
            self.build()
            modules.append((self.folder / "build/shop.wasm").read_bytes())
        self.assertEqual([module == modules[0] for module in modules], [True, True, False])

    def test_a_source_that_could_not_be_imported_is_refused(self) -> None:
        self.write("src/email.py", "")
        self.assertIn("src/email.py has the name of a module of the standard library", self.build(fails=True))
        self.write("src/_fast.so", "")
        self.assertIn("src/_fast.so is a native extension", self.build(fails=True))

    def test_a_native_extension_is_refused_by_its_name(self) -> None:
        self.write("requirements.txt", "markupsafe==3.0.4\n")
        self.write("pyproject.toml", "")
        self.assertRegex(self.build(fails=True), r"(?i)MarkupSafe has the native extension markupsafe/_speedups.*\.so")

    def test_a_large_package_fits_without_its_data(self) -> None:
        with zipfile.ZipFile(self.folder / "large-1-py3-none-any.whl", "w") as wheel:
            wheel.writestr("large/__init__.py", "")
            for number in range(36):
                wheel.writestr(f"large/data/{number}", os.urandom(1 << 20))
            wheel.writestr("large-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: large\nVersion: 1\n")
            wheel.writestr("large-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
            wheel.writestr("large-1.dist-info/RECORD", "")
        self.write("requirements.txt", "./large-1-py3-none-any.whl\n")
        self.write("src/main.py", PLAIN + "import large")
        self.assertIn("The largest are large/data (36.0 MiB)", self.build(fails=True))
        self.write("pyproject.toml", "tool.quorate.exclude = ['large/data/*']")
        self.build()

    def test_files_can_have_a_bom_and_crlf(self) -> None:
        for name in "src/main.py", "function.toml", "pyproject.toml":
            self.write(name, "\ufeff" + (self.folder / name).read_text().replace("\n", "\r\n"))
        self.build()
        self.assertEqual(self.call("open", input="ada\r\n")[0], '{"balance":100}')

    def test_a_response_that_ends_halfway_fails_the_call(self) -> None:
        self.write("src/main.py", "def app(_, start):\n start('200 OK', [])\n yield b'a'\n 1 / 0\n")
        self.build()
        self.assertIn('"src/main.py", line 4', self.call("--path", "/", fails=True)[1])
