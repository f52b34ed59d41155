"""Compares the client's reader with `http.client` on generated and on damaged responses."""

import gc
import gzip
import http.client
import io
import os
import random
import re
import signal
import time
import unittest
import weakref
from types import SimpleNamespace

from ankylo._transport.http1 import ProtocolError, ResponseReader, endpoint_of
from node import IS_SWEEP, PATIENCE

CASE_COUNT = 100_000 if IS_SWEEP else 2000
SEED = os.environ.get("ANKYLO_TEST_SEED", "1")
PIECES = [b"\r\n", b"\r\n\r\n", b"\n", b"\r", b"0", b"f", b" ", b"\t", b":", b";", b"-", b"\0"]
PIECES += [b"\xb2", b"\x85", b"+", b"_", b"HTTP/1.1 200 OK\r\n", b"Content-Length: 2\r\n"]
PIECES += [b"Transfer-Encoding: chunked\r\n"]
OK = b"HTTP/1.1 200 OK\r\n"


def generate(draw):
    status = draw.choice([200, 200, 200, 204, 304, 404, 503])
    parts = [b"".join(draw.choices(PIECES, k=draw.randint(1, 9))) for _ in range(draw.randrange(4))]
    fields = [b"A: 1", b"a:\t2 ", b"Empty:", b"B: \xe9: x", b"Connection: Close"]
    fields, body = draw.sample(fields, draw.randrange(5)), b"".join(parts)
    framing = draw.choice(["length", "chunks", "close"])
    if status in (204, 304):
        body = b""
    elif framing == "length":
        fields.append(draw.choice([b"Content-Length: %d", b"content-length:0%d"]) % len(body))
    elif framing == "chunks":
        fields.append(b"Transfer-Encoding: " + draw.choice([b"chunked", b"Chunked"]))
        sizes = [b"%x", b"00%X", b"%x;a=b", b"%x "]
        body = b"".join(draw.choice(sizes) % len(one) + b"\r\n%b\r\n" % one for one in parts)
        body += draw.choice([b"0\r\n\r\n", b"0\r\nTrailer: 1\r\n\r\n"])
    draw.shuffle(fields)
    line = draw.choice([b"HTTP/1.1 %d Some text", b"HTTP/1.1 %d", b"HTTP/1.0 %d "]) % status
    interim = draw.choice([b"", b"", b"HTTP/1.1 100 Continue\r\nC: 1\r\n\r\n"])
    return interim + b"\r\n".join([line, *fields, b"", body])


def damage(draw, data):
    at = draw.randrange(len(data) + 1)
    inserted = draw.choice([b"", draw.randbytes(1), draw.choice(PIECES)])
    return data[:at] + inserted + data[at + draw.choice([0, 0, 1, 1, 2, len(data)]) :]


def ours(data, step):
    parser = ResponseReader()
    try:
        body = b"".join(parser.feed(data[at : at + step]) for at in range(0, len(data), step))
        is_reusable = parser.is_reusable
        return parser.status, parser.headers, body + parser.feed(b""), is_reusable
    except ProtocolError:
        return None


def theirs(data):
    class Reader(io.BytesIO):
        def close(self):
            pass

    # Empty lines may precede each message, so the recursion below skips the status 100 too.
    data = re.sub(rb"\A(HTTP/... )100", rb"\g<1>102", data.lstrip(b"\r\n"))
    reader = Reader(data)
    response = http.client.HTTPResponse(SimpleNamespace(makefile=lambda *_: reader))
    response.begin()
    # Where `http.client` departs from RFC 9112: it skips only the interim status 100, keeps the
    # spaces after a coding and folded lines, and reads chunks even if the status allows no body.
    if response.status < 200:
        return theirs(reader.read())
    headers = {
        name.lower(): ", ".join(
            re.sub(r"\r?\n[ \t]+", " ", one).strip(" \t") for one in response.headers.get_all(name)
        )
        for name in response.headers
    }
    if response.status in (204, 304):
        response.chunked = False
    elif not response.chunked and headers.get("transfer-encoding", "").lower() == "chunked":
        response.chunked, response.chunk_left = True, None
    is_last = "close" in headers.get("connection", "").lower() or response.version == 10
    is_delimited = response.chunked or response.length is not None
    body, surplus = response.read(), reader.read().strip(b"\r\n")
    return response.status, headers, body, is_delimited and not (is_last or surplus)


