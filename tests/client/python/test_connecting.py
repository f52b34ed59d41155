"""Tests the opening of connections: whom the client trusts, and how long each step may take."""

import asyncio
import math
import os
import pickle
import socket
import tempfile
import threading
import time
import unittest
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch

import httpx

import ankylo
import ankylo.asyncio
from ankylo._core.failures import kind_of
from ankylo._core.runtime import HttpRequest
from ankylo._transport import addresses, httpx_adapter
from node import NO_AUTHORITIES, PATIENCE
from stub_server import AUTHORITY, CERTIFICATES, Stub, message

DONE = message(200, {"versionstamp": "1"})
CLIENTS = (ankylo.Client, ankylo.asyncio.Client)


def write(db):
    """Write with either client, and close it."""

    async def main():
        async with db:
            return await db.set("k", 1)

    if isinstance(db, ankylo.asyncio.Client):
        return asyncio.run(main())
    with db:
        return db.set("k", 1)


class CountingStub(Stub):
    connection_count = 0

    def verify_request(self, *_):
        self.connection_count += 1
        return True


def secure_stub():
    return CountingStub(lambda _: DONE, is_secure=True)


@contextmanager
def dead_address():
    """Return an address that never replies: Linux drops connection requests to a full backlog."""
    with ExitStack() as stack:
        address = stack.enter_context(
            socket.create_server(("127.0.0.1", 0), backlog=0)
        ).getsockname()
        for _ in range(4):
            filler = stack.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(address)
        yield address


def resolving(find):
    """Give every name the addresses that a function returns."""

    def getaddrinfo(_host, _port, _family=0, type=0, _proto=0, flags=0):
        if flags & socket.AI_NUMERICHOST:
            raise socket.gaierror
        return [(socket.AF_INET, type, 0, "", one) for one in find()]

    return patch("socket.getaddrinfo", getaddrinfo)


class Authorities(unittest.TestCase):
    def test_a_ca_comes_from_the_option_or_else_the_variable(self):
        with secure_stub() as stub:
            for create in CLIENTS:
                with patch.dict(os.environ, ANKYLO_TLS_CA=AUTHORITY):
                    self.assertEqual(write(create(stub.url, timeout=PATIENCE)), "1")
                with patch.dict(os.environ, ANKYLO_TLS_CA="missing"):
                    for tls_ca in (AUTHORITY, Path(AUTHORITY), Path(AUTHORITY).read_text()):
                        db = create(stub.url, timeout=PATIENCE, tls_ca=tls_ca)
                        self.assertEqual(write(pickle.loads(pickle.dumps(db))), "1")
                    with self.assertRaisesRegex(
                        ankylo.UnavailableError, "ANKYLO_TLS_CA is not used"
                    ):
                        write(create(stub.url, timeout=PATIENCE))

    def test_the_variable_may_name_a_file_in_any_encoding_that_the_cli_reads(self):
        with secure_stub() as stub, tempfile.TemporaryDirectory() as folder:
            path = Path(folder, "ca.pem")
            for encoding in ("utf-8-sig", "utf-16", "utf-16-be"):
                path.write_text(Path(AUTHORITY).read_text(), encoding, newline="\r\n")
                with self.subTest(encoding), patch.dict(os.environ, ANKYLO_TLS_CA=str(path)):
                    self.assertEqual(write(ankylo.Client(stub.url, timeout=PATIENCE)), "1")

    def test_a_ca_that_would_have_no_effect_is_rejected(self):
        wrong = [{"tls_ca": one} for one in ("", "missing", 7, __file__, CERTIFICATES / "key")]
        wrong.append({"tls_ca": AUTHORITY, "ssl_context": NO_AUTHORITIES})
        wrong.append({"tls_ca": AUTHORITY, "transport": httpx.MockTransport(print)})
        for options in wrong:
            with self.subTest(options), self.assertRaisesRegex(ankylo.InvalidError, "tls_ca"):
                ankylo.Client("https://127.0.0.1", **options)

    def test_after_a_certificate_error_each_node_is_tried_once(self):
        setups = [(create, {"ssl_context": NO_AUTHORITIES}) for create in CLIENTS]
        setups.append((CLIENTS[0], {"transport": httpx.HTTPTransport(verify=NO_AUTHORITIES)}))
        setups.append((CLIENTS[1], {"transport": httpx.AsyncHTTPTransport(verify=NO_AUTHORITIES)}))
        for create, options in setups:
            with self.subTest(create, **options), secure_stub() as first, secure_stub() as second:
                with self.assertRaisesRegex(ankylo.UnavailableError, "Nothing was sent.*tls_ca"):
                    write(create([first.url, second.url], timeout=PATIENCE, **options))
                self.assertEqual((first.connection_count, second.connection_count), (1, 1))

    def test_a_node_that_responds_keeps_the_retries_going(self):
        for create in CLIENTS:
            busy = message(503, {"code": "no_leader", "retryable": True})
            responses = [DONE, busy, busy]
            with secure_stub() as untrusted, Stub(lambda _, r=responses: r.pop()) as other:
                db = create(
                    [untrusted.url, other.url], timeout=PATIENCE, ssl_context=NO_AUTHORITIES
                )
                self.assertEqual(write(db), "1")

    def test_a_certificate_error_does_not_hide_an_attempt_in_doubt(self):
        for create in CLIENTS:
            with secure_stub() as untrusted, Stub(lambda _: None) as lossy:
                db = create(
                    [untrusted.url, lossy.url], timeout=PATIENCE, ssl_context=NO_AUTHORITIES
                )
                with self.assertRaisesRegex(ankylo.UnknownOutcomeError, "may have been.*tls_ca"):
                    write(db)


