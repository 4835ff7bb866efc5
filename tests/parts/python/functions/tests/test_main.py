import itertools
import os
from unittest import TestCase

from main import length, price, run
from quorate import Failure, state
from quorate.testing import call, last_call


class Functions(TestCase):
    def test_each_call_begins_with_the_globals_of_the_build(self) -> None:
        os.environ["MODE"] = "live"
        self.assertEqual([call(run, "result = kept") for _ in range(2)], ['["live"]'] * 2)

    def test_other_tests_leave_nothing_behind(self) -> None:
        self.assertEqual((dict(os.environ), dict(state.entries())), ({"TOKEN": "from-the-dotenv-file"}, {}))

    def test_numbers_become_text(self) -> None:
        self.assertEqual((call(price, -3, 0.5), call(length, b"\xff\n")), ("-1.5", "2"))

    def test_only_their_use_reads_the_clock_and_random_numbers(self) -> None:
        for code, expected in {
            "import gc, logging; logging.info('a'); print(seeded.random(), gc.collect())": (False, False),
            "import time; time.time()": (True, False),
            "generator.random()": (False, True),
        }.items():
            call(run, code)
            self.assertEqual((last_call().has_read_clock, last_call().has_drawn_random), expected, code)

    def test_a_call_lacks_what_the_module_lacks(self) -> None:
        self.assertRaisesRegex(Failure, "import statement", call, run, "from quorate import event")
        self.assertRaisesRegex(Failure, "ModuleNotFoundError", call, run, "import test_main")

    def test_ranges_are_those_of_a_sorted_list(self) -> None:
        keys = [b"a", b"a\xff", b"a\xff\xff", b"b", b"\xff"]
        for key in keys:
            state.set(key, "")
        bounds = [b"", b"ab", *keys]
        for start, reverse in itertools.product(bounds, (False, True)):
            ordered = sorted(keys, reverse=reverse)
            found = list(dict(state.entries(start, reverse=reverse)))
            self.assertEqual(found, [key for key in ordered if key.startswith(start)])
            for stop in bounds:
                found = list(dict(state.range(start, stop, reverse=reverse)))
                self.assertEqual(found, [key for key in ordered if start <= key < stop])
