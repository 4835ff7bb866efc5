"""Deliberate changes of the real help and OpenAPI document, which the comparison has to judge correctly."""

import json
import unittest
from pathlib import Path

from interface import broken, of_help, of_openapi

DAEMONS = Path(__file__).resolve().parents[3] / "daemons"
HELP = (DAEMONS / "quorate/tests/cli/help/call.txt").read_text()
OPENAPI = (DAEMONS / "gateway/openapi.json").read_text()


class Help(unittest.TestCase):
    def check(self, old: str, new: str, expected: list[str]) -> None:
        self.assertIn(old, HELP)
        self.assertEqual(broken(of_help("call", HELP), of_help("call", HELP.replace(old, new))), expected)

    def test_a_renamed_flag_or_variable_is_a_break(self) -> None:
        self.check("--receipt", "--proof", ["call --receipt VALUE"])
        self.check("QUORATE_CONFIG", "QUORATE_FILE", ["call --config env QUORATE_CONFIG"])

    def test_another_default_or_required_argument_is_a_break(self) -> None:
        self.check("60s", "5s", ["call --timeout default 60s"])
        self.check("[INPUT]", "<INPUT>", ["call requires ARGUMENT"])

    def test_a_new_flag_and_other_words_are_no_break(self) -> None:
        self.check("Options:\n", "Options:\n      --quiet  Prints nothing\n", [])
        self.check("<FUNCTION>", "<NAME>", [])

    def test_only_a_command_may_require_less_and_nothing_else_in_its_place(self) -> None:
        released = ["quorate init requires --voter ARGUMENT"]
        self.assertEqual(broken(released, ["quorate init requires ARGUMENT"]), [])
        for now in ["init requires --key ARGUMENT", "init requires ARGUMENT ARGUMENT", "run requires nothing"]:
            self.assertEqual(broken(released, [f"quorate {now}"]), released)
        self.assertEqual(broken(["schema A requires x y"], ["schema A requires x"]), ["schema A requires x y"])


class OpenApi(unittest.TestCase):
    def setUp(self) -> None:
        self.changed = json.loads(OPENAPI)
        self.queue = self.changed["components"]["schemas"]["QueueStatus"]

    def lost(self) -> list[str]:
        return broken(of_openapi(json.loads(OPENAPI)), of_openapi(self.changed))

    def test_a_removed_route_is_a_break(self) -> None:
        del self.changed["paths"]["/v1/status"]
        self.assertIn("route GET /v1/status responds 200", self.lost())

    def test_another_type_is_a_break(self) -> None:
        self.queue["properties"]["queue"]["type"] = "integer"
        self.assertEqual(self.lost(), ['schema QueueStatus.queue is "string"'])

    def test_a_new_field_is_a_break_only_if_it_is_required(self) -> None:
        self.queue["properties"]["colour"] = {"type": "string"}
        self.assertEqual(self.lost(), [])
        self.queue["required"].append("colour")
        self.assertEqual(self.lost(), ["schema QueueStatus requires dead in_flight queue waiting"])
