"""Runs the cases that both clients share. failures_test.ts describes their fields."""

import asyncio
import json
import time
import unittest
from pathlib import Path

import httpx

import ankylo
import ankylo.asyncio
from ankylo._core.failures import KINDS, kind_of
from virtual_time import run, stall, until

CASES = json.loads((Path(__file__).parent.parent / "failure_cases.json").read_text())
SHORT, LONG = 1.2, 9
VERSION = "0" * 19 + "1"


def respond(reply):
    if "network" in reply:
        raise {
            "reset": httpx.ReadError,
            "refused": httpx.ConnectError,
            "silence": httpx.ReadTimeout,
            "invalid": ankylo.InvalidError,
        }[reply["network"]]("planned")
    body = {"json": reply["json"]} if "json" in reply else {"html": "<h1>Sorry</h1>"}
    return httpx.Response(reply["status"], headers=reply.get("headers"), **body)


async def code_of(call):
    try:
        await call
    except ankylo.AnkyloError as error:
        return error.code
    return "ok"


class Scene:
    """A client with a timeout of two seconds, a minimal server, and a fault between them."""

    def __init__(self, fault):
        self.fault = fault
        # The fault strikes requests whose body contains this text.
        self.target = None
        self.fault_count = self.job_count = self.ack_count = 0
        self.is_locked = self.has_change = False
        self.releases = []
        self.db = self.connect(2)

    def connect(self, timeout):
        transport = httpx.MockTransport(self.handle)
        return ankylo.asyncio.Client(
            "http://test",
            timeout=timeout,
            token=self.token,
            plaintext_tokens=True,
            transport=transport,
        )

    def work(self, handler, job_count):
        self.job_count = job_count
        return self.db.work("q", handler, on_error=lambda *_: None)

    async def fail(self, seconds):
        self.target = ""
        await until(lambda: self.fault_count)
        await asyncio.sleep(seconds)
        self.target = None

    def token(self):
        way = self.fault.get("token")
        if not way or self.target is None:
            return "secret"
        self.target = None if self.target else ""
        self.fault_count += 1
        if way == "throws":
            raise FileNotFoundError
        pending = asyncio.Future()
        if way == "rejects":
            pending.set_exception(PermissionError())
        return "a\nb" if way == "malformed" else pending

    async def handle(self, request):
        path, body = request.url.path, request.content.decode()
        if "token" not in self.fault and self.target is not None and self.target in body:
            self.fault_count += 1
            is_silent = self.fault.get("network") == "silence"
            await asyncio.sleep(request.extensions["timeout"]["read"] if is_silent else 0.1)
            return respond(self.fault)
        if path == "/v1/watch":
            headers = {"content-type": "text/event-stream"}
            return httpx.Response(200, headers=headers, content=self.events())
        if path.endswith("/take"):
            if not self.job_count:
                return await asyncio.sleep(1, httpx.Response(204))
            self.job_count -= 1
            return httpx.Response(200, json={"items": [{"id": "i", "jobId": "j", "tries": 1}]})
        if path.endswith("/release"):
            self.releases.append(json.loads(body))
        self.ack_count += '"q/i"' in body
        result = {"status": 200, "versionstamp": VERSION, "deleted": True}
        if self.is_locked and "ifNoneMatch" in body:
            result.update(status=412, code="precondition_failed")
        fields = {"id": "i", "ttlMs": 30_000, "entries": [], "cursor": None, "results": [result]}
        return httpx.Response(200, json={"versionstamp": VERSION, **fields})

    async def events(self):
        yield f"event: progress\nid: {VERSION}\ndata: {{}}\n\n".encode()
        await until(lambda: self.has_change or self.target is not None)
        if self.has_change:
            data = json.dumps({"key": "k", "versionstamp": VERSION})
            yield f"event: delete\nid: {VERSION}\ndata: {data}\n\n".encode()


# Each activity lets the fault strike, and returns whether it has continued.


async def worker(scene, seconds):
    running = scene.work(lambda _: None, 0)
    await asyncio.sleep(1.5)
    await scene.fail(seconds)
    scene.job_count = 1
    return await code_of(running.join(8)) == "ok" and scene.ack_count == 1


async def acknowledgment(scene, seconds):
    scene.work(lambda _: setattr(scene, "target", ""), 1)
    await until(lambda: scene.fault_count)
    await scene.fail(seconds)
    await asyncio.sleep(10)
    return scene.ack_count == 1


