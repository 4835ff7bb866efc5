import sys
from unittest import TestCase

from werkzeug.test import Client

from main import app
from quorate import Failure, testing


class Application(TestCase):
    def test_tests_run_in_webassembly(self) -> None:
        self.assertEqual(sys.platform, "wasi")

    def test_a_client_keeps_its_session(self) -> None:
        for client in Client(testing.application), app.test_client():
            self.assertEqual(client.post("/login", data={"name": "Zoë"}, follow_redirects=True).text, "Zoë")

    def test_ordinary_requests_need_no_consensus(self) -> None:
        for path in "/bill/Ada?each=1", "/lazy", "/me", "/missing", "/crash":
            testing.request("GET", path)
            self.assertFalse(testing.last_call().has_read_clock or testing.last_call().has_drawn_random, path)

    def test_a_header_cannot_replace_the_status(self) -> None:
        self.assertRaisesRegex(Failure, "named Status", testing.request, "GET", "/reserved")

    def test_the_paths_that_a_gateway_refuses_do_not_reach_the_program(self) -> None:
        statuses = [testing.request("GET", path).status for path in ("/a%0Ab", "/%E9", "/%C3%A9")]
        self.assertEqual(statuses, [400, 400, 404])
