"""A client for a Quorate group. It trusts only the group file; docs/groups/protocol.md explains each check."""

import argparse
import base64
import hashlib
import json
import logging
import os
import secrets
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlsplit

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_der_public_key, load_pem_private_key

Json = dict[str, Any]
Key = ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey
Votes = list[tuple[int, bytes]]
T = TypeVar("T")

MAX_INPUT, MAX_RESPONSE, MAX_DIRECTORY = 256 << 10, 4 << 20, 32 << 20
MAX_STEP, MAX_CARDS = 1 << 20, 256  # These limit the work that one directory can cause.
CALL_LIFETIME_S, REQUEST_TIMEOUT_S, ROUND_PAUSE_S = 300, 20, 0.25
SUCCESSION, HISTORY = 6, 7  # kinds of statements
OPERATION, RESULT, HANDOVER, LEAF, NODE, ROOT = 33, 34, 37, 38, 39, 40  # kinds of digests
SETTINGS = struct.pack(">3B2Q5I", 0, 1, 1, 128, 256, 1024, 11190272, 11190272, 4194304, 1024)
REASONS = dict(enumerate(["expired", "forgotten", "too early", "busy", "invalid", "no voter", "no caller"]))

# What JSON of the wrong shape can raise, and what a faulty member can cause in all.
MALFORMED = (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError)
FAULTS = (*MALFORMED, OSError, HTTPException)

log = logging.getLogger("quorate_group")


class RefusedError(Exception):
    """A quorum has signed that it did not execute the call this time.

    "no caller" and "no voter" are not final: if the group admits the key before the call expires, it may execute it.
    """

    def __init__(self, call: str, reason: str) -> None:
        super().__init__(f"the group refused the call: {reason}")
        self.call, self.reason = call, reason


class UnknownOutcomeError(Exception):
    """The group may have executed the call, or may still do so. It is safe to send `call` again."""

    def __init__(self, call: str, why: str) -> None:
        super().__init__(f"the outcome is unknown: {why}")
        self.call = call


class RejectedError(HTTPException):
    """One member says, without proof, that it will never take the request."""


def require(condition: bool, problem: str) -> None:
    if not condition:
        raise ValueError(problem)


def sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def b64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def unb64(text: str) -> bytes:
    data = base64.urlsafe_b64decode(text + "==")
    require(b64(data) == text, "invalid base64url")
    return data


def compact(value: Json) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def sized(data: bytes) -> bytes:
    return len(data).to_bytes(4) + data


class Reader:
    def __init__(self, data: bytes) -> None:
        self.rest = memoryview(data)

    def take(self, length: int) -> bytes:
        require(length <= len(self.rest), "truncated value")
        taken, self.rest = self.rest[:length], self.rest[length:]
        return bytes(taken)

    def number(self, length: int) -> int:
        return int.from_bytes(self.take(length))

    def sized(self) -> bytes:
        return self.take(self.number(4))

    def varint(self) -> int:
        value = 0
        for shift in range(0, 64, 7):
            byte = self.number(1)
            value |= (byte & 127) << shift
            if byte < 128:
                return value
        raise ValueError("overlong number")

    def end(self) -> None:
        require(not self.rest, "bytes left over")


def protobuf(data: bytes) -> list[tuple[int, Any]]:
    reader, fields = Reader(data), []
    while reader.rest:
        field, wire_type = divmod(reader.varint(), 8)
        require(wire_type in (0, 2), "unknown wire type")
        value = reader.varint()
        fields.append((field, reader.take(value) if wire_type == 2 else value))
    return fields


def load_key(path: str | Path) -> Key:
    """Reads an Ed25519 or P-256 key in PKCS #8 PEM."""
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        key = load_pem_private_key(Path(path).read_bytes(), password=None)
        if isinstance(key, ed25519.Ed25519PrivateKey):
            return key
        if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1):
            return key
    raise ValueError(f"{path} is not an unencrypted Ed25519 or P-256 key in PEM")