async def extension(scene, seconds):
    outcome = asyncio.Future()

    async def handle(job):
        await scene.fail(seconds)
        await asyncio.sleep(20)
        outcome.set_result(not job.lost)

    scene.work(handle, 1)
    return await outcome


async def lease(scene, seconds):
    held = await scene.db.lease(30)
    await scene.fail(seconds)
    return not await held.wait_lost(20)


async def lock(scene, seconds):
    held = scene.db.lock("l")
    await held.acquire()
    await scene.fail(seconds)
    return not await held.wait_lost(20)


async def lock_waiter(scene, seconds):
    scene.is_locked = True
    waiting = asyncio.create_task(code_of(scene.db.lock("l").acquire()))
    await asyncio.sleep(0.1)
    await scene.fail(seconds)
    scene.is_locked, scene.has_change = False, True
    return await waiting == "ok"


async def watch(scene, seconds):
    changes = await scene.db.watch()
    await scene.fail(seconds)
    scene.has_change = True
    return await code_of(anext(changes)) == "ok"


class SharedCases(unittest.TestCase):
    def for_each_fault(self, check):
        for kind, row in CASES["kinds"].items():
            for fault in row["faults"]:
                with self.subTest(kind=kind, fault=fault["name"]):
                    run(check(kind, row, fault))

    def test_every_kind_has_cases(self):
        self.assertEqual(KINDS.keys(), CASES["kinds"].keys())

    def test_calls_retry_or_fail_at_once(self):
        async def check(kind, row, fault):
            for access, call in [
                ("read", lambda db: db.get("k")),
                ("write", lambda db: db.set("k", 1)),
                ("write", lambda db: db.delete("k")),
            ]:
                scene = Scene(fault)
                scene.target = ""
                with self.assertRaises(ankylo.AnkyloError) as caught:
                    await call(scene.db)
                self.assertEqual(kind_of(caught.exception), kind)
                self.assertEqual(caught.exception.code, fault.get(access, "denied"))
                self.assertEqual(scene.fault_count > 1, row["isRetried"])

        self.for_each_fault(check)

    def test_long_running_work_outlasts_faults(self):
        async def check(kind, row, fault):
            for activity in (worker, acknowledgment, extension, lease, lock, lock_waiter, watch):
                for seconds in (SHORT, LONG) if row["outlasts"] == "short" else (LONG,):
                    starts_again = activity is worker and kind == "rejected"
                    expected = row["outlasts"] == "all" or seconds == SHORT or starts_again
                    scene = Scene(fault)
                    async with scene.db:
                        has_continued = await activity(scene, seconds)
                    self.assertEqual(has_continued, expected, (activity.__name__, seconds))

        self.for_each_fault(check)

    def test_a_job_that_meets_a_fault_alone(self):
        async def check(_kind, row, fault):
            scene, times = Scene(fault), []

            async def handle(_job):
                try:
                    if not times:
                        scene.target = "result"
                        await scene.db.set("result", 1)
                finally:
                    times.append(time.monotonic())

            async with scene.work(handle, 2):
                await until(lambda: scene.ack_count)
            self.assertEqual("refused" not in scene.releases[0], row["job"] == "uses an attempt")
            self.assertEqual(times[1] - times[0] >= 0.25, row["job"] == "pauses the worker")

        self.for_each_fault(check)

    def test_a_job_keeps_its_attempt_if_all_requests_fail(self):
        async def check(_kind, row, fault):
            scene = Scene(fault)

            async def handle(job):
                scene.target = ""
                # Ignoring the failure must not acknowledge the job either.
                commit = scene.connect(0.2).atomic().ack(job).commit()
                await (commit if fault["name"] == "forbidden" else code_of(commit))

            if row["outlasts"] != "none":
                async with scene.work(handle, 1):
                    await until(lambda: scene.fault_count)
                    await scene.fail(1.5)
                    await until(lambda: scene.releases)
                self.assertTrue(scene.releases[0].get("refused"))

        self.for_each_fault(check)

    def test_writes_follow_retry_scopes_in_both_interfaces(self):
        async def check(case, create):
            scopes, keys = [], set()

            def handle(request):
                unnamed = "asks" if "retry-scope" in request.headers["prefer"] else "none"
                scopes.append(request.headers.get("ankylo-retry-scope", unnamed))
                keys.add(request.headers["idempotency-key"])
                return respond(CASES["responses"][case["responses"][len(scopes) - 1]])

            async def write():
                db = create("http://one,http://two", transport=httpx.MockTransport(handle))
                return db.set("k", 1) if create is ankylo.Client else await db.set("k", 1)

            self.assertEqual(await code_of(write()), case["result"])
            self.assertEqual((scopes, len(keys)), (case["scopes"], 1))

        for case in CASES["writes"]:
            for create in (ankylo.Client, ankylo.asyncio.Client):
                with self.subTest(case["name"], interface=create):
                    run(check(case, create))


