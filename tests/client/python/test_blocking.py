"""Tests the blocking interface, and with it the core, against a real node."""

import math
import os
import pickle
import socket
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import datetime, timedelta, timezone
from itertools import islice
from queue import SimpleQueue
from unittest.mock import patch

import ankylo
import ankylo.asyncio
from ankylo import ConflictError, GoneError, InvalidError, QueueStats
from node import PATIENCE, TOKEN, URL, LossyTransport, until

EMPTY = QueueStats(0, 0, 0, 0)


class NodeTest(unittest.TestCase):
    def setUp(self):
        self.db = self.connect()
        self.key = self._testMethodName
        self.prefix = f"{self.key}:"
        self.queue = self.db.queue(f"{self.key}/a queue")

    def connect(self, urls=URL, token=TOKEN, transport=None):
        db = ankylo.Client(urls, token=token, timeout=PATIENCE, transport=transport)
        if transport:
            self.addCleanup(transport.close)
        self.addCleanup(db.close)
        return db

    def fill(self, count):
        keys = [f"{self.prefix}{number:03}" for number in range(count)]
        with self.db.atomic() as atomic:
            for number, key in enumerate(keys):
                atomic.set(key, {"n": number, "tag": f'a+b, "{number}"'})
        return keys


class Keys(NodeTest):
    def test_values_and_keys_come_back_unchanged(self):
        for value in [
            "",
            "Grüße\n😀",
            "1",
            b"",
            b"\xff\0",
            0,
            False,
            None,
            2**70,
            1.0,
            {"a": [0.1]},
        ]:
            self.db.set(self.key, value)
            self.assertEqual(repr(self.db.get(self.key, "missing")), repr(value))
        for key in ["..", "a/../b", "a b+c%41?#&", "\0", "ü" * 1024]:
            self.db.set(key, 1)
            self.assertEqual(next(self.db.list(key)).key, key)
            self.assertEqual([self.db.delete(key), self.db.delete(key)], [True, False])
            self.assertEqual(self.db.get(key, "missing"), "missing")
        self.assertEqual(self.db.get_many([]), [])

    def test_conditions_and_ttls(self):
        db, key = self.db, self.key
        self.assertRaises(ConflictError, db.set, key, 1, if_exists=True)
        self.assertRaises(ConflictError, db.merge, key, {"n": 1})
        self.assertFalse(db.touch(key, 60))
        first = db.set(key, {"n": 1}, ttl=timedelta(hours=1), if_absent=True)
        self.assertRaises(ConflictError, db.set, key, 1, if_version=None)
        db.set(key, {"n": 2}, keep_ttl=True, if_version=first, if_exists=True)
        self.assertRaises(ConflictError, db.delete, key, if_version=first)
        self.assertEqual(db.add(key, -2, field="n", where=[("n", ">=", 2)]), 0)
        self.assertRaises(ConflictError, db.add, key, -2, field="n", where=[("n", ">=", 2)])
        db.atomic().patch(key, [{"op": "add", "path": "/m", "value": 1}]).commit(label="test")
        entry = db.get_entry(key, max_staleness=math.inf)
        self.assertEqual(entry.value, {"n": 0, "m": 1})
        self.assertAlmostEqual(entry.expires_at.timestamp(), int(first[:16], 16) / 1e6 + 3600, 1)
        self.assertGreaterEqual(db.session, entry.version)
        self.assertTrue(db.touch(key, 0.001))
        until(lambda: db.get(key) is None)

    def test_lists_read_one_snapshot_in_pages(self):
        db, prefix, keys = self.db, self.prefix, self.fill(130)
        entries = db.list(prefix, keys_only=True, max_staleness=5)
        first = next(entries)
        db.delete(keys[-1])
        self.assertEqual([one.key for one in (first, *entries)], keys)
        found = db.list(prefix, where=[("n", ">", 3)], order="-n", select=["n"], limit=110)
        self.assertEqual([one.value for one in found], [{"n": n} for n in range(128, 18, -1)])
        self.assertEqual(next(db.list(prefix, reverse=True, at=first.version)).key, keys[-1])
        self.assertEqual(db.count(prefix, start=keys[9]), 120)
        self.assertEqual(db.count(prefix, where=[("tag", "in", ['a+b, "1"', "x"])]), 1)

    def test_mistakes_are_rejected(self):
        async def handler(_):
            raise AssertionError

        db, key = self.db, self.key
        for value in [{1: 2}, math.nan, datetime.now(), {1}, [b""], "\ud800"]:
            self.assertRaises(InvalidError, db.set, key, value)
        for ttl in [0, -1, "5s", True, math.nan]:
            self.assertRaises(InvalidError, db.set, key, 1, ttl=ttl)
        for where in [("n", ">", "1"), "n>1", {"n": 1}, [("n", "~", 1)], [("n", "=", None)]]:
            self.assertRaises(InvalidError, db.count, where=where)
        for url in ["", None, [], "redis://test", "http://a:secret@test", "http://test:port"]:
            self.assertRaisesRegex(InvalidError, "^(?!.*secret)", ankylo.Client, url)
        for name in [b"key", 1, None, ""]:
            self.assertRaises(InvalidError, db.get, name)
            self.assertRaises(InvalidError, db.queue, name)
        self.assertRaises(InvalidError, db.get_many, "key")
        self.assertRaises(InvalidError, db.atomic().fence, db.lock(key))
        self.assertRaises(InvalidError, db.watch, after="no cursor")
        self.assertRaises(InvalidError, db.transaction, handler)
        self.assertRaises(InvalidError, self.queue.work, handler)
        self.assertRaises(InvalidError, self.queue.add, 1, due=datetime.now())
        self.assertRaises(InvalidError, db.transaction(lambda tx: tx).set, key, 1)
        with self.assertWarns(RuntimeWarning):
            db.atomic().set(key, 1)
        with self.assertRaises(KeyError), db.atomic() as atomic:
            atomic.set(key, 1).set(key, {}["missing"])
        self.assertIsNone(db.get(key))
        db.close()
        self.assertRaises(InvalidError, db.get, key)


