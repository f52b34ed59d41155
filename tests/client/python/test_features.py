"""Bulk calls, queries, patches, history, indexes, jobs and raw requests against a real node."""

from datetime import datetime, timedelta, timezone

import httpx

import ankylo
from ankylo import ConflictError, InvalidError
from node import LossyTransport, NodeTest, take, until


class Documents(NodeTest):
    def test_many_keys_are_written_together_and_read_in_order(self):
        db, values = self.db, {f"{self.prefix}{number}": number for number in range(1100)}
        version = db.set_many({**values, self.key: b"\xff"}, ttl=600)
        self.assertEqual(db.get_entry(self.key).version, version)
        keys = [self.key, "absent", *values, self.key]
        self.assertEqual(db.get_many(iter(keys), -1), [b"\xff", -1, *range(1100), b"\xff"])
        self.assertEqual((db.get_many([]), len(db.set_many({}))), ([], 20))
        for keys in ("key", None, [1], [self.key, "k" * 3000]):
            self.assertRaises(InvalidError, db.get_many, keys)
        for values in ([self.key], {self.key: 1, "": 1}, {self.key: 1, "k": {1}}):
            self.assertRaises(InvalidError, db.set_many, values)
        self.assertEqual(db.get_many([self.key], max_staleness=60), [b"\xff"])

    def test_counts_totals_and_groups(self):
        db, prefix = self.db, self.prefix
        values = [{"n": 1, "c": "a"}, {"n": 3, "c": "a"}, {"n": 8, "c": None}]
        version = db.set_many({f"{prefix}{one['n']}": one for one in values})
        counts = [db.count(prefix, where=[("c", test, None)]) for test in ("is", "is not")]
        self.assertEqual(counts, [1, 2])
        totals = db.totals(prefix, sum="n", avg=["n"], min="n", max="n")
        self.assertEqual(totals, ankylo.Totals(3, {"n": 12}, {"n": 4}, {"n": 1}, {"n": 8}))
        groups = {one.value: one.sum["n"] for one in db.group(prefix, "c", sum="n")}
        self.assertEqual(groups, {"a": 4, None: 8})
        self.assertEqual(db.group(prefix, ["c"], where=[("n", "<", 2)])[0].value, ["a"])
        db.delete(f"{prefix}1")
        self.assertEqual([db.count(prefix), db.count(prefix, at=version)], [2, 3])

    def test_a_slow_count_continues_in_pages(self):
        class Slow(LossyTransport):
            def handle_request(self, request):
                if "paged" in request.url.params:
                    return super().handle_request(request)
                return httpx.Response(504, json={"code": "deadline_exceeded", "retryable": True})

        self.fill(5)
        self.assertEqual(self.connect(transport=Slow(lambda _: False)).count(self.prefix), 5)

    def test_a_cursor_continues_its_snapshot_and_no_other_range(self):
        keys = self.fill(3)
        first = self.db.page(self.prefix, order="-n", limit=2)
        self.db.delete(keys[0])
        last = self.connect().page(self.prefix, order="-n", limit=2, cursor=first.cursor)
        self.assertEqual([one.key for one in first.entries + last.entries], keys[::-1])
        self.assertEqual((last.cursor, last.version), (None, first.version))
        self.assertRaises(InvalidError, self.db.page, "other", cursor=first.cursor)

    def test_a_sorted_list_continues_after_a_position(self):
        keys = self.fill(3)
        first = self.db.page(self.prefix, order="-n", limit=1)
        self.db.delete(keys[2])
        for after in (first.after, [first.entries[0].value["n"], keys[2]]):
            rest = self.db.list(self.prefix, order="-n", after=after)
            self.assertEqual([one.key for one in rest], [keys[1], keys[0]])
        last = self.db.page(self.prefix, order="-n", after=first.after)
        self.assertIsNone(self.db.page(self.prefix, order="-n", after=last.after).after)
        self.assertRaises(InvalidError, self.db.page, self.prefix, after=first.after)

    def test_alternatives_substrings_and_case(self):
        for name in ("Ada", "Bob", "Cy or Di"):
            self.db.set(self.prefix + name[0], {"name": name})
        both = {"and": [("name", "*=", " or "), ("age", "is", None)]}
        where = [{"or": [("nocase(name)", "==", "ADA"), both]}]
        self.assertEqual(
            [one.key[-1] for one in self.db.list(self.prefix, where=where)], ["A", "C"]
        )
        for wrong in ({"or": []}, {"not": [both]}, {"or": "name"}):
            self.assertRaises(InvalidError, self.db.count, self.prefix, where=[wrong])

    def test_merges_patches_and_ttls(self):
        db, key = self.db, self.key
        self.assertRaises(ConflictError, db.merge, key, {"a": 1})
        first = db.merge(key, {"a": 1, "b": [1]}, upsert=True)
        self.assertEqual([db.ttl(key), db.ttl("absent")], [None, None])
        db.merge(key, {"a": None}, ttl=timedelta(days=2.5), if_version=first)
        db.patch(key, [{"op": "add", "path": "/b/-", "value": 2}])
        self.assertRaises(ConflictError, db.merge, key, {}, if_version=first)
        self.assertRaises(ConflictError, db.patch, key, [{"op": "remove", "path": "/a"}])
        self.assertRaises(InvalidError, db.merge, key, [{"op": "remove", "path": "/b"}])
        self.assertEqual((db.get(key), db.ttl(key).days), ({"b": [1, 2]}, 2))
        db.add(key, field="n", ttl=timedelta(days=5.5))
        self.assertEqual(db.ttl(key).days, 5)

    def test_history_and_earlier_versions(self):
        db, key = self.db, self.key
        self.assertEqual(list(db.history(key)), [])
        versions = [db.set(key, number) for number in range(102)]
        db.delete(key)
        deleted, *older = db.history(key)
        self.assertEqual((deleted.type, [one.version for one in older]), ("delete", versions[::-1]))
        moments = (versions[3], older[0].time, deleted.version)
        self.assertEqual([db.get(key, at=one) for one in moments], [3, 101, None])
        self.assertRaises(InvalidError, db.get, key, at=datetime.now())
        db.revert(key, versions[5])
        self.assertEqual([one.value for one in db.history(key, limit=2)], [5, None])

    def test_a_listed_version_from_before_the_retention(self):
        db, key, prefix = self.db, self.key, self.prefix
        erased, listed = db.set(key, "secret"), db.set(key, "right")
        rule = {"prefix": key}
        db.request("PUT", "/v1/admin/retention", query=rule, body={"retention": "0s"})
        self.addCleanup(db.request, "DELETE", "/v1/admin/retention", query=rule)

        def has_aged():
            db.add(f"tick/{prefix}")
            return db.request("GET", f"/v1/history/{key}")["oldest"] > listed

        until(has_aged)
        self.assertEqual(db.get_entry(key, at=listed), db.get_entry(key))
        self.assertRaises(ankylo.GoneError, db.get, key, at=erased)
        self.assertRaises(ankylo.GoneError, db.revert, key, erased)
        self.assertEqual(db.revert(key, listed), db.get_entry(key).version)

    def test_index_on_a_pattern(self):
        db, pattern = self.db, f"{self.prefix}t/*/user/"
        self.assertEqual(db.create_index(pattern, "n", unique=True).prefix, pattern)
        db.set_many({f"{self.prefix}t/{tenant}/user/1": {"n": 1} for tenant in "ab"})
        self.assertRaises(ankylo.NotUniqueError, db.set, f"{self.prefix}t/a/user/2", {"n": 1})
        self.assertTrue(db.drop_index(pattern, "n"))

    def test_indexes(self):
        db, prefix, keys = self.db, self.prefix, self.fill(2)
        for _ in range(2):
            index = db.create_index(prefix, ["n", "tag"], unique=True)
            self.assertEqual(index, ankylo.Index(prefix, ["n", "tag"], True, "ready", []))
        self.assertIn(index, db.indexes())
        self.assertRaises(ankylo.NotUniqueError, db.set, keys[1], db.get(keys[0]))
        self.assertEqual([db.drop_index(prefix, index.fields) for _ in range(2)], [True, False])
        db.set_many({key: {"a,b": 1} for key in keys})
        with self.assertRaises(ankylo.NotUniqueError) as caught:
            db.create_index(prefix, '"a,b"', unique=True)
        self.assertEqual(sorted(caught.exception.problem["duplicates"]), keys)
        self.assertTrue(db.drop_index(prefix, '"a,b"'))

    def test_a_document_with_half_an_emoji_can_be_written_back(self):
        headers = {"Content-Type": "application/json"}
        with self.assertLogs("ankylo"):
            self.db.request("PUT", f"/v1/kv/{self.key}", body=rb'{"a":"\\\ud83d"}', headers=headers)
            self.db.set(self.key, self.db.get(self.key))
        self.assertEqual(self.db.get(self.key), {"a": "\\\ud83d"})


