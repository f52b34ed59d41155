"""The soak's Python application. It prints a line of JSON for each call."""

import json
import os
import random
import threading
import time
import uuid
from collections.abc import Callable

import ankylo


def connect() -> ankylo.Client:
    return ankylo.Client(os.environ["ANKYLO_URL"].split(","), token=os.environ["ANKYLO_TOKEN"])


db = connect()


def report(**line: object) -> None:
    os.write(1, (json.dumps(line) + "\n").encode())


def every(period: float, call: Callable[[], None]) -> None:
    while True:
        start = time.monotonic()
        failure = None
        try:
            call()
        except Exception as error:
            failure = f"Python {call.__name__}: {error!r}"
        seconds = time.monotonic() - start
        report(ms=1000 * seconds, error=failure)
        time.sleep(max(0, period - seconds))


def document() -> None:
    key = f"shop/cart/{uuid.uuid4()}"
    value = {"customer": random.randrange(500), "total": 990, "notes": key * 10}
    db.set(key, value, ttl=300)
    assert db.get(key) == value


def query() -> None:
    db.totals("shop/cart/", where=[("customer", "=", random.randrange(500))], sum="total")


def enqueue() -> None:
    db.enqueue("shop/jobs", 1, delay=5)


def lock() -> None:
    with db.lock("billing", wait=30) as held:
        db.atomic().fence(held).add("shop/invoices").commit()


def watch_with_new_client() -> None:
    key = f"shop/visit/{uuid.uuid4()}"
    with connect() as visitor, visitor.lease(10) as lease, visitor.watch(key=key) as watch:
        db.set(key, "greeted", lease=lease)
        assert next(watch)[0].value == "greeted"


def pay(job: ankylo.Job) -> None:
    try:
        db.atomic().add("shop/revenue", job.value).ack(job).commit()
    except Exception as error:
        report(ms=0, error=f"Python worker: {error!r}")
        raise


calls = [(0.1, document), (0.2, query), (0.5, enqueue), (1, lock), (1, watch_with_new_client)]
for arguments in calls:
    threading.Thread(target=every, args=arguments, daemon=True).start()
db.work("shop/jobs", pay, concurrency=2).run()
