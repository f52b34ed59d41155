"""Calls that an administrator cancels."""

from concurrent.futures import ThreadPoolExecutor

from ankylo import RequestCancelledError
from node import NodeTest, api, until


def cancel(kind, name):
    """Wait for running requests of one kind whose keys begin with a name, and cancel them."""

    until(lambda: cancel_listed(kind, name))


def cancel_listed(kind, name):
    """Return how many were cancelled."""
    rows = api.get("/v1/running", params={"kind": kind, "limit": 1000}).json()["requests"]
    ids = [row["id"] for row in rows if row["shape"].startswith(name)]
    return sum(api.post("/v1/admin/running/cancel", json={"id": id}).json()["count"] for id in ids)


class Cancellations(NodeTest):
    def test_a_watch_does_not_resume(self):
        with self.db.watch("cancelledwatch/") as watch:
            cancel("watch", "cancelledwatch/")
            self.assertRaises(RequestCancelledError, list, watch)

    def test_a_list_does_not_continue(self):
        for number in range(3):
            self.db.set(f"cancelledlist/{number}", number)
        page = self.db.page("cancelledlist/", limit=1)
        cancel("cursor", "cancelledlist/")
        with self.assertRaises(RequestCancelledError):
            self.db.page("cancelledlist/", limit=1, cursor=page.cursor)

    def test_a_lock_waiter_leaves_the_queue(self):
        def wait():
            with self.connect().lock(self.key):
                self.fail("It has the lock")

        with ThreadPoolExecutor() as pool, self.db.lock(self.key):
            waiting = pool.submit(wait)
            # A shape does not name the lock, and a waiter opens a new watch every few seconds.
            until(lambda: not cancel_listed("lock", "lock/") and waiting.done())
            self.assertIsInstance(waiting.exception(), RequestCancelledError)
            keys = [entry.key for entry in self.db.list(f"lock/{self.key}")]
            self.assertEqual(keys, [f"lock/{self.key}"])