class Jobs(NodeTest):
    def test_a_job_is_scheduled_replaced_and_cancelled(self):
        db, queue = self.db, self.queue
        due = datetime.now(timezone(timedelta(hours=2))).replace(microsecond=0) + timedelta(days=40)
        self.assertTrue(db.enqueue(queue, 1, job_id="a/b", due=due))
        job = db.job(queue, "a/b")
        self.assertEqual(job, ankylo.JobStatus("a/b", 1, "delayed", 0, job.due))
        self.assertAlmostEqual(job.due, due, delta=timedelta(minutes=1))
        self.assertFalse(db.enqueue(queue, 2, job_id="a/b", replace=True, delay=-0.5))
        self.assertEqual(take(queue)["value"], 2)
        self.assertEqual(db.queue_stats(queue), ankylo.QueueStats(0, 0, 1, 0, timedelta()))
        runs = []
        with self.assertRaises(ConflictError) as caught:
            db.transaction(lambda tx: runs.append(tx.cancel(queue, "a/b", if_waiting=True)))
        self.assertEqual((caught.exception.problem["code"], len(runs)), ("job_not_waiting", 1))
        self.assertEqual([db.cancel(queue, "a/b") for _ in range(2)], ["running", None])
        self.assertIsNone(db.job(queue, "a/b"))
        for options in ({"due": datetime.now()}, {"due": due, "delay": 1}, {"replace": True}):
            self.assertRaises(InvalidError, db.enqueue, queue, 1, **options)

    def test_enqueue_returns_the_generated_id(self):
        job_id = self.db.enqueue(self.queue, 1, delay=600)
        both = self.db.atomic().enqueue(self.queue, 2).enqueue(self.queue, 3, job_id="id").commit()
        values = [self.db.job(self.queue, one).value for one in (job_id, *both.job_ids)]
        self.assertEqual(values, [1, 2, 3])
        self.assertIs(self.db.enqueue(self.queue, 4, job_id="id"), False)
        self.assertIsInstance(self.db.enqueue(self.queue + "x" * 900, 1), str)


