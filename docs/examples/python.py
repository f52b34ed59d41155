"""Usage: python3 python.py [URL[,URL...]]. Needs only the standard library of Python 3.9."""
import json
import logging
import os
import random
import sys
import threading
import time
import uuid
from contextlib import contextmanager, suppress
from http.client import HTTPException
from itertools import islice
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen


class Refused(Exception):
    """The server has rejected a request, and a retry would not help."""

    def __init__(self, status, body):
        super().__init__(f"{status}: {body}")
        self.status, self.code = status, None
        with suppress(ValueError):  # A proxy's error page is not JSON.
            self.code = json.loads(body).get("code")


class Unavailable(Exception):
    """No node has responded in time. A write may have been applied."""


class Client:
    """A client of one cluster. Threads can share it."""

    def __init__(self, urls, token=None, timeout=60):
        self.urls, self.node, self.timeout = urls, 0, timeout
        self.headers = {"Authorization": "Bearer " + token} if token else {}

    def send(self, method, path, body=None, headers=None, query=None, stream=False):
        """Tries each node in turn. Returns the response's JSON, or with `stream` the response."""
        headers = {"Content-Type": "application/json", **self.headers, **(headers or {})}
        if method != "GET":
            # Every attempt has the same key and the same bytes, so the write is applied once.
            headers["Idempotency-Key"] = str(uuid.uuid4())
        data = None if body is None else json.dumps(body).encode()
        path += "?" + urlencode(query, quote_via=quote) if query else ""
        deadline = time.monotonic() + self.timeout
        while True:
            node, pause = self.node, random.uniform(0.05, 0.25)
            try:
                request = Request(self.urls[node] + path, data, headers, method=method)
                # Longer than the server's own timeout, and than the silence of an idle watch.
                response = urlopen(request, timeout=10)
                for warning in response.headers.get_all("Ankylo-Warning", []):
                    logging.warning(warning)
                if stream:
                    return response
                with response:
                    return json.loads(response.read() or "null")
            except HTTPError as error:
                with error:
                    if error.code not in (408, 429, 502, 503, 504):
                        raise Refused(error.code, error.read().decode()) from None
                with suppress(ValueError):
                    pause += int(error.headers.get("Retry-After", 0))
                failure = error
            except (OSError, HTTPException) as error:
                failure = error
            if time.monotonic() + pause > deadline:
                raise Unavailable(f"{method} {path}") from failure
            self.node = (node + 1) % len(self.urls)
            time.sleep(pause)

    def commit(self, *mutations, **fields):
        return self.send("POST", "/v1/txn", {"mutations": mutations, **fields})

    def get(self, key):
        entry = self.commit(reads=[key])["reads"][0]
        return entry and entry["value"]

    def put(self, key, value, condition=None, **query):
        return self.send("PUT", path_of(key), value, condition, query)["versionstamp"]

    def transact(self, keys, decide, checks=()):
        """Commits the mutations of `decide(*values)`. Runs it again if a key has changed."""
        deadline = time.monotonic() + self.timeout
        while True:
            entries = self.commit(reads=keys)["reads"]
            unchanged = [{"key": key, "versionstamp": entry and entry["versionstamp"]}
                         for key, entry in zip(keys, entries)]
            mutations = decide(*(entry and entry["value"] for entry in entries))
            try:
                return self.commit(*mutations, checks=[*unchanged, *checks])
            except Refused as error:
                if error.code != "check_failed" or time.monotonic() > deadline:
                    raise
            time.sleep(random.uniform(0, 0.1))

    def watch(self, prefix, cursor):
        """Yields (cursor, changes) for each commit after a cursor, and (cursor, []) while idle.

        Save every cursor: an old one expires even if nothing has changed.
        """
        while True:
            with suppress(OSError, HTTPException, Unavailable), self.send(
                    "GET", "/v1/watch", headers={"Last-Event-ID": cursor},
                    query={"prefix": prefix}, stream=True) as stream:
                changes = []
                for event in events_of(stream):
                    if event.get("event") == "reset":  # List the range again.
                        raise Refused(410, event["data"])
                    if event.get("event") not in (None, "progress"):
                        changes.append({"type": event["event"], **json.loads(event["data"])})
                    # Only a commit's last event has an ID. An incomplete commit is sent again.
                    if "id" in event:
                        cursor = event["id"]
                        yield cursor, changes
                        changes = []
            self.node = (self.node + 1) % len(self.urls)
            time.sleep(0.1)

    def work(self, queue, handle, stop, seconds=30):
        """Runs jobs until `stop` is set. The mutations that `handle` returns apply exactly once."""
        name, lease = quote(queue, safe=""), {"for": f"{seconds}s"}

        def extend():
            job["id"] = self.send("PUT", f"/v1/queue/{name}/{job['id']}", query=lease)["id"]

        while not stop.is_set():
            job = None
            try:
                job = self.send("POST", f"/v1/queue/{name}/take", query={**lease, "wait": "1s"})
                if job is None:
                    continue
                with renewing(extend, seconds / 3):
                    mutations = handle(job)
                # An extension changes the ID, so the last one must end before the commit starts.
                self.commit(*mutations, {"op": "ack", "queue": queue, "id": job["id"]})
            except Exception as error:
                is_outage = isinstance(error, Unavailable) or (
                    isinstance(error, Refused) and error.code in ("quota_exceeded", "disk_full"))
                if job is None and not is_outage:
                    raise
                logging.warning("An attempt has failed: %r", error)
                if job:
                    # `refused` does not count the attempt. If this fails, the job lease expires.
                    body = {"id": job["id"], "reason": repr(error)[:200]}
                    if is_outage:
                        body["refused"] = True
                    with suppress(Refused, Unavailable):
                        self.send("POST", f"/v1/queues/{name}/release", body)
                stop.wait(1 if job is None else 0)

    @contextmanager
    def lock(self, key, seconds=30):
        """Holds a lock. Yields its fence: a check that fails with `lock_lost` once it has ended."""
        hold = {"op": "set", "key": key, "value": "held", "ttl": f"{seconds}s"}
        unchanged = {"key": key, "versionstamp": None}

        def write(**fields):
            result = self.commit(hold, checks=[unchanged], **fields)
            unchanged["versionstamp"] = result["versionstamp"]

        while (token := unchanged["versionstamp"]) is None:
            try:
                write()
            except Refused as error:
                if error.code != "check_failed":
                    raise
                time.sleep(0.5)
        try:
            # Without this label, a renewal would invalidate the token.
            with renewing(lambda: write(label="lock " + token), seconds / 3):
                yield {"key": key, "token": token}
        finally:
            with suppress(Refused, Unavailable):  # Then the lock has ended, or will expire.
                self.commit({"op": "delete", "key": key}, checks=[unchanged])


