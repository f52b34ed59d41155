"""Calls that an administrator cancels."""

from concurrent.futures import ThreadPoolExecutor

from ankylo import RequestCancelledError
from node import NodeTest, api, until


def cancel(kind, name):
    """Wait for a running request of one kind whose keys begin with a name, and cancel it."""

    def found():
        rows = api.get("/v1/running", params={"kind": kind, "limit": 1000}).json()["requests"]
        return [row["id"] for row in rows if row["shape"].startswith(name)]

    until(found)
    api.post("/v1/admin/running/cancel", json={"id": found()[0]}).raise_for_status()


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
            with self.connect().lock("cancelled"):
                self.fail("It has the lock")

        with ThreadPoolExecutor() as pool, self.db.lock("cancelled"):
            waiting = pool.submit(wait)
            cancel("lock", "lock/")
            self.assertIsInstance(waiting.exception(), RequestCancelledError)
            keys = [entry.key for entry in self.db.list("lock/cancelled")]
            self.assertEqual(keys, ["lock/cancelled"])
