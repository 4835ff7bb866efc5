"""Checks the Python client against the test vectors, and against real members of which one lies."""

import itertools
import json
import secrets
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest import mock

import quorate_group as client
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from members import REPOSITORY, TIMEOUT_S, Members, Reply, until
from quorate_group import Answer, Configuration, Group, Json, Proof, Votes, b64, unb64

VECTORS = json.loads((REPOSITORY / "docs/groups/vectors.json").read_bytes())
ADA, EVE = ed25519.Ed25519PrivateKey.generate(), ed25519.Ed25519PrivateKey.generate()
P256 = ec.generate_private_key(ec.SECP256R1())
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
CONFIGURATION_BYTE = 24  # the lowest byte of the configuration's number, in a proof and in a configuration


def flip(data: bytes, index: int) -> bytes:
    changed = bytearray(data)
    changed[index] ^= 1
    return bytes(changed)


def with_votes(proof: bytes, change: Callable[[Votes], Votes]) -> bytes:
    def encode(votes: Votes) -> bytes:
        return bytes([len(votes)]) + b"".join(who.to_bytes(4) + len(what).to_bytes(2) + what for who, what in votes)

    votes = Proof(proof).votes
    return proof.removesuffix(encode(votes)) + encode(change(votes))


class Vectors(unittest.TestCase):
    def setUp(self) -> None:
        self.file, self.receipt = VECTORS["group_file"], VECTORS["receipt"]
        self.call = self.receipt["call"]
        self.verdict, self.proof = unb64(self.receipt["verdict"]), unb64(self.receipt["proof"])
        first = Configuration(client.first_configuration(self.file))
        self.configurations = list(itertools.accumulate(self.receipt["chain"], Configuration.follow, initial=first))
        self.path = Path(self.enterContext(tempfile.TemporaryDirectory())) / "vector.group"
        self.path.write_text(json.dumps(self.file))

    def test_every_value_matches(self) -> None:
        latest, proof, signing = self.configurations[-1], Proof(self.proof), VECTORS["signing"]
        with mock.patch.object(client, "has_signed", wraps=client.has_signed) as signatures:
            latest.check_proof(self.call, self.verdict, proof)
        with mock.patch.object(Configuration, "check_quorum") as quorums:
            for number, step in enumerate(self.receipt["chain"]):
                self.configurations[number].follow(step)
        key = ed25519.Ed25519PrivateKey.from_private_bytes(bytes.fromhex(signing["seed"]))
        with mock.patch("time.time", lambda: 1_800_000_000), mock.patch("secrets.token_urlsafe", lambda _: "vector"):
            call = Group(self.path).sign(key, "add", signing["input"].encode())
        computed = {
            "group_file": self.file,
            "fingerprint": client.fingerprint(self.file).hex(),
            "card_statement": client.card_statement(self.file["members"][0]).hex(),
            "first_configuration": client.first_configuration(self.file).hex(),
            "first_name": self.configurations[0].name.hex(),
            "signing": {
                "seed": signing["seed"],
                "thumbprint": client.thumbprint(client.public_jwk(key)),
                "header": unb64(call.split(".")[0]).decode(),
                "input": unb64(call.split(".")[1]).decode(),
                "call": call,
                "id": client.call_id(call),
            },
            "receipt": Answer(self.call, self.verdict, self.proof).receipt() | {"chain": self.receipt["chain"]},
            "step_statements": [each.args[1].hex() for each in quorums.call_args_list],
            "operation": latest.digest(client.OPERATION, self.call.encode()).hex(),
            "result": latest.digest(client.RESULT, self.verdict).hex(),
            "leaf_digest": latest.digest(client.LEAF, proof.leaf).hex(),
            "root": latest.root(proof).hex(),
            "signed_by_first": signatures.call_args_list[0].args[2].hex(),
        }
        for field, expected in VECTORS.items():
            with self.subTest(field):
                self.assertEqual(computed[field], expected)

    def test_every_byte_of_a_proof_matters(self) -> None:
        flipped = [flip(self.proof, index) for index in range(len(self.proof))]
        for proof in [*flipped, self.proof[:-1], self.proof + b"\0"]:
            with self.assertRaises(ValueError):
                self.configurations[-1].check_proof(self.call, self.verdict, Proof(proof))

    def test_joining_replica_does_not_count(self) -> None:
        with mock.patch.object(client, "has_signed", return_value=True), self.assertRaises(ValueError):
            self.configurations[2].check_quorum(client.HISTORY, b"", [(0, b""), (1, b""), (4, b"")])

    def test_group_file_may_have_a_bom_and_crlf(self) -> None:
        self.path.write_text(json.dumps(self.file, indent=2), encoding="utf-8-sig", newline="\r\n")
        self.assertEqual(Group(self.path).fingerprint, VECTORS["fingerprint"])

    def test_stored_steps_are_checked_again(self) -> None:
        step = self.receipt["chain"][0]
        forged = step | {"configuration": b64(flip(unb64(step["configuration"]), 200))}
        Path(f"{self.path}.known").write_text(json.dumps({"chain": [forged], "cards": []}))
        with self.assertRaisesRegex(ValueError, "damaged"):
            Group(self.path)