class Deadlines(unittest.TestCase):
    def test_a_retry_scope_that_arrives_too_late_is_a_timeout(self):
        async def check(responses, result):
            left = list(responses)

            def handle(_request):
                if len(left) == 1:
                    stall(0.501)
                return respond(CASES["responses"][left.pop(0)])

            transport = httpx.MockTransport(handle)
            db = ankylo.asyncio.Client("http://test", timeout=0.5, transport=transport)
            writes = db.set("a", 1), db.set("b", 1)
            for error in await asyncio.gather(*writes, return_exceptions=True):
                self.assertEqual(error.code, result)
                if result == "unavailable":
                    self.assertEqual((kind_of(error), error.problem), ("timeout", {}))
            self.assertEqual(left, [])

        for case in CASES["lateScopes"]:
            with self.subTest(case["responses"]):
                run(check(**case))

    def test_a_write_in_doubt_ends_before_the_cluster_forgets_it(self):
        async def check():
            scene, started = Scene({"network": "silence"}), time.monotonic()
            scene.target = ""
            self.assertEqual(await code_of(scene.connect(3600).add("k")), "unknown")
            self.assertAlmostEqual(time.monotonic() - started, 300, delta=1)

        run(check())

    def test_an_outage_loses_a_lock_before_its_ttl_but_does_not_end_a_lease(self):
        async def check():
            scene = Scene({"network": "silence"})
            held, granted = scene.db.lock("l"), await scene.db.lease(30)
            await held.acquire()
            scene.target = ""
            self.assertTrue(await held.wait_lost(28) and granted.lost)
            self.assertEqual(await code_of(held.release()), "gone")
            self.assertFalse(await granted.wait_ended(100))

        run(check())


class Programs(unittest.TestCase):
    def releases_after(self, handle):
        async def check():
            scene = Scene({"network": "reset"})
            async with scene.work(lambda _: handle(scene), 1):
                await until(lambda: scene.releases or scene.ack_count)
            return scene.releases

        return run(check())

    def test_an_exception_that_is_falsy_fails_its_job(self):
        class Problems(Exception):
            def __len__(self):
                return 0

        async def handle(_scene):
            raise Problems

        self.assertEqual(len(self.releases_after(handle)), 1)

    def test_an_outage_that_a_handler_wraps_without_from_uses_no_attempt(self):
        async def handle(scene):
            scene.target = "result"
            try:
                await scene.db.set("result", 1)
            except ankylo.AnkyloError:
                raise RuntimeError("Cannot save")  # noqa: B904

        self.assertTrue(self.releases_after(handle)[0].get("refused"))

    def test_a_worker_that_a_base_exception_ends_raises_it(self):
        class Killed(BaseException):
            pass

        async def handle(_job):
            raise Killed

        async def check():
            await Scene({}).work(handle, 1).join()

        self.assertRaises(Killed, run, check())

    def test_a_timestamp_is_no_duration(self):
        self.assertEqual(run(code_of(Scene({}).db.set("k", 1, ttl=1_800_000_000))), "invalid")

    def test_slow_reads(self):
        async def check(delays_ms, within_ms):
            async def handle(request):
                delay_ms = delays_ms[request.url.port - 1]
                timeout = request.extensions["timeout"]["read"]
                if delay_ms is None or delay_ms / 1000 > timeout:
                    await asyncio.sleep(timeout)
                    raise httpx.ReadTimeout("planned")
                await asyncio.sleep(delay_ms / 1000)
                missing = {"status": 404, "code": "key_not_found"}
                return httpx.Response(200, json={"results": [missing]})

            urls = [f"http://node:{at + 1}" for at in range(len(delays_ms))]
            db = ankylo.asyncio.Client(urls, transport=httpx.MockTransport(handle))
            start = time.monotonic()
            self.assertEqual(await code_of(db.get("k")), "ok" if within_ms else "unavailable")
            self.assertLess(time.monotonic() - start, (within_ms or 10_100) / 1000)
            await asyncio.sleep(0.1)
            self.assertEqual(asyncio.all_tasks(), {asyncio.current_task()})

        for case in CASES["slowReads"]:
            with self.subTest(case["name"]):
                run(check(case["delaysMs"], case["withinMs"]))

    def test_cancelled_calls_leave_a_frozen_node(self):
        async def handle(request):
            await asyncio.sleep(1 if request.url.host == "frozen" else 0)
            return httpx.Response(200, json={"versionstamp": VERSION})

        transport = httpx.MockTransport(handle)
        db = ankylo.asyncio.Client("http://frozen,http://test", transport=transport)
        self.assertRaises(asyncio.TimeoutError, run, asyncio.wait_for(db.set("k", 1), 0.5))
        self.assertEqual(run(asyncio.wait_for(db.set("k", 1), 0.5)), VERSION)

    def test_a_watch_that_never_gets_an_event_fails(self):
        async def withheld():
            yield await asyncio.sleep(12, b"")

        async def check():
            scene = Scene({})
            scene.events = withheld
            return await code_of(scene.db.watch())

        self.assertEqual(run(check()), "unavailable")


