from datetime import timedelta
from unittest import TestCase

from quorate.testing import advance, call, set_caller


class Bindings(TestCase):
    def test_the_stand_in_answers_like_a_platform(self) -> None:
        set_caller("ada")
        self.assertEqual(call("start"), "abd dba 600 36")
        self.assertEqual(advance(timedelta(hours=2)), ["first", "a_second"])
        self.assertEqual(call("rung"), "first()a_second()")