class WithMembers(unittest.TestCase):
    members: Members

    @classmethod
    def setUpClass(cls) -> None:
        cls.members = cls.enterClassContext(Members())
        cls.members.found("acme", "bolt", "cora", "dyn")

    def setUp(self) -> None:
        for proxy in self.members.proxies.values():
            proxy.reset()
        self.path = self.members.copy_of_file()
        self.group = self.open()
        self.liar = self.members.proxies["acme"]
        self.name = secrets.token_hex(8).encode()
        self.ended = threading.Event()
        self.addCleanup(self.ended.set)

    def open(self) -> Group:
        """Returns a client that asks the liar first, and hears it out however slow the machine is."""
        return Group(self.path, patience_s=TIMEOUT_S)

    def command(self, *arguments: str | Path) -> tuple[int, str, str]:
        command = [sys.executable, client.__file__, self.path, *arguments]
        done = subprocess.run(command, cwd=self.members.folder, capture_output=True, text=True, timeout=2 * TIMEOUT_S)
        return done.returncode, done.stdout, done.stderr


class FourMembers(WithMembers):
    def log_length(self) -> int:
        return Group(self.members.file).read("owner", self.name).log_length

    def check(self, lie: Callable[[str], Reply], complaint: str | None, key: client.Key = ADA, calls: int = 1) -> None:
        """Checks that the client gets past the lie, and that the log grows by `calls`."""
        before = self.log_length()
        call = self.group.sign(key, "claim", self.name)
        honest = self.liar.on_call
        self.liar.on_call = lambda sent: lie(sent) if sent == call else honest(sent)
        with mock.patch.object(client.log, "info") as complaints:
            answer = self.group.send(call)
        self.assertEqual(answer.outcome, self.name + b" is yours")
        until(lambda: call in self.liar.calls, "the liar has the call")
        self.assertGreater(sum(call in proxy.calls for proxy in self.members.proxies.values()), 1)
        if complaint:
            self.assertIn(complaint, str(complaints.call_args_list[0]))
        self.assertEqual(self.log_length(), before + calls)

    def altering(self, field: str, change: Callable[[bytes], bytes]) -> Callable[[str], Reply]:
        def lie(call: str) -> Reply:
            response = self.liar.answer(call)
            return 200, response | {field: b64(change(unb64(response[field])))}

        return lie

    def test_altered_verdict_is_refused(self) -> None:
        self.check(self.altering("verdict", lambda verdict: verdict.replace(b"yours", b"taken")), "another verdict")

    def test_answer_to_another_call_is_refused(self) -> None:
        other = self.liar.answer(self.group.sign(ADA, "claim", b"other"))
        self.check(lambda _: (200, other), "another call")

    def test_silent_member_is_passed_over(self) -> None:
        def lie(_: str) -> Reply:
            self.ended.wait()
            raise ConnectionError

        self.group = Group(self.path)
        with mock.patch.object(client, "REQUEST_TIMEOUT_S", 2 * TIMEOUT_S):
            self.check(lie, None)

    def test_withheld_answer_comes_from_another_member(self) -> None:
        def lie(call: str) -> Reply:
            self.liar.answer(call)
            raise ConnectionError

        self.check(lie, "without response")

    def test_genuine_verdict_on_an_altered_call_is_refused(self) -> None:
        def lie(call: str) -> Reply:
            # An honest member relays only valid calls, so this turns the signature into another valid one.
            signed, _, signature = call.rpartition(".")
            r, s = unb64(signature)[:32], int.from_bytes(unb64(signature)[32:])
            return 200, self.liar.answer(f"{signed}.{b64(r + (P256_ORDER - s).to_bytes(32))}")

        self.check(lie, "another call", key=P256)

    def test_verdict_on_the_same_request_of_another_key_is_refused(self) -> None:
        def lie(call: str) -> Reply:
            self.liar.answer(call)
            header = json.loads(unb64(call.split(".")[0])) | {"jwk": client.public_jwk(EVE)}
            return 200, self.liar.answer(client.sign_jws(EVE, header, self.name))

        self.check(lie, "another call", calls=2)

    def test_unsigned_error_is_not_an_outcome(self) -> None:
        def lie(call: str) -> Reply:
            self.liar.answer(call)
            return 400, {"status": 400, "detail": "not executed"}

        self.check(lie, "status 400")

    def test_repeated_signer_is_refused(self) -> None:
        self.check(self.altering("proof", lambda proof: with_votes(proof, lambda votes: votes[:1] * 3)), "repeated")

    def test_too_few_signers_are_refused(self) -> None:
        self.check(self.altering("proof", lambda proof: with_votes(proof, lambda votes: votes[:2])), "too few")

    def test_unproven_configuration_is_refused(self) -> None:
        self.check(self.altering("proof", lambda proof: flip(proof, CONFIGURATION_BYTE)), "another configuration")

    def test_flipped_byte_in_the_proof_is_refused(self) -> None:
        self.check(self.altering("proof", lambda proof: flip(proof, -1)), "wrong signature")

    def test_json_of_another_shape_is_refused(self) -> None:
        self.check(lambda _: (200, {"verdict": [], "proof": 7}), None)

    def test_endless_body_is_cut_off(self) -> None:
        self.check(lambda _: (200, itertools.repeat(b" " * 65536)), "too large")

    def test_trickling_body_is_cut_off(self) -> None:
        def trickle() -> Iterator[bytes]:
            while not self.ended.wait(0.05):
                yield b" "

        self.liar.on_directory = lambda: (200, trickle())
        reading = client.spawn(client.request, self.liar.url, None, client.MAX_RESPONSE, time.monotonic() + 0.5)
        self.assertIsInstance(reading.exception(TIMEOUT_S), client.FAULTS)

    def test_forged_card_is_ignored(self) -> None:
        urls, directory = self.group.urls(), self.liar.directory()
        for card in directory["cards"]:
            card.update(url=self.liar.url, issued_ms=card["issued_ms"] + 1)
        self.check_directory(directory)
        self.assertEqual(self.group.urls(), urls)

    def test_forged_step_is_ignored(self) -> None:
        successor = flip(client.first_configuration(json.loads(self.path.read_bytes())), CONFIGURATION_BYTE)
        votes = b"".join(b"\x2a\x85\x02\x08%c\x12\x80\x02" % signer + bytes(256) for signer in range(3))
        succession = b"\x1a\x20" + bytes(32) + b"\x22\x20" + bytes(32) + votes
        step = {"configuration": b64(successor), "succession": b64(succession)}
        with self.assertRaisesRegex(ValueError, "wrong signature"):
            self.group.configurations[0].follow(step)
        self.check_directory(self.liar.directory() | {"chain": [step]})
        self.assertEqual(len(self.group.configurations), 1)

    def check_directory(self, directory: Json) -> None:
        self.liar.on_directory = lambda: (200, directory)
        self.check(self.altering("proof", lambda proof: flip(proof, CONFIGURATION_BYTE)), "another configuration")

    def test_unknown_outcome_carries_the_call(self) -> None:
        for proxy in self.members.proxies.values():
            proxy.on_call = lambda _: (503, {})
        with self.assertRaises(client.UnknownOutcomeError) as caught:
            Group(self.path, timeout_s=0.5).call(ADA, "claim", self.name)
        self.liar.reset()
        self.assertEqual(self.group.send(caught.exception.call).outcome, self.name + b" is yours")

    def test_call_may_end_with_a_newline(self) -> None:
        call = self.group.sign(ADA, "claim", self.name)
        self.assertEqual(self.group.send(call + "\n").outcome, self.name + b" is yours")

    def test_client_adopts_the_time_of_the_group(self) -> None:
        for error_s, expected in (-400, client.RefusedError), (3600, client.UnknownOutcomeError):
            group = self.open()
            with self.subTest(error_s), mock.patch("time.time", return_value=time.time() + error_s):
                self.assertRaises(expected, group.call, ADA, "claim", self.name)
                self.assertIsInstance(group.call(ADA, "claim", b"%x" % abs(error_s)).outcome, bytes)

    def test_command_writes_receipts_that_quorate_verifies(self) -> None:
        pem = P256.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        (self.members.folder / "p256.key").write_bytes(pem)
        for arguments, code, output in [
            ("claim a.org --key p256.key", 0, "a.org is yours"),
            ("claim b.org --key acme.key", 0, "b.org is yours"),
            ("owner a.org", 0, client.thumbprint(client.public_jwk(P256))),
            ("claim c.org", 1, "not-a-read"),
        ]:
            with self.subTest(arguments):
                receipt = f"{secrets.token_hex(4)}.json"
                actual, stdout, stderr = self.command(*arguments.split(), "--receipt", receipt)
                self.assertEqual(actual, code, stderr)
                self.assertIn(output, stderr if code else stdout)
                self.members.quorate("verify", receipt, "--group", self.path, *(["--refusal"] if code else []))

    def test_client_keeps_no_offset_from_the_time_of_the_group(self) -> None:
        with mock.patch("time.time", return_value=time.time() - 3600):
            self.assertRaises(client.UnknownOutcomeError, self.group.call, ADA, "claim", self.name)
        self.assertEqual(self.group.call(ADA, "claim", self.name).outcome, self.name + b" is yours")

    def test_command_exits_with_2_for_a_wrong_key(self) -> None:
        self.assertEqual(self.command("claim", "d.org", "--key", "acme.pub")[0], 2)

    def test_command_exits_with_4_and_the_call_if_all_errors_are_unsigned(self) -> None:
        for proxy in self.members.proxies.values():
            proxy.on_call = lambda _: (400, {})
        code, _, stderr = self.command("claim", "e.org", "--key", "acme.key")
        self.assertEqual(code, 4)
        self.assertIn(stderr.splitlines()[-1], self.liar.calls)


