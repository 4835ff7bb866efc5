import os
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest import TestCase

from quorate import Failure, message
from quorate.message import Secret
from quorate.testing import advance, call, events, last_call, reply, sent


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

    def test_a_test_sees_where_each_secret_stands(self) -> None:
        call("control", "Zoë {A}")
        odd = Secret("HOOK_ODD")
        parts = sent()[2]
        self.assertEqual(parts.target_parts, ["https://example.com/hook&secret=", odd])
        self.assertEqual(parts.body_parts, ['{"word":"Zoë {A}","secret":"', odd, '"}'])
        self.assertEqual(parts.header_parts["X-Secret"], ["<", Secret("HOOK_KEY"), odd, ">"])
        message.send(parts.target, headers={"key": odd, "Key": "plain"})
        self.assertEqual(sent()[-1].header_parts, {"Key": ["plain"]})

    def test_a_secret_is_a_name_and_no_text(self) -> None:
        for name in "", "A 0", "Ä":
            self.assertRaises(ValueError, Secret, name)
        self.assertRaises(TypeError, format, Secret("A"))

    def test_a_deadline_is_rounded_down_and_a_timeout_up(self) -> None:
        time = timedelta(microseconds=1500)
        message.send("https://example.com/", deadline=time, timeout=time)
        self.assertEqual(sent()[2].deadline, datetime.now(UTC) + timedelta(milliseconds=1))
        self.assertEqual(sent()[2].timeout, timedelta(milliseconds=2))

    def test_only_a_message_whose_time_has_not_come_is_cancelled(self) -> None:
        call("control", "")
        advance(timedelta(milliseconds=100))
        for id in *(each.id for each in sent()), "no id":
            message.cancel(id)
        self.assertEqual([each.is_cancelled for each in sent()], [False, False, False, False, True, False])
        self.assertRaisesRegex(AssertionError, "a cancelled message gets no reply", reply, sent()[4], "ok")

    def test_a_reply_has_the_outcome_and_the_kind_that_the_platform_would_give_it(self) -> None:
        shout, hook = sent()
        reply(hook, 303)
        reply(replace(hook, method="get"), 302)
        reply(hook, "unknown", status=404, kind="deadline")
        reply(shout, "refused")
        expected = ["unknown 303 ", "refused 302 ", "unknown 404  (deadline)", "refused 0  (failed)"]
        self.assertEqual([event.data for event in events()], expected)