def public_jwk(key: Key) -> Json:
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return {"crv": "Ed25519", "kty": "OKP", "x": b64(key.public_key().public_bytes_raw())}
    point = key.public_key().public_numbers()
    return {"crv": "P-256", "kty": "EC", "x": b64(point.x.to_bytes(32)), "y": b64(point.y.to_bytes(32))}


def thumbprint(jwk: Json) -> str:
    return b64(sha256(compact({field: jwk[field] for field in ("crv", "kty", "x", "y") if field in jwk})))


def sign_jws(key: Key, fields: Json, payload: bytes) -> str:
    algorithm = "Ed25519" if isinstance(key, ed25519.Ed25519PrivateKey) else "ES256"
    signed = b64(compact({"alg": algorithm, "jwk": public_jwk(key), **fields})) + "." + b64(payload)
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return f"{signed}.{b64(key.sign(signed.encode()))}"
    r, s = utils.decode_dss_signature(key.sign(signed.encode(), ec.ECDSA(SHA256())))
    return f"{signed}.{b64(r.to_bytes(32) + s.to_bytes(32))}"


def call_id(call: str) -> str:
    return sha256(call.rpartition(".")[0].encode()).hex()


def has_signed(replica: bytes, signature: bytes, message: bytes) -> bool:
    with suppress(InvalidSignature, UnsupportedAlgorithm):
        if isinstance(key := load_der_public_key(replica), rsa.RSAPublicKey):
            key.verify(signature, message, padding.PKCS1v15(), SHA256())
            return True
    return False


def fingerprint(file: Json) -> bytes:
    state = file["state"]["sha256"] if file.get("state") else "-"
    text = f"quorate group 1\nmodule {file['module']['sha256']}\nstate {state}\nengine {file['engine']}\n"
    text += f"fuel {file['limits']['fuel']}\nmemory {file['limits']['memory']}\n"
    for card in file["members"]:
        keys = [card["replica"], card["relay"], thumbprint(card["reader"]), thumbprint(card["voter"])]
        text += f"member {card['name']} {' '.join(keys)}\n"
    return sha256(text.encode())


def card_statement(card: Json) -> bytes:
    parts = [sized(card[field].encode()) for field in ("name", "address", "peer_address")]
    parts.append(b"\1" + sized(card["url"].encode()) if "url" in card else b"\0")
    parts += [sized(unb64(card["replica"])), sized(unb64(card["relay"]))]
    for jwk in card["reader"], card["voter"]:
        parts.append(b"\0" + unb64(jwk["x"]) if jwk["crv"] == "Ed25519" else b"\1" + unb64(jwk["x"]) + unb64(jwk["y"]))
    return b"".join([b"quorate card 1\n", *parts, card["issued_ms"].to_bytes(8), bytes(4)])