class Clients(NodeTest):
    def test_both_interfaces_have_the_same_methods(self):
        for name in ankylo.asyncio.__all__:
            missing = {*dir(getattr(ankylo.asyncio, name))} - {
                *dir(getattr(ankylo, name)),
                "aclose",
            }
            self.assertEqual([one for one in missing if one[0] != "_"], [], name)

    def test_errors_have_codes_and_can_be_pickled(self):
        with self.assertRaises(ankylo.DeniedError) as caught:
            self.connect(token=lambda: "wrong").get(self.key)
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).problem["status"], 401)

    def test_dead_and_frozen_nodes_are_skipped(self):
        with socket.socket() as dead, socket.create_server(("127.0.0.1", 0)) as frozen:
            dead.bind(("127.0.0.1", 0))
            urls = [f"127.0.0.1:{one.getsockname()[1]}" for one in (dead, frozen)]
            self.assertEqual(self.connect([*urls, URL]).add(self.key), 1)
            with self.assertRaises(ankylo.UnavailableError):
                self.connect(urls[0]).with_timeout(0.2).add(self.key)

    def test_every_write_applies_once_although_its_first_response_is_lost(self):
        seen = set()

        def loses(request):
            name = request.headers.get("idempotency-key") or request.url.path
            return name not in seen and not seen.add(name)

        db = self.connect(transport=LossyTransport(loses))
        queue = db.queue(self.key)
        with db.lock(self.key, wait=0) as lock:
            queue.add(5)
            job = queue.take(wait=5)
            queue.extend(job)
            done = db.atomic().fence(lock).add(self.key, job.value).ack(job).commit()
        self.assertEqual((done.results, job.tries, queue.stats()), ([5], 1, EMPTY))
        self.assertTrue(db.delete(self.key))

    def test_a_fork_uses_its_own_connections_and_releases_nothing(self):
        db = self.db
        with ExitStack() as stack:
            lock, lease, watch = map(
                stack.enter_context, (db.lock(self.key), db.lease(60), db.watch(self.prefix))
            )
            db.get(self.key)
            pid, status = os.fork(), 1
            try:
                for _ in range(10):
                    db.add(self.key)
                if pid == 0:
                    self.assertRaises(InvalidError, watch.get)
                    stack.close()
                    db.close()
                    status = 0
            finally:
                if pid == 0:
                    os._exit(status)
            self.assertEqual(os.waitpid(pid, 0)[1], 0)
            db.atomic().fence(lock).fence(lease).set(self.prefix, db.get(self.key)).commit()
            self.assertEqual(next(watch).value, 20)

    def test_closing_ends_all_threads(self):
        watch, lease = self.db.watch(self.prefix), self.db.lease(60)
        worker = self.queue.work(print, concurrency=6, lease=1)
        with ThreadPoolExecutor() as pool:
            changes = pool.submit(list, watch)
            self.db.close()
        self.assertEqual((changes.result(), lease.lost, worker.join(PATIENCE)), ([], True, True))
        until(lambda: all(one.name != "ankylo" for one in threading.enumerate()))


