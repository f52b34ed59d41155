"""The work of the client grows in proportion to its job."""

import asyncio
import threading
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import httpx

import ankylo
import ankylo.asyncio
import virtual_time
from ankylo._core.lines import LineBuffer
from node import PATIENCE, LossyTransport, NodeTest, until

URL = "http://127.0.0.1:1"
RESULT = {"versionstamp": "1", "id": "lease", "ttlMs": 3000, "revoked": True}


class SlowNode:
    """Counts requests by their method, and delays those of one."""

    def __init__(self, slow_method, seconds):
        self.slow_method, self.seconds = slow_method, seconds
        self.sent, self.open, self.peak = Counter(), Counter(), Counter()
        self.db = ankylo.asyncio.Client(URL, transport=httpx.MockTransport(self.handle))

    async def handle(self, request):
        method = request.method
        self.sent[method] += 1
        self.open[method] += 1
        self.peak[method] = max(self.peak[method], self.open[method])
        await asyncio.sleep(self.seconds if method == self.slow_method else 0)
        self.open[method] -= 1
        return httpx.Response(200, json=RESULT)

    def commit(self):
        return asyncio.ensure_future(self.db.atomic().set("key", 1).commit())


class Requests(unittest.TestCase):
    def test_queued_commits_succeed_or_are_unsent(self):
        async def run():
            node = SlowNode("POST", 0.8)
            commits = [node.commit() for _ in range(1000)]
            await asyncio.sleep(0.1)
            commits[100].cancel()
            results = await asyncio.gather(*commits, return_exceptions=True)
            kinds = Counter(type(one).__name__ for one in results)
            self.assertEqual(set(kinds), {"CommitResult", "CancelledError", "UnavailableError"})
            self.assertEqual((node.peak["POST"], node.sent["POST"]), (64, kinds["CommitResult"]))

        virtual_time.run(run())

    def test_long_polls_take_no_places(self):
        async def run():
            node = SlowNode("GET", 3)
            polls = asyncio.gather(*(node.db.request("GET", "/v1/x", wait=5) for _ in range(100)))
            await asyncio.sleep(0.1)
            await node.commit()
            self.assertEqual(node.open["GET"], 100)
            await polls

        virtual_time.run(run())

    def test_renewals_do_not_wait_behind_commits(self):
        async def run():
            node = SlowNode("POST", 0.8)
            async with node.db.lease(3) as lease:
                await asyncio.gather(*(node.commit() for _ in range(500)))
                self.assertFalse(lease.lost)

        virtual_time.run(run())

    def test_renewals_have_their_own_limit(self):
        async def run():
            node = SlowNode("PUT", 0.1)
            leases = await asyncio.gather(*(node.db.lease(3).__aenter__() for _ in range(300)))
            await virtual_time.until(lambda: node.sent["PUT"] >= 300)
            self.assertEqual((node.peak["PUT"], any(one.lost for one in leases)), (128, False))

        virtual_time.run(run())

    def test_threads_share_the_limit(self):
        arrivals, gate = [], threading.Event()

        def handle(request):
            arrivals.append(request)
            gate.wait()
            return httpx.Response(200, json=RESULT)

        db = ankylo.Client(URL, timeout=PATIENCE, transport=httpx.MockTransport(handle))
        with db, ThreadPoolExecutor(80) as threads:
            commits = [threads.submit(db.atomic().set("key", 1).commit) for _ in range(80)]
            try:
                waiters = db._connection.lanes()["calls"]._waiters
                until(lambda: len(arrivals) + len(waiters) == 80)
                self.assertEqual(len(arrivals), 64)
            finally:
                gate.set()
            self.assertEqual(len([one.result() for one in commits]), 80)


class Pages(NodeTest):
    def setUp(self):
        super().setUp()
        self.limits = []

        def note(request):
            if "limit" in request.url.params:
                self.limits.append(int(request.url.params["limit"]))

        self.noted = self.connect(transport=LossyTransport(note))

    def test_the_pages_of_a_sorted_list_keep_growing(self):
        keys = self.fill(1200)
        self.assertEqual([entry.key for entry in self.noted.list(self.prefix, order="n")], keys)
        self.assertEqual(len(list(self.noted.list(self.prefix))), len(keys))
        self.assertEqual(self.limits, [100, 1000, 10_000, 100, 1000, 1000])

    def test_a_waiter_for_a_lock_reads_only_its_predecessor(self):
        queue = f"lock/{self.key}/waiting{{lock/{self.key}}}/"
        self.db.set_many({f"{queue}{ticket:010}-a": "waiting" for ticket in range(50)}, ttl=5)
        self.noted.lock(self.key).acquire(blocking=False)
        self.assertEqual(self.limits, [1])


class Lines(unittest.TestCase):
    def test_a_long_line_is_searched_once(self):
        searched = []

        class Chunk(bytes):
            def split(self, separator):
                searched.append(len(self))
                return super().split(separator)

        buffer = LineBuffer()
        chunks = [b"a\nb", *[b"x" * 100] * 100, b"\n", b"\nc"]
        lines = [line for chunk in chunks for line in buffer.push(Chunk(chunk))]
        self.assertEqual(lines, [b"a", b"b" + b"x" * 10_000, b""])
        self.assertEqual(searched, [len(one) for one in chunks])
