"""Concurrent tasks share requests, and each keeps its own result, deadline and cancellation."""

import asyncio
import itertools
import json
import time
import unittest
from contextvars import ContextVar
from unittest.mock import patch

import httpx

import ankylo
import ankylo.asyncio
import virtual_time
from ankylo._transport.asyncio_stream import AsyncioStream
from node import NO_AUTHORITIES, PATIENCE, TOKEN, URL

NO_LEADER = {"status": 503, "code": "no_leader", "retryable": True}
APPLIED = {"status": 200, "versionstamp": "1"}


def operations_of(request):
    body = json.loads(request.content)
    return body.get("operations") or body["mutations"]


def keys_of(request):
    return "".join(one["key"] for one in operations_of(request))


async def outcomes(*calls):
    results = await asyncio.gather(*calls, return_exceptions=True)
    return [type(one).__name__ if isinstance(one, BaseException) else one for one in results]


class OnANode(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.node = httpx.AsyncHTTPTransport(verify=NO_AUTHORITIES)
        self.addAsyncCleanup(self.node.aclose)
        self.requests, self.faults, self.key = [], [], self._testMethodName
        transport = httpx.MockTransport(self.handle)
        self.db = ankylo.asyncio.Client(URL, token=TOKEN, timeout=PATIENCE, transport=transport)
        # A busy machine must not split a batch.
        self.db._key_calls._slack = PATIENCE
        await self.db.set(self.key, 0)

    async def handle(self, request):
        self.requests.append(request)
        return await (self.faults.pop(0) if self.faults else self.forward)(request)

    async def forward(self, request):
        request.extensions["timeout"], request.headers["ankylo-timeout"] = {}, "60s"
        response = await self.node.handle_async_request(request)
        await response.aread()
        return response

    async def test_tasks_share_bounded_requests(self):
        db, keys = self.db, [f"{self.key}/{number}" for number in range(100)]
        self.requests.clear()
        versions = await outcomes(*(db.set(key, key) for key in keys))
        entries = await outcomes(*map(db.get_entry, keys))
        self.assertEqual(
            [(one.value, one.version) for one in entries], [*zip(keys, versions, strict=True)]
        )
        await outcomes(*(db.set(key, "x" * 30_000) for key in keys[:4]))
        self.assertEqual([len(operations_of(one)) for one in self.requests], [64, 36, 64, 36, 2, 2])

    async def test_a_refusal_concerns_only_its_own_call(self):
        db, key = self.db, self.key
        results = await outcomes(
            db.set(key * 99, 1),
            db.set(f"{key}a", 1, lease="0" * 8),
            db.delete(key),
            db.delete(f"{key}b"),
            db.get(key * 99),
            db.get(f"{key}c", 7),
        )
        self.assertEqual(results, ["InvalidError", "GoneError", True, False, "InvalidError", 7])

    async def test_a_retry_applies_the_others_once_and_a_cancelled_write_never(self):
        async def check(fate, cancelled):
            keys, held = [f"{self.key}/{fate}{cancelled}/{number}" for number in range(4)], []
            to_cancel = list(cancelled)

            async def fail(request):
                if fate in ("applied", "applied and refused"):
                    await self.forward(request)
                held.append(request)
                tasks[to_cancel.pop()].cancel()
                if "refused" in fate:
                    return httpx.Response(503, json=NO_LEADER)
                raise httpx.ReadError("planned")

            # After a failure, the first attempt of a write only asks for the retry scope.
            await self.db.set(self.key, 0)
            self.faults = [fail] * len(cancelled)
            tasks = [asyncio.create_task(self.db.set(key, 1)) for key in keys]
            results = await outcomes(*tasks)
            for request in held if fate == "delayed" else ():
                await self.forward(request)
            for number, key in enumerate(keys):
                versions = [one.version async for one in self.db.history(key)]
                if number in cancelled:
                    self.assertEqual(
                        (results[number], len(versions)), ("CancelledError", "applied" in fate)
                    )
                else:
                    self.assertEqual(versions, [results[number]])

        fates = ("delayed", "refused", "applied", "applied and refused")
        for fate, cancelled in itertools.product(fates, ([0], [2], [0, 3])):
            with self.subTest(fate, cancelled=cancelled):
                await check(fate, cancelled)

    async def test_a_write_that_is_cancelled_while_its_batch_connects_is_not_applied(self):
        async def cancel_and_connect(*args, connect=AsyncioStream.connect):
            tasks[0].cancel()
            return await connect(*args)

        async with ankylo.asyncio.Client(URL, token=TOKEN, timeout=PATIENCE) as db:
            db._key_calls._slack = PATIENCE
            await db.set(self.key, 0)
            for count in (1, 3):
                keys = [f"{self.key}/{count}/{number}" for number in range(count)]
                db._connection.runtime._pools().clear()
                with patch.object(AsyncioStream, "connect", cancel_and_connect):
                    tasks = [asyncio.create_task(db.set(key, 1)) for key in keys]
                    await outcomes(*tasks)
                self.assertEqual(await db.get_many(keys), [None, 1, 1][:count])

    async def test_a_cancelled_write_does_not_follow_a_redirect(self):
        async def redirect(_request):
            tasks[0].cancel()
            return httpx.Response(307, headers={"location": "/v1/batch"})

        keys, self.faults = [f"{self.key}/{number}" for number in range(3)], [redirect]
        tasks = [asyncio.create_task(self.db.set(key, 1)) for key in keys]
        await outcomes(*tasks)
        self.assertEqual(await self.db.get_many(keys), [None, 1, 1])

    async def test_a_write_that_ran_instead_of_learning_its_scope_is_applied_once(self):
        async def run_and_lose(request):
            # So does a proxy that removes the header.
            del request.headers["prefer"]
            await self.forward(request)
            raise httpx.ReadError("planned")

        for count in (1, 3):
            keys = [f"{self.key}/{count}/{number}" for number in range(count)]
            self.db._connection.scope_of.cache_clear()
            self.faults = [run_and_lose]
            results = await outcomes(*(self.db.set(key, 1) for key in keys))
            versions = [one.version for key in keys async for one in self.db.history(key)]
            self.assertEqual(versions, results)

    async def test_a_call_that_is_cancelled_before_its_batch_leaves_is_not_sent(self):
        for victim in range(3):
            keys = [f"{self.key}/{victim}/{number}" for number in range(3)]
            tasks = [asyncio.create_task(self.db.set(key, 1)) for key in keys]
            await asyncio.sleep(0)
            tasks[victim].cancel()
            await outcomes(*tasks)
            self.assertEqual(keys_of(self.requests[-1]), "".join(keys).replace(keys[victim], ""))


class OnAScript(unittest.TestCase):
    def play(self, program, *replies, **options):
        """Each reply is a status, a list of results, or a function for one. The last repeats."""

        async def handle(request):
            if "retry-scope" in request.headers.get("prefer", ""):
                return httpx.Response(428, headers={"ankylo-retry-scope": "first"})
            reply = replies[min(len(self.requests), len(replies) - 1)]
            self.requests.append(request)
            await asyncio.sleep(0.01)
            reply = reply(request) if callable(reply) else reply
            if isinstance(reply, list):
                return httpx.Response(200, json={"results": reply, "versionstamp": "alone"})
            return httpx.Response(reply) if isinstance(reply, int) else reply

        self.requests = []
        db = ankylo.asyncio.Client("https://test", transport=httpx.MockTransport(handle), **options)
        return virtual_time.run(program(db))

    async def write(self, db):
        self.tasks = [asyncio.create_task(db.set(key, 1)) for key in "abc"]
        return await outcomes(*self.tasks)

    def test_a_partly_applied_batch_is_repeated_as_it_was(self):
        results = self.play(
            self.write, [APPLIED, NO_LEADER, NO_LEADER], [NO_LEADER, APPLIED, NO_LEADER]
        )
        self.assertEqual(results, ["1", "1", "UnavailableError"])
        self.assertEqual(
            len({(one.content, one.headers["idempotency-key"]) for one in self.requests}), 1
        )

    def test_a_write_in_doubt_is_not_repeated_behind_a_proxy_that_hides_its_scope(self):
        executed = []

        def handle(request):
            if "retry-scope" in request.headers.get("prefer", ""):
                return httpx.Response(428)
            executed.append(request)
            raise httpx.ReadError("reset")

        db = ankylo.Client("https://test", transport=httpx.MockTransport(handle))
        with self.assertLogs("ankylo"), self.assertRaises(ankylo.UnknownOutcomeError):
            db.set("a", 1)
        self.assertEqual(len(executed), 1)

    def test_a_write_in_doubt_is_never_called_refused(self):
        quota = {"status": 507, "code": "quota_exceeded", "retryable": True}
        for refusal in (NO_LEADER, quota):
            results = self.play(self.write, 502, [APPLIED, refusal, APPLIED])
            self.assertEqual(results, ["1", "UnknownOutcomeError", "1"])

    def test_only_the_unapplied_writes_move_to_another_cluster(self):
        moved = httpx.Response(428, headers={"ankylo-retry-scope": "second"})
        results = self.play(self.write, [APPLIED, NO_LEADER, NO_LEADER], moved, [APPLIED] * 2)
        self.assertEqual((results, keys_of(self.requests[-1])), (["1"] * 3, "bc"))

    def test_a_write_without_a_record_is_sent_alone_unless_it_is_in_doubt(self):
        unrecorded = {"status": 503, "code": "retry_scope_changed", "retryable": True}
        for first, last in (
            ([APPLIED, NO_LEADER, NO_LEADER], "alone"),
            (502, "UnknownOutcomeError"),
        ):
            results = self.play(
                self.write,
                lambda _, first=first: self.tasks[1].cancel() and first,
                httpx.Response(422, json={"code": "idempotency_mismatch"}),
                [APPLIED, unrecorded, unrecorded],
            )
            self.assertEqual(results, ["1", "CancelledError", last])
            self.assertEqual(self.requests[2].headers["ankylo-retry-scope"], "0" * 24)

    def test_a_batch_that_a_proxy_finds_too_large_is_split(self):
        self.assertEqual(self.play(self.write, 413, []), ["alone"] * 3)

    def test_a_shard_without_a_leader_fails_only_its_own_gets(self):
        def reply(request):
            if "b" in keys_of(request):
                return httpx.Response(503, json=NO_LEADER)
            return [{"status": 404, "code": "key_not_found"}]

        results = self.play(lambda db: outcomes(*map(db.get, "abc")), reply)
        self.assertEqual(results, [None, "UnavailableError", None])

    def test_a_value_that_python_or_a_gateway_cannot_handle_fails_only_its_own_get(self):
        nested = b'{"results":[{"value":%b}]}' % (b"[" * 100_000)
        for status, content in ((200, nested), (502, b"The response is too large")):

            def reply(request, status=status, content=content):
                if "b" in keys_of(request):
                    return httpx.Response(status, content=content)
                return [{"status": 404, "code": "key_not_found"}]

            results = self.play(lambda db: outcomes(*map(db.get, "abc")), reply, timeout=1)
            self.assertEqual(results, [None, "UnavailableError", None])

    def test_calls_with_other_tokens_or_deadlines_do_not_share(self):
        tokens = iter("xyx")
        self.play(self.write, [APPLIED] * 2, token=lambda: next(tokens))
        sent = {keys_of(one): one.headers["authorization"] for one in self.requests}
        self.assertEqual(sent, {"ac": "Bearer x", "b": "Bearer y"})

        async def duration(db, delay):
            await asyncio.sleep(delay)
            started = time.monotonic()
            if delay:
                asyncio.get_running_loop().call_later(1, ready.set)
            await outcomes(db.get("k"))
            return round(time.monotonic() - started)

        async def token():
            return await ready.wait() and "x"

        ready = asyncio.Event()
        durations = self.play(
            lambda db: outcomes(duration(db, 0), duration(db, 4)), 502, token=token
        )
        self.assertEqual(durations, [10, 10])

    def test_a_transport_sees_the_context_variables_of_each_caller(self):
        tenant, tenants = ContextVar("tenant"), ["x", "y"] * 2

        async def read(db, name):
            tenant.set(name)
            return await db.get("k")

        def reply(request):
            return [{**APPLIED, "key": key, "value": tenant.get()} for key in keys_of(request)]

        results = self.play(lambda db: outcomes(*(read(db, name) for name in tenants)), reply)
        self.assertEqual((results, len(self.requests)), (tenants, 2))

    def test_get_many_continues_after_a_full_response(self):
        def reply(request):
            first, *rest = keys_of(request)
            return [{**APPLIED, "value": first}] + [
                {"status": 413, "code": "request_too_large"}
            ] * len(rest)

        self.assertEqual(
            self.play(lambda db: db.get_many([*"abc"]), [NO_LEADER] * 3, reply), [*"abc"]
        )