class Transactions(NodeTest):
    def test_threads_lose_no_update(self):
        def increment(_):
            self.db.transaction(lambda tx: tx.set(self.key, tx.get(self.key, 0) + 1))

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(increment, range(16)))
        self.assertEqual(self.db.get(self.key), 16)

    def test_a_function_never_sees_two_states(self):
        def check(keys, change):
            runs = []

            def read(tx):
                runs.append(tx.get_many(keys[:-1])[0])
                if len(runs) == 1:
                    change(change(self.db.atomic(), keys[0]), keys[-1]).commit()
                self.assertEqual(tx.get(keys[-1]), runs[-1])

            self.db.transaction(read)
            self.assertEqual(len(runs), 2)

        for count in (2, 20):
            check(self.fill(count), lambda atomic, key: atomic.set(key, 1))
            check(self.fill(count), lambda atomic, key: atomic.delete(key))

    def test_only_the_listed_part_of_a_range_conflicts(self):
        keys = self.fill(4)
        intruders = [keys[3], keys[3], keys[0] + "a"]

        def read(tx):
            entries = tx.list(self.prefix, limit=2)
            self.db.set(intruders.pop(), 1)
            tx.set(self.key, 1)
            return entries[1].key

        self.assertEqual((self.db.transaction(read), len(intruders)), (keys[0] + "a", 1))

    def test_own_writes_are_read_and_own_checks_are_not_retried(self):
        key, runs = self.key, []

        def write(tx):
            runs.append(tx.get(key))
            self.assertEqual(tx.set(key, b"1").get(key), b"1")
            self.assertIsNone(tx.delete(key).get(key))
            self.assertRaises(InvalidError, tx.add(key).get, key)
            self.assertRaises(InvalidError, tx.count, key)
            tx.check(self.prefix, where=[])

        self.assertRaises(ConflictError, self.db.transaction, write)
        self.assertEqual((runs, self.db.get(key)), ([None], None))


class Watches(NodeTest):
    def test_a_watch_resumes_after_every_change(self):
        keys = self.fill(3)
        with self.db.watch(self.prefix, initial=True, previous=True) as watch:
            self.fill(3)
            self.db.delete(keys[1])
            changes = list(islice(watch, 7))
            self.assertIsNone(watch.get(0))
        self.assertEqual([one.key for one in changes], [*keys, *keys, keys[1]])
        self.assertEqual((changes[6].type, changes[6].previous.value["n"]), ("delete", 1))
        for count, change in enumerate(changes[:-1], 1):
            with self.db.watch(self.prefix, after=change.cursor, previous=True) as watch:
                self.assertGreaterEqual(watch.cursor, change.cursor)
                self.assertEqual(list(islice(watch, 7 - count)), changes[count:])

    def test_broken_streams_and_a_full_buffer_lose_nothing(self):
        with patch("ankylo._core.watch._BUFFER_BYTES_MAX", 1), self.db.watch(key=self.key) as watch:
            for first in (1, 4, 7):
                for _ in range(3):
                    self.db.add(self.key)
                watch._core._reader._response.interrupt()
                self.assertEqual(
                    [one.value for one in islice(watch, 3)], [*range(first, first + 3)]
                )