def theirs_if_comparable(data):
    """RFC 9112 leaves a choice for a bare carriage return, and for space after the status line.

    `http.client` also fails on other versions and on some control characters in the reason.
    """
    heads = re.match(rb"(?s)([\r\n]*HTTP/... 1.*?\n\r?\n)*[\r\n]*.*?(\n\r?\n|$)", data)[0]
    if re.search(rb"\r(?!\n)|HTTP/[02]|HTTP/.*(\n[ \t]|[\x1c-\x1f])", heads):
        return None
    return theirs(data)


def essentials(result):
    """A folded line keeps its own white space in httptools."""
    status, headers, body, _ = result
    return status, {name: value.split() for name, value in headers.items()}, body


class Responses(unittest.TestCase):
    def test_valid_responses_parse_as_in_the_standard_library(self):
        draw = random.Random(SEED)
        for _ in range(CASE_COUNT):
            data = generate(draw)
            self.assertEqual(ours(data, draw.choice([1, 2, 7, 50, 9999])), theirs(data), data)

    def test_damaged_responses_are_rejected_or_parse_as_in_the_standard_library(self):
        draw, accepted_count = random.Random(SEED), 0
        for _ in range(2 * CASE_COUNT):
            data = generate(draw)
            for _ in range(draw.randint(1, 2)):
                data = damage(draw, data)
            result, stepped = ours(data, 9999), ours(data, draw.choice([1, 3, 20]))
            self.assertEqual(stepped and stepped[:3], result and result[:3], data)
            if result and (expected := theirs_if_comparable(data)):
                accepted_count += 1
                self.assertEqual(essentials(result), essentials(expected), data)
                self.assertLessEqual(result[3], expected[3], data)
        self.assertGreater(accepted_count, CASE_COUNT / 4)

    def test_ambiguous_and_endless_responses_are_rejected_before_their_end(self):
        for data in [
            b"-ERR unknown command",
            b"HTTP/1.1 101 Switching\r\n\r\n",
            OK + b"a: b\r\n" * 20_000,
            OK + b"content-length: 1\r\ncontent-length: 2\r\n\r\n",
            OK + b"content-length: " + b"9" * 5000 + b"\r\n\r\n",
            OK + b"content-length: 1\r\ntransfer-encoding: chunked\r\n\r\n",
            OK + b"transfer-encoding: chunked\r\n\r\n2\r\na\r\n0\r\n\r\n",
            OK + b"transfer-encoding: gzip, chunked\r\n\r\n",
            OK + b"transfer-encoding: chunked\r\n\r\n" + b"0" * 200_000,
            OK + b"content-encoding: gzip\r\n\r\nplain",
        ]:
            self.assertRaises(ProtocolError, ResponseReader().feed, data)

    def test_a_compressed_body_is_decompressed(self):
        data = OK + b"content-encoding: gzip\r\n\r\n" + gzip.compress(b"text" * 99)
        self.assertEqual(ours(data, 3)[2], b"text" * 99)

    def test_a_compressed_body_that_is_cut_is_rejected(self):
        body = gzip.compress(b"text" * 99)
        for length in range(1, len(body)):
            for framing in (b"", b"content-length: %d\r\n" % length):
                head = OK + framing + b"content-encoding: gzip\r\n\r\n"
                self.assertIsNone(ours(head + body[:length], 3))
        self.assertEqual(ours(b"HTTP/1.1 304 \r\ncontent-encoding: gzip\r\n\r\n", 3)[0], 304)

    def test_a_proxy_may_fold_a_header(self):
        for field in (b"a: b c", b"a: b\r\n\tc", b"a: b\n  c"):
            _, headers, *rest = ours(OK + field + b"\r\ncontent-length: 2\r\n\r\nok", 3)
            self.assertEqual((headers["a"].split(), *rest), (["b", "c"], b"ok", True))

    def test_only_a_body_without_a_length_or_chunks_ends_with_its_connection(self):
        self.assertEqual(ours(OK + b"\r\nok", 3)[2:], (b"ok", False))
        for field in (b"content-length: 9", b"content-length : 9", b"transfer-encoding: chunked"):
            self.assertIsNone(ours(OK + field + b"\r\n\r\n2\r\nok\r\n", 3), field)

    def test_a_surplus_response_changes_nothing_but_ends_the_connection(self):
        first = OK + b"content-length: 1\r\n\r\n1"
        for surplus in (first, b"H", b"?"):
            self.assertEqual(
                ours(first + surplus, 999), (200, {"content-length": "1"}, b"1", False)
            )

    def test_the_exception_of_a_signal_handler_passes_through_the_parser(self):
        class Interrupted(ResponseReader):
            def on_header(self, *_):
                raise raised

        for raised in (KeyboardInterrupt(), SystemExit(), RuntimeError("a task's time limit")):
            with self.assertRaises(BaseException) as caught:
                Interrupted().feed(OK + b"a: b\r\n\r\n")
            self.assertIs(caught.exception, raised)

    def test_a_signal_handlers_exception_passes_while_another_is_being_handled(self):
        for callback in (
            "on_message_begin",
            "on_header",
            "on_headers_complete",
            "on_message_complete",
        ):
            for raised in (KeyboardInterrupt(), SystemExit(3), RuntimeError("a time limit")):

                def fail(*_, raised=raised):
                    raise raised

                reader = type("Interrupted", (ResponseReader,), {callback: fail})()
                try:
                    raise KeyError("the caller's")
                except KeyError:
                    with self.assertRaises(BaseException) as caught:
                        reader.feed(OK + b"content-length: 0\r\n\r\n")
                self.assertIs(caught.exception, raised, callback)

    def test_no_signal_is_lost_wherever_it_arrives(self):
        def interrupt(*_):
            raise KeyboardInterrupt

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, interrupt))
        data = OK + b"a: b\r\n" * 5 + b"content-length: 2\r\n\r\nok"
        for turn in range(300):
            try:
                raise KeyError("the caller's")
            except KeyError:
                with self.assertRaises(KeyboardInterrupt):
                    deadline = time.monotonic() + PATIENCE
                    signal.setitimer(signal.ITIMER_REAL, 0.0002 + turn / 1e6)
                    while time.monotonic() < deadline:
                        ResponseReader().feed(data)

    def test_an_exception_that_the_caller_is_handling_is_not_raised_again(self):
        empty = OK + b"content-length: 0\r\n\r\n"
        try:
            raise KeyError("the caller's")
        except KeyError:
            self.assertEqual(ours(empty + empty, 999)[0], 200)
            for data in (b"HTTP/1.1 101 Switching\r\n\r\n", b"-ERR"):
                self.assertRaises(ProtocolError, ResponseReader().feed, data)

    def test_a_complete_response_is_freed_without_the_collector(self):
        gc.disable()
        self.addCleanup(gc.enable)
        reader = ResponseReader()
        reader.feed(OK + b"content-length: 2\r\n\r\nok")
        reader = weakref.ref(reader)
        self.assertIsNone(reader())

    def test_urls_become_hosts_and_paths(self):
        self.assertEqual(endpoint_of("HTTPS://[::1]/ü"), ("::1", 443, True, "[::1]", "/%C3%BC"))
        self.assertEqual(endpoint_of("http://straße.test").host, "xn--strae-oqa.test")
        self.assertEqual(endpoint_of("http://Bücher.test:81").authority, "xn--bcher-kva.test:81")
