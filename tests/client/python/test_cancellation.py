"""Cancels every operation at every turn of the event loop, and looks for what remains held."""

import asyncio
import itertools
import selectors
import socket
import ssl
from contextlib import ExitStack, suppress
from unittest.mock import patch

import httpx

import ankylo
import ankylo.asyncio
from ankylo._core.call import Call
from node import IS_SWEEP, PATIENCE, TOKEN, URL, LossyTransport, NodeTest, output_of
from stub_server import AUTHORITY, nginx

TRUSTING = ssl.create_default_context(cafile=AUTHORITY)
DOCUMENT = "cancelled/document"
NUMBERS = itertools.count()


async def drain(items):
    return [one async for one in items]


async def transaction(db, key):
    async def increment(tx):
        tx.set(key, await tx.get(key, 0) + 1)

    await db.transaction(increment)


async def watch(db, _key):
    async with db.watch(key=DOCUMENT, initial=True) as changes:
        await anext(changes)


async def lock(db, key):
    async with db.lock(key, ttl=600):
        await asyncio.sleep(0)


async def lock_waiter(db, key):
    # The rival releases the lock once the caller has queued.
    await db.set(f"lock/{key}", "rival", ttl=600)
    original = ankylo._core.lock._Waiters.wait_for_removal

    async def release_and_wait(*arguments):
        await db.delete(f"lock/{key}")
        await original(*arguments)

    with patch("ankylo._core.lock._Waiters.wait_for_removal", release_and_wait):
        await lock(db, key)


async def lease(db, _key):
    async with db.lease(601):
        await asyncio.sleep(0)


async def work(db, key):
    async def handle(job):
        await worker.stop()
        await db.atomic().ack(job).commit()

    async with db.work(key, handle, lease=600) as worker:
        await worker.join()


async def close(db, key):
    async def handle(_job):
        started.set()
        await asyncio.Future()

    started = asyncio.Event()
    async with db:
        _changes = db.watch(key)
        db.work(key, handle, lease=600)
        await started.wait()


def batches(db, key):
    return asyncio.gather(db.set(key, 1), db.delete(key), db.get(key), db.get(DOCUMENT))


CALLS = {
    "add": lambda db, key: db.add(key),
    "atomic": lambda db, key: db.atomic().set(key, 1).commit(),
    "cancel": lambda db, key: db.cancel(key, "id"),
    "count": lambda db, key: db.count(key),
    "create_index": lambda db, _: db.create_index("cancelled/none/", "n", wait=False),
    "delete": lambda db, key: db.delete(key),
    "delete_all": lambda db, key: db.delete_all(key),
    "drop_index": lambda db, _: db.drop_index("cancelled/none/", "n"),
    "enqueue": lambda db, key: db.enqueue(key, 1),
    "get": lambda db, key: db.get(key),
    "get_entry": lambda db, key: db.get_entry(key),
    "get_many": lambda db, key: db.get_many([key, DOCUMENT]),
    "group": lambda db, key: db.group(key, "n"),
    "history": lambda db, _: drain(db.history(DOCUMENT, limit=1)),
    "indexes": lambda db, _: db.indexes(),
    "job": lambda db, key: db.job(key, "id"),
    "list": lambda db, _: drain(db.list(DOCUMENT)),
    "merge": lambda db, _: db.merge(DOCUMENT, {}),
    "page": lambda db, key: db.page(key),
    "patch": lambda db, _: db.patch(DOCUMENT, [{"op": "add", "path": "/n", "value": 1}]),
    "queue_stats": lambda db, key: db.queue_stats(key),
    "request": lambda db, key: db.request("PUT", f"/v1/kv/{key}", body=1),
    "revert": lambda db, _: db.revert(DOCUMENT, db.session),
    "set": lambda db, key: db.set(key, 1),
    "set_many": lambda db, key: db.set_many({key: 1}),
    "totals": lambda db, key: db.totals(key, sum="n"),
    "touch": lambda db, key: db.touch(key, 60),
    "transaction": transaction,
    "ttl": lambda db, key: db.ttl(key),
    "watch": watch,
    "batches": batches,
}
HOLDERS = {one.__name__: one for one in (lock, lock_waiter, lease, work, close)}


class Turns(selectors.DefaultSelector):
    """Calls a function in each turn of an event loop, which returns whether it has made work."""

    on_turn = None

    def select(self, timeout=None):
        return super().select(0 if self.on_turn and self.on_turn() else timeout)


