"""Tests what is particular to asyncio against a real node: concurrency, cancellation and loops."""

import asyncio
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

import httpx

import ankylo.asyncio
from node import PATIENCE, TOKEN, URL, take


def connect(transport=None):
    return ankylo.asyncio.Client(URL, token=TOKEN, timeout=PATIENCE, transport=transport)


class Tasks(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.db, self.key = connect(), self._testMethodName
        self.addAsyncCleanup(self.db.close)

    async def test_more_calls_than_connections_all_succeed(self):
        sums = await asyncio.gather(*(self.db.add(self.key) for _ in range(80)))
        self.assertEqual(sorted(sums), list(range(1, 81)))

    async def test_a_transaction_can_read_concurrently(self):
        keys = [f"{self.key}/a", f"{self.key}/b"]

        async def transfer(tx):
            first, second = await asyncio.gather(*(tx.get(key, 0) for key in keys))
            self.assertEqual(first + second, 0)
            tx.set(keys[0], first - 1).set(keys[1], second + 1)

        await asyncio.gather(*(self.db.transaction(transfer) for _ in range(4)))
        self.assertEqual([entry.value async for entry in self.db.list(self.key)], [-4, 4])

    async def test_a_watch_survives_a_cancelled_read(self):
        async with self.db.watch(self.key) as watch:
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(watch), 0.01)
            async with self.db.lease(60) as lease:
                await self.db.set(self.key, 1, lease=lease)
            self.assertEqual([(await anext(watch))[0].value for _ in range(2)], [1, None])

    async def test_a_cancelled_acquisition_leaves_the_lock_free(self):
        taken = asyncio.Event()

        class Stalling(httpx.AsyncHTTPTransport):
            async def handle_async_request(self, request):
                response = await super().handle_async_request(request)
                if b"ifNoneMatch" in request.content and response.is_success and not taken.is_set():
                    taken.set()
                    await asyncio.Future()
                return response

        async with Stalling() as transport, connect(transport) as db:
            acquiring = asyncio.create_task(db.lock(self.key).acquire())
            await taken.wait()
            acquiring.cancel()
            with patch("ankylo._core.lock._CLEANUP_SECONDS", PATIENCE):
                await asyncio.wait([acquiring])
        self.assertTrue(acquiring.cancelled())
        self.assertEqual([one async for one in self.db.list(f"lock/{self.key}")], [])

    async def test_only_the_workers_own_cancellation_keeps_the_attempt(self):
        started, cancelled = asyncio.Event(), asyncio.Event()

        async def handle(job):
            if job.tries == 1:
                raise asyncio.CancelledError
            started.set()
            try:
                await asyncio.Future()
            finally:
                cancelled.set()

        await self.db.enqueue(self.key, 1)
        async with connect() as db:
            db.work(self.key, handle, on_error=lambda *_: None)
            await started.wait()
        self.assertTrue(cancelled.is_set())
        self.assertEqual(take(self.key)["tries"], 2)


class Loops(unittest.TestCase):
    def test_one_client_serves_several_event_loops(self):
        db = connect()
        with ThreadPoolExecutor(2) as pool:
            sums = pool.map(lambda _: asyncio.run(db.add("loops")), range(6))
        self.assertEqual(sorted(sums), [1, 2, 3, 4, 5, 6])
