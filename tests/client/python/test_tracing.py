"""Requests carry the caller's OpenTelemetry span. The programs use the real SDK."""

import json
import textwrap
import unittest

from node import FULL_PYTHON, api, output_of
from stub_server import Stub, relay

PRELUDE = """
import asyncio, json
from contextlib import contextmanager, suppress
import ankylo
from opentelemetry import propagate
from opentelemetry.sdk.trace import TracerProvider, sampling

headers = {}

@contextmanager
def span(name, sampler=sampling.ALWAYS_ON):
    with TracerProvider(sampler).get_tracer("test").start_as_current_span(name):
        carrier = {}
        propagate.inject(carrier)
        headers[carrier["traceparent"]] = name
        yield
"""


def traced(code, respond=relay):
    """Run a program. Return its requests, each with the name of the span in its header."""
    with Stub(respond) as stub:
        program = f"{PRELUDE}url = {stub.url!r}\n{textwrap.dedent(code)}print(json.dumps(headers))"
        names = {None: None, **json.loads(output_of(program, python=FULL_PYTHON))}
        return [(one, names[one.headers.get("traceparent")]) for one in stub.requests]


def keys_of(request):
    body = json.loads(request.body)
    return "".join(one["key"][-1] for one in body.get("operations") or body["mutations"])


class Tracing(unittest.TestCase):
    def test_every_attempt_of_a_blocking_call_has_its_span(self):
        attempts = iter([lambda _: None])
        requests = traced(
            """
            with connect(url) as db:
                with span("first"):
                    db.get("tracing:a")
                    db.set("tracing:b", 1)
                with span("unsampled", sampling.ALWAYS_OFF):
                    db.get("tracing:c")
                db.get("tracing:d")
            """,
            lambda request: next(attempts, relay)(request),
        )
        found = [(keys_of(request), name) for request, name in requests]
        self.assertEqual(found[:2], [("a", "first")] * 2)
        self.assertEqual(
            set(found), {("a", "first"), ("b", "first"), ("c", "unsampled"), ("d", None)}
        )

    def test_only_the_calls_of_one_sampled_span_share_a_batch(self):
        requests = traced("""
            async def main():
                async def calls(call, name, keys, *sampler):
                    with span(name, *sampler):
                        await asyncio.gather(*(call(f"tracing:{key}") for key in keys))

                async with connect(url, "ankylo.asyncio") as db:
                    db._key_calls._slack = 60
                    for call in (db.get, db.delete):
                        await asyncio.gather(
                            calls(call, "first", "ab"),
                            calls(call, "second", "cd"),
                            calls(call, "alone", "e"),
                            calls(call, "unsampled", "fg", sampling.ALWAYS_OFF),
                            calls(call, "unsampled too", "hi", sampling.ALWAYS_OFF),
                        )

            asyncio.run(main())
            """)
        for op in (b'"get"', b'"delete"'):
            self.assertEqual(
                {(keys_of(request), name) for request, name in requests if op in request.body},
                {("ab", "first"), ("cd", "second"), ("e", "alone"), ("fghi", "unsampled")},
            )

    def test_background_tasks_leave_the_trace_that_started_them(self):
        def respond(request):
            if request.method == "PUT" and request.path.startswith("/v1/leases/"):
                api.put("/v1/kv/tracing:renewed", json=True)
            return None if request.path.startswith("/v1/watch") else relay(request)

        requests = traced(
            """
            async def main():
                handled = asyncio.Event()

                async def handle(job):
                    with span("handler"):
                        await db.get("tracing:a")
                    handled.set()

                async with connect(url, "ankylo.asyncio") as db:
                    with span("start"):
                        await db.enqueue("tracing", 1)
                        async with db.lease(1), db.work("tracing", handle):
                            await handled.wait()
                            while not await db.get("tracing:renewed"):
                                await asyncio.sleep(0.05)
                async with connect(url, "ankylo.asyncio", timeout=1) as db:
                    with span("start"), suppress(ankylo.UnavailableError):
                        async with db.watch(prefix="tracing:") as watch:
                            await anext(watch)

            asyncio.run(main())
            """,
            respond,
        )

        def spans_of(part):
            return {name for request, name in requests if part in request.path}

        self.assertEqual([spans_of("/take"), spans_of("/watch")], [{None}, {None}])
        self.assertIsNone([name for one, name in requests if one.method == "PUT"][-1])
        self.assertEqual(requests[0][1], "start")
        self.assertEqual({name for one, name in requests if b"tracing:a" in one.body}, {"handler"})

    def test_the_client_does_not_import_opentelemetry(self):
        program = """
            import importlib.util, sys
            connect().get("tracing:a")
            print("opentelemetry" in sys.modules, bool(importlib.util.find_spec("opentelemetry")))
            """
        self.assertEqual(output_of(program, python=FULL_PYTHON), "False True")
