import os
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest import TestCase

from quorate import Failure, message
from quorate.testing import call, events, last_call, reply, sent


class Messages(TestCase):
    def setUp(self) -> None:
        os.environ["HOOK_URL"] = "https://example.com/hook"
        self.assertEqual(call("start", "hi"), "0-0")

    def test_a_message_has_its_options(self) -> None:
        shout, hook = sent()
        self.assertEqual((shout.target, shout.text, shout.tag, shout.at), ("relay.shout", "hi", "shout", None))
        self.assertEqual((hook.method, hook.headers, hook.signed), ("PUT", {"X-Word": "hi"}, "HOOK_SECRET"))
        self.assertEqual(hook.secret_headers, {"Authorization": "Bearer {HOOK_KEY}"})
        self.assertEqual(hook.at, datetime.now(UTC) + timedelta(milliseconds=50))
        self.assertEqual((message.send("sqs:jobs", group="a"), "a"), (sent()[2].id, sent()[2].group))

    def test_the_status_decides_the_outcome(self) -> None:
        for status in 204, 402, 429:
            reply(sent()[1], status, b"\xff", {"retry-after": "3"})
        self.assertEqual([event.data for event in events()], ["ok 204 �", "refused 402 �", "unknown 429 �"])
        self.assertEqual(last_call().log, f"{sent()[1].id} https://example.com/hook 3 False\n")

    def test_a_call_over_a_limit_sends_and_emits_nothing(self) -> None:
        self.assertRaisesRegex(Failure, "at most 65536 bytes, not 65537", call, "start", "x" * 65537)
        self.assertRaisesRegex(Failure, "its options at most 8192", call, "start", "x" * 8192)
        self.assertRaisesRegex(Failure, "a topic has 1 to 200 bytes", reply, replace(sent()[0], tag="open"), "ok")
        self.assertRaisesRegex(Failure, "without carriage returns", reply, sent()[0], "ok", "\r")
        self.assertRaisesRegex(Failure, "not 65541", reply, sent()[0], "ok", "x" * 70_000)
        self.assertIn("None True", last_call().log)
        self.assertEqual((len(sent()), events()), (2, []))

    def test_a_header_is_no_option(self) -> None:
        self.assertRaises(ValueError, message.send, "relay.shout", headers={":tag": "other"})