@contextmanager
def renewing(renew, seconds):
    """Calls `renew` periodically. Leaving the block waits for a call in progress."""
    done = threading.Event()

    def repeat():
        # After a failure, the fence or the acknowledgment reports the loss.
        with suppress(Refused, Unavailable):
            while not done.wait(seconds):
                renew()

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def events_of(stream):
    """Yields the complete server-sent events of a stream."""
    lines = []
    for line in stream:
        if line != b"\n":
            lines.append(line)
            continue
        yield dict(one.decode().rstrip("\n").partition(": ")[::2] for one in lines)
        lines = []


def path_of(key):
    return "/v1/kv/" + quote(key, safe="")


def status_of(call, *arguments, **options):
    try:
        call(*arguments, **options)
        return 200
    except Refused as error:
        return error.status


def basics(db, prefix="python demo/"):
    first = db.put(prefix + "a", "Grüße")
    print("get:", db.send("GET", path_of(prefix + "a")))

    # Compare-and-set. The second attempt has a stale ETag.
    for value in ("one", "stale"):
        print("cas:", status_of(db.put, prefix + "a", value, {"If-Match": f'"{first}"'}))

    # Paging.
    db.put(prefix + "b", "two")
    db.put(prefix + "c", "three")
    query = {"prefix": prefix, "limit": 2}
    while query:
        page = db.send("GET", "/v1/kv", query=query)
        print("page:", *(entry["value"] for entry in page["entries"]))
        query = page["cursor"] and {"cursor": page["cursor"]}

    # Watch, starting after the first write.
    for change in islice((one for _, changes in db.watch(prefix, first) for one in changes), 3):
        print("watch:", change["value"])

    # A rival can create the key of a lock only after its release.
    rival = ("lock/python", "rival", {"If-None-Match": "*"})
    with db.lock("lock/python"):
        print("lock:", status_of(db.put, *rival, ttl="1ms"))
    print("unlock:", status_of(db.put, *rival, ttl="1ms"))


def shop(db, prefix="python-shop/"):
    stock, revenue, payments, paid = (
        prefix + name for name in ("stock", "revenue", "payments", "paid/"))
    db.put(stock, 5)
    receipts = (one for _, changes in db.watch(paid, db.put(revenue, 0)) for one in changes)

    def sell(left):
        return [{"op": "set", "key": stock, "value": left - 1},
                {"op": "enqueue", "queue": payments, "value": {"item": left, "cents": 990}}]

    def pay(job):
        # It may run twice, so give a payment provider job["jobId"] as its idempotency key.
        return [{"op": "add", "key": revenue, "value": job["value"]["cents"]},
                {"op": "set", "key": paid + job["jobId"], "value": job["value"]["item"]}]

    stop = threading.Event()
    worker = threading.Thread(target=db.work, args=(payments, pay, stop), daemon=True)
    worker.start()
    items = []
    with db.lock("lock/python-shop") as fence:
        for _ in range(5):
            db.transact([stock], sell, checks=[fence])
            items.append(next(receipts)["value"])
    stop.set()
    worker.join()
    print("paid:", *items)
    print("after the lock:", status_of(db.transact, [stock], sell, checks=[fence]))
    print("stock:", db.get(stock), "revenue:", db.get(revenue))


if __name__ == "__main__":
    addresses = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:4512"
    client = Client(addresses.split(","), os.environ.get("ANKYLO_TOKEN"))
    basics(client)
    shop(client)