class EveryTurn(NodeTest):
    def setUp(self):
        super().setUp()
        self.db.set(DOCUMENT, {})
        self.sockets, self.writes = [], []
        create, attempt = socket.socket.__init__, Call._attempt

        def record_socket(created, *arguments, **options):
            create(created, *arguments, **options)
            self.sockets.append(created)

        def record_attempt(call, url):
            if call._request.is_write and call._limits.lane == "calls":
                self.writes.append(call._request)
            return attempt(call, url)

        stack = ExitStack()
        self.addCleanup(stack.close)
        for target, value in {
            "socket.socket.__init__": record_socket,
            "ankylo._core.call.Call._attempt": record_attempt,
            "ankylo._core.worker._HANDOVER_SECONDS": 0,
            "ankylo._core.worker._ABORT_SECONDS": PATIENCE,
            "ankylo._core.lock._CLEANUP_SECONDS": PATIENCE,
            "ankylo._core.lease._CLEANUP_SECONDS": PATIENCE,
        }.items():
            stack.enter_context(patch(target, value))

    def check(self, operations, url=URL, uses_httpx=False):
        for (name, operation), is_repeated in itertools.product(operations.items(), (False, True)):
            with self.subTest(name, is_repeated=is_repeated):
                for turn in itertools.count():
                    key = f"cancelled/{next(NUMBERS)}-"
                    if operation in (work, close):
                        self.db.enqueue(key, 1, job_id="id", attempts=1)
                    self.cancels_at = range(turn, 10**9 if is_repeated else turn + 1)
                    was_cancelled = self.run_once(operation, key, url, uses_httpx)
                    self.check_node(operation, key)
                    if not was_cancelled:
                        break
                self.assertGreater(turn, 5)

    def run_once(self, operation, key, url, uses_httpx):
        selector, turns, errors, write_counts = Turns(), itertools.count(), [], []
        loop = asyncio.SelectorEventLoop(selector)
        loop.set_exception_handler(lambda _, context: errors.append(context))
        transport = uses_httpx and httpx.AsyncHTTPTransport(verify=TRUSTING)
        options = {"transport": transport} if transport else {"ssl_context": TRUSTING}
        db = ankylo.asyncio.Client(
            url, token=TOKEN, timeout=PATIENCE, session=self.db.session, **options
        )
        self.sockets.clear()

        async def call():
            await operation(db, key)

        def cancel():
            if is_cancelled := next(turns) in self.cancels_at and task.cancel():
                write_counts.append(len(self.writes))
            return is_cancelled

        async def finish():
            await asyncio.wait([task], timeout=PATIENCE)
            self.assertEqual(task.cancelled(), bool(write_counts), (task, self.cancels_at))
            if not write_counts:
                task.result()
            # Everything has to end by itself, without the help of `close`.
            while others := asyncio.all_tasks() - {asyncio.current_task()}:
                self.assertFalse((await asyncio.wait(others, timeout=PATIENCE))[1])
            self.assertEqual(db._connection.lanes()["calls"]._free_count, 64)
            if transport:
                pooled = transport._pool.connections
                self.assertTrue(all(one.is_idle() or one.is_closed() for one in pooled), pooled)
                await transport.aclose()
            await db.close()
            self.assertEqual(
                [one for one in self.sockets if one.fileno() >= 0], [], self.cancels_at
            )

        task, selector.on_turn = loop.create_task(call()), cancel
        try:
            loop.run_until_complete(finish())
        finally:
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.close()
        self.assertEqual(errors, [])
        # A handler is another task, which is cancelled later.
        if write_counts and operation is not work:
            self.assertEqual(self.writes[write_counts[0] :], [], self.cancels_at)
        return bool(write_counts)

    def check_node(self, operation, key):
        if operation in (lock, lock_waiter):
            held = [one for one in self.db.list(f"lock/{key}") if one.value != "rival"]
            self.assertEqual(held, [], self.cancels_at)
        elif operation is lease:
            leases = self.db.request("GET", "/v1/leases")["leases"]
            self.assertNotIn(601_000, [one["ttlMs"] for one in leases], self.cancels_at)
        elif operation in (work, close) and (job := self.db.job(key, "id")):
            self.assertEqual((job.state, job.tries), ("ready", 0), self.cancels_at)

    def test_no_method_is_left_out(self):
        methods = {name for name in dir(ankylo.asyncio.Client) if name[0] != "_"}
        self.assertEqual(methods - {*CALLS, *HOLDERS}, {"session"})

    def test_cancelled_calls_leave_nothing(self):
        self.check(CALLS)

    def test_cancelled_holders_leave_no_lock_lease_or_job(self):
        self.check(HOLDERS)

    def test_cancelled_calls_over_tls_leave_nothing(self):
        with nginx(URL) as url:
            self.check(CALLS | HOLDERS if IS_SWEEP else {"set": CALLS["set"]}, url)

    def test_cancelled_calls_leave_the_pool_of_a_transport_intact(self):
        self.check(CALLS | HOLDERS if IS_SWEEP else {"get": CALLS["get"]}, uses_httpx=True)


class Endings(NodeTest):
    def test_the_end_of_an_event_loop_releases_what_its_tasks_hold(self):
        self.db.enqueue(self.key, 1, job_id="id", attempts=1)
        output_of(
            f"""
            import asyncio
            db, key = connect(module="ankylo.asyncio"), {self.key!r}

            async def main():
                async def hold(_job):
                    async with db.lock(key, ttl=600), db.lease(600) as lease:
                        await db.set(key, 1, lease=lease)
                        started.set()
                        await asyncio.Future()

                started = asyncio.Event()
                db.work(key, hold)
                await started.wait()

            asyncio.run(main())
        """,
            PYTHONWARNINGS="error",
        )
        self.assertEqual(self.db.get_many([self.key, f"lock/{self.key}"]), [None, None])
        self.assertEqual(self.db.job(self.key, "id").state, "ready")

    def test_ctrl_c_at_any_request_leaves_no_lock_or_lease(self):
        def is_interrupted_at(position):
            def interrupt(_request):
                if next(count) == position:
                    raise KeyboardInterrupt

            class Interrupting(LossyTransport):
                def handle_request(self, request):
                    interrupt(request)
                    return super().handle_request(request)

            count = itertools.count()
            with suppress(KeyboardInterrupt), self.connect(transport=Interrupting(interrupt)) as db:
                with db.lock(self.key, ttl=600), db.lease(602):
                    pass
                return False
            return True

        for position in itertools.takewhile(is_interrupted_at, itertools.count()):
            self.assertIsNone(self.db.get(f"lock/{self.key}"), position)
            leases = self.db.request("GET", "/v1/leases")["leases"]
            self.assertNotIn(602_000, [one["ttlMs"] for one in leases], position)
        self.assertGreater(position, 8)
