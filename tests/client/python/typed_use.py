"""Only mypy reads this file. It rejects an ignore comment on a line without that error."""

from typing_extensions import assert_type

import ankylo
import ankylo.asyncio


def use_blocking(db: ankylo.Client) -> None:
    assert_type(db.set("k", 1, ttl=5), str)
    assert_type(db.get_entry("k"), ankylo.Entry | None)
    assert_type(next(db.list("k", limit=1)), ankylo.Entry)
    assert_type(next(db.watch()), list[ankylo.Change])
    assert_type(db.transaction(lambda tx: tx.list()), list[ankylo.Entry])
    assert_type(db.atomic().delete("k").commit(), ankylo.CommitResult)
    with db.lock("l") as lock:
        assert_type(lock.token, str)
        lock.locked()  # type: ignore[attr-defined]
    assert_type(db.page("k").cursor, str | None)
    assert_type(next(db.history("k")), ankylo.Revision)
    assert_type(db.group("k", "n"), list[ankylo.Totals])
    db.set("k", 1, ex=5)  # type: ignore[call-arg]
    db.lease("5s")  # type: ignore[arg-type]


async def use_asyncio(db: ankylo.asyncio.Client) -> None:
    assert_type(await db.enqueue("q", 1), str)
    assert_type(await db.enqueue("q", 1, job_id="id"), bool)
    assert_type([entry async for entry in db.list()], list[ankylo.Entry])
    assert_type(await db.transaction(lambda tx: tx.list()), list[ankylo.Entry])
    assert_type((await db.lease(5)).id, str)
    db.set("k", 1)  # type: ignore[unused-coroutine]
    db.lock("l", timeout=5)  # type: ignore[call-arg]