class Queues(NodeTest):
    def test_jobs_can_be_managed_without_a_worker(self):
        queue = self.queue
        self.assertIsNone(queue.take())
        due = datetime.now(timezone.utc) + timedelta(days=1)
        self.assertEqual([queue.add(1, job_id="a/b", due=due).added for _ in "12"], [True, False])
        self.assertEqual([queue.cancel("a/b", if_waiting=True), queue.cancel("a/b")], [True, False])
        queue.add(b"\xff")
        first = queue.take(wait=PATIENCE)
        self.assertTrue(queue.release(first, reason="é" * 2000, delay=0))
        second = queue.take(wait=PATIENCE)
        self.assertEqual((second.value, second.tries, second.reason[0]), (b"\xff", 2, "é"))
        self.assertRaises(GoneError, queue.extend, first)
        self.assertRaises(GoneError, self.db.atomic().ack(first).commit)
        self.assertEqual([queue.ack(first), queue.ack(second), queue.stats()], [False, True, EMPTY])

    def test_an_extension_in_doubt_is_resolved_before_the_acknowledgment(self):
        def interrupt(request):
            if request.method == "PUT":
                transport.loses = lambda _: False
                raise KeyboardInterrupt

        transport = LossyTransport(interrupt)
        queue = self.connect(transport=transport).queue(self.key)
        queue.add(1)
        job = queue.take(wait=PATIENCE)
        self.assertRaises(KeyboardInterrupt, queue.extend, job)
        self.assertTrue(queue.ack(job))

    def test_failed_and_uncommitted_jobs_are_retried_until_dead(self):
        def handle(job):
            if job.value == "raises":
                raise ValueError(job.tries)
            if job.value == "forgets":
                self.db.atomic().ack(job)
            if job.value == "gives up":
                self.queue.release(job, dead=True, reason="no")

        for value in ("raises", "forgets", "gives up", "returns"):
            self.queue.add(value, attempts=2, backoff=0.01)
        with self.assertLogs("ankylo"), self.queue.work(handle, concurrency=2):
            until(lambda: self.queue.stats() == QueueStats(0, 0, 0, 3))
        reasons = {job.value: job.reason for job in iter(self.queue.dead.take, None)}
        self.assertEqual((reasons["raises"], reasons["gives up"]), ("ValueError: 2", "no"))
        self.assertIn("commit", reasons["forgets"])

    def test_a_stop_releases_a_running_job_without_using_an_attempt(self):
        jobs, ending = SimpleQueue(), threading.Event()
        self.addCleanup(ending.set)
        self.queue.add(1, attempts=1)
        with self.queue.work(lambda job: (jobs.put(job), ending.wait())) as worker:
            job = jobs.get(timeout=PATIENCE)
            worker.stop(grace=0)
        self.assertTrue(job.lost)
        self.assertRaises(GoneError, self.db.atomic().ack(job).commit)
        self.assertEqual(self.queue.take(wait=PATIENCE).tries, 1)

    def test_a_handler_can_stop_its_worker(self):
        worker = self.queue.work(lambda _: worker.stop())
        self.queue.add(1)
        self.assertEqual((worker.join(PATIENCE), self.queue.stats()), (True, EMPTY))


class Locks(NodeTest):
    def test_waiters_take_turns_in_order(self):
        tokens = {}

        def hold(number):
            with self.db.lock(self.key) as lock:
                tokens[number] = lock.token

        with ThreadPoolExecutor(3) as pool, self.db.lock(self.key) as held:
            self.assertFalse(held.acquire(blocking=False))
            self.assertRaises(ConflictError, self.db.lock(self.key, wait=0).__enter__)
            for number in (1, 2, 3):
                pool.submit(hold, number)
                until(lambda count=number: self.db.count(f"{held.key}/waiting") == count)
        self.assertEqual(sorted(tokens, key=tokens.get), [1, 2, 3])

    def test_a_fence_holds_after_a_renewal_but_not_after_a_loss(self):
        db, lock = self.db, self.db.lock(self.key, ttl=9)
        lock.acquire()
        until(lambda: db.get_entry(lock.key).version > lock.token)
        db.atomic().fence(ankylo.Fence(lock.key, lock.token)).add(self.key).commit()
        db.set(lock.key, "a rival's")
        self.assertRaises(GoneError, db.transaction, lambda tx: tx.fence(lock).add(self.key))
        self.assertRaises(GoneError, lock.release)
        self.assertEqual(db.get_many([self.key, lock.key]), [1, "a rival's"])

    def test_a_revoked_lease_deletes_its_keys_and_fails_its_fence(self):
        with self.db.lease(timedelta(minutes=1)) as lease:
            self.db.set(self.key, 1, lease=lease)
            self.assertEqual(self.db.get_entry(self.key).lease, lease.id)
        lease.revoke()
        self.assertEqual((lease.lost, self.db.get(self.key)), (True, None))
        self.assertRaises(GoneError, self.db.atomic().fence(lease).add(self.key).commit)