class Locks(NodeTest):
    def test_a_limited_token_takes_a_lock_under_its_prefix(self):
        body = {"name": "python-locks", "rights": [{"can": "write", "prefix": self.prefix}]}
        db = self.connect(token=self.db.request("POST", "/v1/admin/tokens", body=body)["token"])
        self.assertRaises(ankylo.DeniedError, db.lock("l").acquire)
        with db.lock("l", prefix=self.prefix) as lock:
            db.atomic().fence(lock).set(f"{self.prefix}n", 1).commit()
            self.assertEqual(lock.key, f"{self.prefix}l")
            self.assertFalse(self.db.lock(lock.key, prefix="").acquire(blocking=False))


class RawRequests(NodeTest):
    def test_a_missing_key_or_job_is_not_a_conflict(self):
        for path in (f"/v1/kv/{self.key}", f"/v1/history/{self.key}", "/v1/queues/q/jobs/absent"):
            with self.assertRaises(ankylo.NotFoundError) as caught:
                self.db.request("GET", path)
            self.assertNotIsInstance(caught.exception, ConflictError)
            self.assertEqual(caught.exception.problem["status"], 404)
        self.assertRaises(ConflictError, self.db.merge, self.key, {"n": 1})

    def test_bodies_keep_their_types(self):
        path = f"/v1/kv/{self.key}"
        for value in ("é", b"\xff", [1], 0):
            done = self.db.request("put", path, body=value, query={"ttl": "1h"})
            self.assertEqual([self.db.request("GET", path), self.db.get(self.key)], [value] * 2)
        self.assertIsNone(
            self.db.request("GET", path, headers={"If-None-Match": done["versionstamp"]})
        )

    def test_a_raw_write_is_retried_and_applied_once(self):
        losses = iter([True])
        db = self.connect(transport=LossyTransport(lambda _: next(losses, False)))
        db.request(
            "POST", "/v1/txn", body={"mutations": [{"op": "append", "key": self.key, "value": "a"}]}
        )
        self.assertEqual((db.get(self.key), list(losses)), ("a", []))

    def test_a_sign_up_gets_a_valid_token_after_a_lost_response(self):
        def issue(db, name, **right):
            body = {"name": name, "rights": [right]}
            return db.request("POST", "/v1/admin/tokens", body=body)["token"]

        tenant, losses = f"{self.key}/acme/", iter([True])
        token = issue(self.db, "python-sign-up", can="create", prefix=f"{self.key}/")
        service = self.connect(token=token, transport=LossyTransport(lambda _: next(losses, False)))
        db = self.connect(token=issue(service, "python-acme", can="admin", prefix=tenant))
        self.assertEqual((db.add(f"{tenant}n"), list(losses)), (1, []))

    def test_malformed_requests_are_rejected(self):
        for path in ("v1/kv", "/v1/kv/a b", "/v1/kv/a\r\n", "/v1/kv#", "/v1/watch", "/v1/nothing"):
            self.assertRaises(InvalidError, self.db.request, "GET", path)
        for headers in ({"a": "b\r\nc: d"}, {"a b": "c"}, {"Content-Length": "1"}, {"a": 1}):
            self.assertRaises(InvalidError, self.db.request, "GET", "/v1/kv", headers=headers)
        self.assertRaises(InvalidError, self.db.request, "HEAD", "/v1/kv")