class Deadlines(unittest.TestCase):
    def test_dead_addresses_leave_time_for_a_live_one(self):
        with dead_address() as dead, Stub(lambda _: DONE) as stub:
            found = [(socket.AF_INET, 0, 0, "", one) for one in (dead, dead, stub.server_address)]
            with addresses.connect_first(found, time.monotonic() + PATIENCE) as connection:
                self.assertEqual(connection.getpeername(), stub.server_address)
            with resolving(lambda: [dead, dead, stub.server_address]):
                for create in CLIENTS:
                    self.assertEqual(write(create("http://db.test", timeout=PATIENCE)), "1")

    def test_all_addresses_share_one_deadline(self):
        def wait(_pending, timeout):
            waits.append(timeout)
            return []

        waits = []
        with (
            dead_address() as dead,
            patch.object(addresses, "now", lambda: sum(waits)),
            patch.object(addresses, "_settled", wait),
            self.assertRaises(TimeoutError),
        ):
            addresses.connect_first([(socket.AF_INET, 0, 0, "", dead)] * 8, 1)
        self.assertEqual(waits, [0.125] * 8)

    def test_a_stalled_lookup_times_out_and_serves_a_later_attempt(self):
        def find():
            lookups.append(1)
            released.wait()
            return [stub.server_address]

        lookups, released = [], threading.Event()
        self.addCleanup(released.set)
        with Stub(lambda _: DONE) as stub, resolving(find):
            for options in ({}, {"transport": httpx.HTTPTransport(verify=NO_AUTHORITIES)}):
                with self.assertRaises(ankylo.AnkyloError) as caught:
                    write(ankylo.Client("http://slow.test", timeout=0.3, **options))
                self.assertEqual(kind_of(caught.exception), "timeout")
            released.set()
            self.assertEqual(write(ankylo.Client("http://slow.test", timeout=PATIENCE)), "1")
        self.assertEqual(len(lookups), 1)

    def test_the_steps_of_httpx_through_a_proxy_share_one_deadline(self):
        def limit(time, event, **arguments):
            with patch("time.monotonic", lambda: time):
                opening.limit_blocking(event, arguments)
            return arguments.get("timeout", timeouts.get("read"))

        request, timeouts = HttpRequest("GET", "", "", {}, bytes, 20, 8, math.inf), {}
        with patch("time.monotonic", lambda: 0):
            opening = httpx_adapter._Opening(request, timeouts)
        tunnel, inner = (type("Request", (), {"method": one}) for one in (b"CONNECT", b"GET"))
        with resolving(lambda: [("127.0.0.1", 1)] * 4):
            self.assertEqual(limit(0, "connection.connect_tcp.started", host="p.test", port=1), 2)
        self.assertEqual(limit(3, "http11.send_request_headers.started", request=tunnel), 5)
        self.assertEqual(limit(7, "proxy.start_tls.started"), 1)
        self.assertEqual(limit(8, "http11.send_request_headers.started", request=inner), 20)

    def test_httpx_uses_its_share_of_the_deadline_for_each_address(self):
        def create_connection(_address, timeout, **_):
            timeouts.append(timeout)
            raise TimeoutError

        timeouts = []
        transport = httpx.HTTPTransport(verify=NO_AUTHORITIES)
        with (
            resolving(lambda: [("127.0.0.1", 1)] * 4),
            patch("socket.create_connection", create_connection),
            self.assertRaises(ankylo.AnkyloError),
        ):
            ankylo.Client("http://four.test", timeout=0.8, transport=transport).get("k")
        self.assertLessEqual(timeouts[0], 0.2)
