"""Runs a shop in each interface until SIGTERM, and then checks that every effect happened once.

Each shop holds a lock and a lease throughout, and both compete for a second lock with every sale.
Any failed call ends the program. mypy checks this file too, as a user of the client's types.
"""

import asyncio
import os
import signal
import ssl
import sys
import threading
import traceback

import ankylo
import ankylo.asyncio

URLS, TOKEN = sys.argv[1:3]
TLS = ssl.create_default_context(cafile=sys.argv[3])
# Generous, because the test must also pass on a busy machine.
TIMEOUT = 60
closing = threading.Event()


def fail(error: BaseException, _job: ankylo.Job | None = None) -> None:
    traceback.print_exception(error)
    os._exit(1)


class Ledger:
    """What one shop has observed."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.sales: list[int] = []
        self.runs: list[int] = []
        self.receipts: list[int] = []

    def receive(self, changes: list[ankylo.Change] | None) -> None:
        for change in changes or ():
            self.receipts.append(change.value)
            sys.stdout.write(f"paid {self.name}\n")

    def audit(self, db: ankylo.Client) -> None:
        assert sorted(self.receipts) == sorted(self.runs) == self.sales, vars(self)
        totals = [db.get(f"{self.name}/visits"), db.get(f"{self.name}/revenue")]
        assert totals == [len(self.sales), sum(self.sales)], totals
        assert not list(db.list(f"{self.name}-payments/"))
        print(f"audited {len(self.sales)} {self.name} sales")


def blocking_shop(ledger: Ledger) -> None:
    def sell(tx: ankylo.Transaction) -> int:
        number: int = tx.get("orders", 0) + 1
        tx.fence(owner).fence(till).fence(lease).set("orders", number)
        tx.enqueue("blocking-payments", number)
        return number

    def pay(job: ankylo.Job) -> None:
        ledger.runs.append(job.value)
        with db.atomic() as payment:
            payment.add("blocking/revenue", job.value).set(f"blocking/paid/{job.value}", job.value)
            payment.ack(job)

    with (
        ankylo.Client(URLS, token=TOKEN, ssl_context=TLS, timeout=TIMEOUT) as db,
        db.lock("blocking", ttl=TIMEOUT) as owner,
        db.lease(TIMEOUT) as lease,
        db.watch("blocking/paid/") as receipts,
        db.work("blocking-payments", pay, concurrency=2, on_error=fail),
    ):
        while not closing.wait(0.1):
            db.add("blocking/visits")
            with db.lock("till", ttl=TIMEOUT) as till:
                ledger.sales.append(db.transaction(sell))
            ledger.receive(receipts.get(0))
        while len(ledger.receipts) < len(ledger.sales):
            ledger.receive(next(receipts))


async def asyncio_shop(ledger: Ledger) -> None:
    async def sell(tx: ankylo.asyncio.Transaction) -> int:
        number: int = await tx.get("orders", 0) + 1
        tx.fence(owner).fence(till).fence(lease).set("orders", number)
        tx.enqueue("asyncio-payments", number)
        return number

    async def pay(job: ankylo.Job) -> None:
        ledger.runs.append(job.value)
        async with db.atomic() as payment:
            payment.add("asyncio/revenue", job.value).set(f"asyncio/paid/{job.value}", job.value)
            payment.ack(job)

    async with (
        ankylo.asyncio.Client(URLS, token=TOKEN, ssl_context=TLS, timeout=TIMEOUT) as db,
        db.lock("asyncio", ttl=TIMEOUT) as owner,
        db.lease(TIMEOUT) as lease,
        db.watch("asyncio/paid/") as receipts,
        db.work("asyncio-payments", pay, concurrency=2, on_error=fail),
    ):
        while not closing.is_set():
            visit = await db.add("asyncio/visits")
            # These calls share batches. A write that was applied twice would have two versions.
            carts = [f"asyncio/cart/{visit}/{number}" for number in range(4)]
            versions = await asyncio.gather(*(db.set(key, visit) for key in carts))
            assert await asyncio.gather(*map(db.get, carts)) == [visit] * 4
            assert [one.version for key in carts async for one in db.history(key)] == versions
            async with db.lock("till", ttl=TIMEOUT) as till:
                ledger.sales.append(await db.transaction(sell))
            ledger.receive(await receipts.get(0))
            await asyncio.sleep(0.1)
        while len(ledger.receipts) < len(ledger.sales):
            ledger.receive(await anext(receipts))


async def main() -> None:
    first, second = Ledger("blocking"), Ledger("asyncio")
    try:
        await asyncio.gather(asyncio.to_thread(blocking_shop, first), asyncio_shop(second))
    except Exception as error:
        fail(error)
    with ankylo.Client(URLS, token=TOKEN, ssl_context=TLS, timeout=TIMEOUT) as db:
        assert sorted(first.sales + second.sales) == list(range(1, db.get("orders") + 1))
        first.audit(db)
        second.audit(db)


signal.signal(signal.SIGTERM, lambda *_: closing.set())
asyncio.run(main())