class ChangingMembers(WithMembers):
    def test_client_follows_a_replacement_and_a_move_and_never_goes_back(self) -> None:
        members, proxies = self.members, self.members.proxies
        call = self.group.sign(ADA, "claim", self.name)
        former_answer, former_directory = self.liar.answer(call), self.liar.directory()

        def knows(name: str) -> bool:
            self.group.read("owner", self.name)
            return proxies[name].url in self.group.urls()

        card = members.make_card("erg")
        members.start("erg")
        members.approve("--remove", "dyn", "--add", card)
        until(lambda: knows("erg"), "the client knows the new member")
        until(proxies["erg"].is_ready, "the new member is ready")
        members.stop("dyn")

        members.stop("cora")
        members.make_card("cora")
        members.start("cora")
        until(lambda: knows("cora"), "the client knows the new address")

        # Only one member is honest at a time, and it is at an address that the group file lacks.
        for group, honest in (self.group, "erg"), (self.open(), "cora"):
            for proxy in proxies.values():
                proxy.on_call = lambda _: (200, former_answer)
                proxy.on_directory = lambda: (200, former_directory)
            proxies[honest].reset()
            with self.assertRaisesRegex(ValueError, "another configuration"):
                group._ask(self.liar.url, call, time.monotonic() + TIMEOUT_S)
            answer = group.send(call)
            self.assertEqual(Proof(answer.proof).configuration, 1)
            self.assertEqual(b64(answer.verdict), former_answer["verdict"])
            self.assertCountEqual(group.urls(), [proxies[name].url for name in ("acme", "bolt", "cora", "erg")])

        (members.folder / "receipt.json").write_text(json.dumps(answer.receipt()))
        members.quorate("group", "status", members.file)
        members.quorate("verify", "receipt.json", "--group", members.file)