def first_configuration(file: Json) -> bytes:
    cards = file["members"]
    require(file["format"] == 1, "unknown format")
    require(len(cards) in range(4, 32, 3), "a group has 3f + 1 founders, with f from 1 to 10")
    data = struct.pack(">B16sQQI", 2, fingerprint(file)[:16], 0, 0, len(cards) // 3) + SETTINGS
    for keys in [unb64(card["replica"]) for card in cards], [unb64(card["relay"]) for card in cards], [b"nobody"]:
        data += len(keys).to_bytes(4) + b"".join(map(sized, keys))
    return data


class Proof:
    def __init__(self, data: bytes) -> None:
        reader = Reader(data)
        require(reader.number(1) == 1, "unknown format of a proof")
        self.group, self.configuration, self.leaf = reader.take(16), reader.number(8), reader.take(93)
        self.batch, self.ending, self.operation, self.result = struct.unpack(">Q20xB32s32s", self.leaf)
        self.position, self.size, self.sequence = reader.number(8), reader.number(8), reader.number(8)
        self.path = [reader.take(32) for _ in range(reader.number(1))]
        self.votes = [(reader.number(4), reader.take(reader.number(2))) for _ in range(reader.number(1))]
        reader.end()


class Configuration:
    """One membership. Its checks raise ValueError."""

    def __init__(self, data: bytes) -> None:
        reader = Reader(data)
        require(reader.number(1) == 2, "unknown format of a configuration")
        self.group = reader.take(16)
        self.number, self.start, self.f = reader.number(8), reader.number(8), reader.number(4)
        reader.take(len(SETTINGS))
        self.replicas, _relays, _operator = ([reader.sized() for _ in range(reader.number(4))] for _ in range(3))
        reader.end()
        self.name = sha256(b"quorate configuration 2" + data)

    def prefix(self, number: int, kind: int) -> bytes:
        return struct.pack(">B16sQBQ", 1, self.group, number, kind, 0)

    def digest(self, kind: int, data: bytes) -> bytes:
        return sha256(self.prefix(0, kind) + data)

    def check_quorum(self, kind: int, statement: bytes, votes: Votes) -> None:
        signers = [signer for signer, _ in votes]
        require(len(signers) > 2 * self.f, "too few signers")
        require(signers == sorted(set(signers)), "repeated or unordered signers")
        require(max(signers) <= 3 * self.f, "a signer does not count")
        for signer, signature in votes:
            message = self.prefix(self.number, kind) + b"\0" + signer.to_bytes(4) + statement
            require(has_signed(self.replicas[signer], signature, message), "wrong signature")

    def root(self, proof: Proof) -> bytes:
        require(proof.position < proof.size, "the leaf is outside the range")
        height = (proof.position ^ proof.size).bit_length() - 1
        require(len(proof.path) == height + proof.size.bit_count() - 1, "wrong length of the path")
        peak = self.digest(LEAF, proof.leaf)
        for level, sibling in enumerate(proof.path[:height]):
            peak = self.digest(NODE, sibling + peak if proof.position >> level & 1 else peak + sibling)
        peaks = proof.path[height:]
        peaks.insert((proof.size >> (height + 1)).bit_count(), peak)
        return self.digest(ROOT, proof.size.to_bytes(8) + b"".join(peaks))

    def check_proof(self, call: str, verdict: bytes, proof: Proof) -> None:
        require(proof.group == self.group, "proof of another group")
        require(proof.configuration == self.number, "proof of another configuration")
        require(proof.operation == self.digest(OPERATION, call.encode()), "proof of another call")
        require(proof.result == self.digest(RESULT, verdict), "proof of another verdict")
        require(proof.ending == 0 and proof.batch <= proof.sequence, "invalid leaf")
        self.check_quorum(HISTORY, struct.pack(">QQ", proof.sequence, proof.size) + self.root(proof), proof.votes)

    def follow(self, step: Json) -> "Configuration":
        successor, succession = Configuration(unb64(step["configuration"])), protobuf(unb64(step["succession"]))
        fields = dict(succession)
        boundary, protocol, service = fields.get(2, 0), fields[3], fields[4]
        votes = [dict(protobuf(value)) for field, value in succession if field == 5]
        require(len(protocol) == len(service) == 32, "invalid succession")
        require((successor.number, successor.start) == (self.number + 1, boundary), "not the next configuration")
        statement = boundary.to_bytes(8) + self.digest(HANDOVER, protocol + service + successor.name)
        self.check_quorum(SUCCESSION, statement, [(vote.get(1, 0), vote[2]) for vote in votes])
        return successor


@dataclass(frozen=True)
class Failure:
    kind: str
    message: str

    def __str__(self) -> str:
        return f"{self.kind}: {self.message}"


class Answer:
    """A verdict with its proof. `outcome` is the output, a failure, or the reason why the call was not executed."""

    outcome: bytes | Failure | str

    def __init__(self, call: str, verdict: bytes, proof: bytes) -> None:
        self.call, self.verdict, self.proof = call, verdict, proof
        reader = Reader(verdict)
        self.time_ms, self.module = reader.number(8), reader.take(32)
        self.log_length, self.log_hash = reader.number(8), reader.take(32)
        match reader.number(1):
            case 0:
                self.outcome = reader.sized()
            case 1:
                self.outcome = Failure(reader.sized().decode(), reader.sized().decode())
            case 2:
                self.outcome = REASONS.get(reader.number(1), "unknown reason")
            case _:
                raise ValueError("unknown kind of outcome")
        reader.end()

    def receipt(self) -> Json:
        """Returns a short receipt, for `quorate verify --group`."""
        protected, payload, _ = map(unb64, self.call.split("."))
        header = json.loads(protected)
        agreed = datetime(1970, 1, 1) + timedelta(milliseconds=self.time_ms)
        outcome = self.outcome
        return {
            "group": header["aud"],
            "id": call_id(self.call),
            "caller": thumbprint(header["jwk"]),
            "function": header["fn"],
            **text_or_hex("input", payload),
            **(text_or_hex("output", outcome) if isinstance(outcome, bytes) else {"failure": vars(outcome)}),
            "read": header.get("read", False),
            "time": agreed.isoformat(timespec="milliseconds") + "Z",
            "module": self.module.hex(),
            "log_length": self.log_length,
            "log_hash": self.log_hash.hex(),
            "call": self.call,
            "verdict": b64(self.verdict),
            "proof": b64(self.proof),
            "chain": [],
        }


def text_or_hex(field: str, data: bytes) -> Json:
    try:
        return {field: data.decode()}
    except UnicodeDecodeError:
        return {f"{field}_hex": data.hex()}


def request(url: str, body: bytes | None, limit: int, deadline: float) -> Any:
    """Returns the JSON of a response of at most `limit` bytes. It follows no redirect."""
    target, timeout_s = urlsplit(url), min(REQUEST_TIMEOUT_S, deadline - time.monotonic())
    require(timeout_s > 0, "no time left")
    with closing(HTTPConnection(target.netloc, timeout=timeout_s)) as connection:
        connection.connect()
        # The socket's timeout starts again with each byte, so it does not stop a response that trickles.
        stream, finished = connection.sock, threading.Event()
        spawn(lambda: None if finished.wait(timeout_s) else stream.shutdown(socket.SHUT_RDWR))
        try:
            connection.request("GET" if body is None else "POST", target.path, body)
            with connection.getresponse() as response:
                data, buffer = bytearray(), bytearray(1 << 16)
                while count := response.readinto(buffer):
                    data += buffer[:count]
                    require(len(data) <= limit, "the response is too large")
        finally:
            finished.set()
    if response.status != 200:
        error = RejectedError if response.status in (400, 403, 413) else HTTPException
        raise error(f"unsigned status {response.status}: {data[:200].decode(errors='replace')!r}")
    return json.loads(data)


def spawn(function: Callable[..., T], *arguments: object) -> Future[T]:
    """Runs a function in a daemon thread. With an executor, a silent member could delay the program's exit."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Group:
    """The group of a group file. Changes of its members are kept beside that, in a file that ends with `.known`.

    A call takes at most `timeout_s`. After `patience_s` without an answer, it goes to the next member, too.
    """

    def __init__(self, path: str | Path, *, timeout_s: float = 60, patience_s: float = 1) -> None:
        self.timeout_s, self.patience_s = timeout_s, patience_s
        self._doubts_clock = False
        self._preferred_url = ""
        self._directories: dict[str, object] = {}  # by URL, so that no member can hide another's news
        self._memory = Path(f"{path}.known")
        self._lock = threading.Lock()  # for the chain, the configurations, the cards and their file
        self._chain: list[Json] = []
        try:
            file = json.loads(Path(path).read_text(encoding="utf-8-sig"))
            self.fingerprint = fingerprint(file).hex()
            self.configurations = [Configuration(first_configuration(file))]
            self._cards: dict[bytes, Json] = {}
            for card in file["members"]:
                self._take_card(card, self.configurations)
        except MALFORMED as error:
            raise ValueError(f"{path} is not a valid group file: {error}") from error
        self._load()

    def sign(self, key: Key, function: str, data: bytes = b"", *, read: bool = False, now_s: float = 0) -> str:
        """Returns a call that the group executes at most once, however often it is sent."""
        require(len(data) <= MAX_INPUT, f"the input has {len(data)} bytes; the limit is {MAX_INPUT}")
        expiry, nonce = int(now_s or time.time()) + CALL_LIFETIME_S, secrets.token_urlsafe(16)
        fields = {"typ": "quorate-call", "aud": self.fingerprint, "fn": function, "exp": expiry, "jti": nonce}
        return sign_jws(key, {**fields, "read": True} if read else fields, data)

    def time_s(self) -> float:
        """Returns the group's proven time. Ask again for each call, because that time can stand still."""
        return self._ask_members(self.sign(ed25519.Ed25519PrivateKey.generate(), "_status", read=True)).time_ms / 1000

    def send(self, call: str) -> Answer:
        """Returns a proven output or failure, or raises RefusedError or UnknownOutcomeError."""
        answer = self._ask_members(call.strip())  # Members prove a call without its final newline.
        if not isinstance(answer.outcome, str):
            return answer
        self._doubts_clock |= answer.outcome in ("expired", "forgotten", "too early")
        if answer.outcome in ("expired", "invalid", "no voter", "no caller"):
            raise RefusedError(call, answer.outcome)
        raise UnknownOutcomeError(call, answer.outcome)

    def call(self, key: Key, function: str, data: bytes = b"") -> Answer:
        return self.send(self.sign(key, function, data, now_s=self._now_s()))

    def read(self, function: str, data: bytes = b"", key: Key | None = None) -> Answer:
        key = key or ed25519.Ed25519PrivateKey.generate()
        return self.send(self.sign(key, function, data, read=True, now_s=self._now_s()))

    def _now_s(self) -> float:
        try:
            return self.time_s() if self._doubts_clock else time.time()
        except UnknownOutcomeError:
            return time.time()  # A caller who retries has to get its own call in the error.

    def refresh(self) -> None:
        """Asks all members for changes. Call it once an hour, because one member could withhold a move."""
        deadline = time.monotonic() + self.timeout_s
        wait([spawn(self._fetch_directory, url, deadline) for url in self.urls()], self.timeout_s)

    def urls(self) -> list[str]:
        """Returns where the members are, and the former ones while the card of a present one is missing."""
        with self._lock:
            present = self.configurations[-1].replicas
            complete = all(replica in self._cards for replica in present)
            cards = [card for replica, card in self._cards.items() if replica in present or not complete]
        return [
            card["url"].rstrip("/") if card.get("url", "").startswith("http://") else f"http://{card['address']}"
            for card in cards
        ]

    def _ask_members(self, call: str) -> Answer:
        deadline = time.monotonic() + self.timeout_s
        patience_s = self.patience_s + len(call) // (512 << 10)
        pending: dict[Future[Answer], str] = {}
        lookups: dict[str, Future[None]] = {}
        faults: dict[str, Exception] = {}
        asked: set[str] = set()  # in this round
        while (left_s := deadline - time.monotonic()) > 0:
            if unasked := [url for url in self.urls() if url not in asked]:
                url = self._preferred_url if self._preferred_url in unasked else unasked[0]
                asked.add(url)
                pending[spawn(self._ask, url, call, deadline)] = url
            else:
                rejections = sum(isinstance(faults.get(url), RejectedError) for url in self.urls())
                unreachable = sum(isinstance(faults.get(url), OSError) for url in self.urls())
                if rejections > self.configurations[-1].f and rejections + unreachable == len(self.urls()):
                    break
                for url in self.urls():
                    if url not in lookups or lookups[url].done():
                        lookups[url] = spawn(self._fetch_directory, url, deadline)
                time.sleep(min(ROUND_PAUSE_S, left_s))
                asked = set(pending.values())
            for future in wait(pending, min(patience_s, left_s) if unasked else 0, FIRST_COMPLETED).done:
                url = pending.pop(future)
                try:
                    answer = future.result()
                except FAULTS as error:
                    log.info("%r: %s", url, error)
                    faults[url] = error
                else:
                    self._preferred_url = url
                    return answer
        raise UnknownOutcomeError(call, "; ".join(f"{url!r}: {faults.get(url, 'no answer')}" for url in self.urls()))

    def _ask(self, url: str, call: str, deadline: float) -> Answer:
        response = request(f"{url}/v1/calls", call.encode(), MAX_RESPONSE, deadline)
        verdict, encoded, directory = unb64(response["verdict"]), unb64(response["proof"]), response.get("directory")
        proof = Proof(encoded)
        if proof.configuration > self.configurations[-1].number or directory != self._directories.get(url):
            with suppress(*FAULTS):
                self._fetch_directory(url, deadline)
                self._directories[url] = directory
        self.configurations[-1].check_proof(call, verdict, proof)
        answer = Answer(call, verdict, encoded)
        require(answer.outcome != "busy", "the member is busy")
        return answer

    def _fetch_directory(self, url: str, deadline: float) -> None:
        directory = request(f"{url}/v1/group", None, MAX_DIRECTORY, deadline)
        chain, cards = directory["chain"], directory["cards"][:MAX_CARDS]
        with self._lock:
            before = len(self._chain), dict(self._cards)
            with suppress(*MALFORMED):
                self._take_steps(chain)
            for card in cards:
                with suppress(*MALFORMED):
                    self._take_card(card, self.configurations[-1:])
            if (len(self._chain), self._cards) != before:
                self._save()

    def _take_steps(self, chain: list[Json]) -> None:
        for step in chain[len(self._chain) :]:
            require(len(step["configuration"]) + len(step["succession"]) <= MAX_STEP, "the step is too large")
            self.configurations.append(self.configurations[-1].follow(step))
            self._chain.append({field: step[field] for field in ("configuration", "succession")})

    def _take_card(self, card: Json, configurations: list[Configuration]) -> None:
        replica = unb64(card["replica"])
        require(any(replica in each.replicas for each in configurations), "card of a stranger")
        require(has_signed(replica, unb64(card["signature"]), card_statement(card)), "forged card")
        known = self._cards.get(replica)
        if known is None or (known["name"] == card["name"] and known["issued_ms"] < card["issued_ms"]):
            self._cards[replica] = card

    def _load(self) -> None:
        try:
            with suppress(FileNotFoundError):
                stored = json.loads(self._memory.read_bytes())
                self._take_steps(stored["chain"])
                for card in stored["cards"]:
                    self._take_card(card, self.configurations)
        except MALFORMED as error:
            raise ValueError(f"{self._memory} is damaged or belongs to another group: {error}") from error

    def _save(self) -> None:
        draft = Path(f"{self._memory}.{secrets.token_hex(4)}")
        try:
            self._load()  # Another process may have learned more.
            with draft.open("wb") as file:
                file.write(compact({"chain": self._chain, "cards": list(self._cards.values())}))
                file.flush()
                os.fsync(file.fileno())
            draft.replace(self._memory)
        except (OSError, ValueError) as error:
            log.warning("cannot remember the members: %s", error)


def main() -> int:
    parser = argparse.ArgumentParser(description="Calls a function of a Quorate group and prints the proven output.")
    parser.add_argument("group", metavar="GROUP", help="the group file")
    parser.add_argument("function", metavar="FUNCTION")
    parser.add_argument("input", metavar="INPUT", nargs="?", default="", type=os.fsencode)
    parser.add_argument("--key", metavar="FILE", help="signs with this key; without it, the call is a read")
    parser.add_argument("--receipt", metavar="FILE", type=Path, help="writes a short receipt")
    options = parser.parse_intermixed_args()
    try:
        group = Group(options.group)
        key = ed25519.Ed25519PrivateKey.generate() if options.key is None else load_key(options.key)
        call = group.sign(key, options.function, options.input, read=options.key is None)
    except (OSError, ValueError) as error:
        parser.error(str(error))
    try:
        answer = group.send(call)
    except RefusedError as error:
        parser.exit(2, f"{error}\n")
    except (UnknownOutcomeError, KeyboardInterrupt) as error:
        parser.exit(4, f"{str(error) or 'the outcome is unknown'}\nIt is safe to send this call again:\n{call}\n")
    if options.receipt:
        try:
            options.receipt.write_text(json.dumps(answer.receipt(), indent=2) + "\n")
        except OSError as error:
            print(f"cannot write the receipt: {error}\n{json.dumps(answer.receipt())}", file=sys.stderr)
    if isinstance(answer.outcome, bytes):
        sys.stdout.buffer.write(answer.outcome + b"\n")
        return 0
    print(answer.outcome, file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