class Roles(unittest.TestCase):
    def test_reads_use_only_the_clusters_that_they_may(self):
        def handle(request):
            role = request.url.host
            headers = {"ankylo-role": role, "ankylo-session": "f" * 20} if role != "primary" else {}
            result = {"status": 200, "key": "k", "value": role, "versionstamp": VERSION}
            return httpx.Response(200, headers=headers, json={"results": [result]})

        def connect(*roles, **options):
            urls = [f"http://{role}" for role in roles]
            return ankylo.asyncio.Client(urls, transport=httpx.MockTransport(handle), **options)

        async def check():
            others = ("rehearsal", "future-role", "standby", "former-primary")
            db = connect(*others, "primary")
            self.assertEqual((await db.get("k"), db.session), ("primary", "0" * 20))
            self.assertEqual(await code_of(connect(*others).get("k")), "unavailable")
            self.assertEqual(await connect(*others).get("k", max_staleness=5), "standby")
            self.assertEqual(await connect(*others, primary_only=False).get("k"), "rehearsal")
            self.assertEqual(await connect("rehearsal").get("k"), "rehearsal")

        run(check())

    def test_one_call_reports_responses_of_two_sites(self):
        for other in ("aaaa", "bbbb"):
            missing = {"results": [{"status": 404, "code": "key_not_found"}]}
            headers = {"ankylo-session": "1" * 16 + other}
            reply = httpx.Response(200, json=missing, headers=headers)
            transport = httpx.MockTransport(lambda _, reply=reply: reply)
            db = ankylo.Client("http://test", session="1" * 16 + "aaaa", transport=transport)
            self.assertEqual(db.get("k", 7), 7)
            if other != "aaaa":
                self.assertRaises(ankylo.GoneError, db.get, "k")
            self.assertEqual(db.get("k", 7), 7)

    def test_a_cleanup_leaves_the_refusal_of_a_session_to_the_next_call(self):
        def handle(request):
            if request.method == "DELETE":
                problem = {"code": "version_abandoned", "header": "Ankylo-Session"}
                return httpx.Response(410, json=problem)
            results = [{"status": 404, "code": "key_not_found"}]
            lease = {"id": "1", "lease": "1", "ttl": "1h", "ttlMs": 3_600_000}
            return httpx.Response(200, json={"results": results, **lease})

        db = ankylo.Client("http://test", transport=httpx.MockTransport(handle))
        with db.lease(3600):
            self.assertEqual(db.get("k", 7), 7)
        self.assertRaises(ankylo.GoneError, db.get, "k")
        self.assertEqual(db.get("k", 7), 7)

    def test_one_call_reports_a_restore_to_before_the_session(self):
        def handle(request):
            if request.headers["ankylo-session"] != VERSION:
                return httpx.Response(
                    200, json={"results": [{"status": 404, "code": "key_not_found"}]}
                )
            return httpx.Response(
                410, json={"code": "version_abandoned", "header": "Ankylo-Session"}
            )

        db = ankylo.Client("http://test", session=VERSION, transport=httpx.MockTransport(handle))
        self.assertRaises(ankylo.GoneError, db.get, "k")
        self.assertEqual(db.get("k", 7), 7)
