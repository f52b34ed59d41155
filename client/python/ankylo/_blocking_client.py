"""The blocking client. A test compares its methods with those of `_core/database.py`."""

import atexit
import builtins
import functools
import inspect
import weakref
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from types import EllipsisType
from typing import TYPE_CHECKING, Any, TypeVar, cast, overload

from . import asyncio as core
from ._blocking import (
    Atomic,
    BlockingContext,
    BlockingIterator,
    Lease,
    Lock,
    Transaction,
    Watch,
    Worker,
)
from ._core.clock import Duration
from ._core.commit import Held
from ._core.database import Database
from ._core.delivery import Job
from ._core.errors import InvalidError
from ._core.history import Revision
from ._core.indexes import Index
from ._core.queues import JobState, JobStatus, QueueStats
from ._core.ranges import Page
from ._core.settings import BaseClient
from ._core.totals import Totals
from ._core.values import Condition, Entry, Position
from ._core.wire import Fields, Moment
from ._runtimes import BlockingRuntime, run

if TYPE_CHECKING:
    import httpx  # noqa: F401

T = TypeVar("T")

_workers: weakref.WeakSet[core.Worker] = weakref.WeakSet()


class Client(BaseClient["httpx.BaseTransport"], BlockingContext):
    """A client that threads may share, and that keeps working after a fork."""

    _runtime_type = BlockingRuntime

    @functools.cached_property
    def _core(self) -> Database:
        return Database(self._connection)

    def close(self) -> None:
        """Abort the client's workers, end its watches and renewals, and close its connections."""
        run(self._core.close())

    def get(
        self,
        key: str,
        default: Any = None,
        *,
        max_staleness: Duration | None = None,
        at: Moment | None = None,
    ) -> Any:
        """Return a value, or `default`. With `max_staleness`, any replica may respond."""
        return run(self._core.get(key, default, max_staleness=max_staleness, at=at))

    def get_entry(
        self, key: str, *, max_staleness: Duration | None = None, at: Moment | None = None
    ) -> Entry | None:
        """Return a value with its version and expiry, now or `at` an earlier version or time."""
        return run(self._core.get_entry(key, max_staleness=max_staleness, at=at))

    def get_many(
        self, keys: Iterable[str], default: Any = None, *, max_staleness: Duration | None = None
    ) -> builtins.list[Any]:
        """Return the value or `default` for each key, in order. They need not be of one version."""
        return run(self._core.get_many(keys, default, max_staleness=max_staleness))

    def set(
        self,
        key: str,
        value: object,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        lease: Held | str | None = None,
        if_absent: bool = False,
        if_version: str | EllipsisType = ...,
    ) -> str:
        """Store a value, and return its version. A failed condition raises ConflictError."""
        return run(
            self._core.set(
                key,
                value,
                ttl=ttl,
                keep_ttl=keep_ttl,
                lease=lease,
                if_absent=if_absent,
                if_version=if_version,
            )
        )

    def set_many(
        self,
        values: Mapping[str, object],
        *,
        ttl: Duration | None = None,
        lease: Held | str | None = None,
    ) -> str:
        """Store up to 10,000 values in one commit, and return its version."""
        return run(self._core.set_many(values, ttl=ttl, lease=lease))

    def delete(self, key: str) -> bool:
        """Delete a key, and return whether it existed."""
        return run(self._core.delete(key))

    def delete_all(
        self,
        prefix: str | EllipsisType = ...,
        *,
        start: str | EllipsisType = ...,
        end: str | EllipsisType = ...,
        all: bool = False,
    ) -> int:
        """Delete a range or `all` keys, in commits of about 10,000. Return their number."""
        return run(self._core.delete_all(prefix, start=start, end=end, all=all))

    def add(
        self,
        key: str,
        by: float = 1,
        *,
        field: str | None = None,
        window: Duration | None = None,
        ttl: Duration | None = None,
    ) -> Any:
        """Add to a number or a field, and return the sum. `window` is a TTL if the key has none."""
        return run(self._core.add(key, by, field=field, window=window, ttl=ttl))

    def merge(
        self,
        key: str,
        changes: object,
        *,
        upsert: bool = False,
        ttl: Duration | None = None,
        if_version: str | EllipsisType = ...,
    ) -> str:
        """Change fields of a document, and return its version. None removes a field."""
        return run(self._core.merge(key, changes, upsert=upsert, ttl=ttl, if_version=if_version))

    def patch(
        self,
        key: str,
        operations: Sequence[Mapping[str, object]],
        *,
        ttl: Duration | None = None,
        if_version: str | EllipsisType = ...,
    ) -> str:
        """Apply a JSON Patch (RFC 6902) to a document, and return its version."""
        return run(self._core.patch(key, operations, ttl=ttl, if_version=if_version))

    def touch(self, key: str, ttl: Duration) -> bool:
        """Replace the TTL of a key, and return whether it exists."""
        return run(self._core.touch(key, ttl))

    def ttl(self, key: str) -> timedelta | None:
        """Return the time until a key expires, or None if it is absent or permanent."""
        return run(self._core.ttl(key))

    def history(self, key: str, *, limit: int | None = None) -> Iterator[Revision]:
        """Iterate over the retained versions of a key, newest first."""
        return BlockingIterator(self._core.history(key, limit=limit))

    def revert(
        self,
        key: str,
        to: Moment,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool | None = None,
        keep_lease: bool | None = None,
    ) -> str:
        """Write the value of an earlier version or time again, and return the new version.

        If that version had a TTL, give `ttl`, or `keep_ttl` to keep or drop its expiry. If the key
        has or had a lease, `keep_lease` attaches it to that version's lease, or detaches it.
        """
        return run(self._core.revert(key, to, ttl=ttl, keep_ttl=keep_ttl, keep_lease=keep_lease))

    def list(
        self,
        prefix: str = "",
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        order: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
        *,
        at: Moment | None = None,
        after: Position | None = None,
    ) -> Iterator[Entry]:
        """Iterate over one snapshot of a range, which includes `start` and excludes `end`."""
        query = self._core.list(
            prefix, start, end, where, order, reverse, limit, at=at, after=after
        )
        return BlockingIterator(aiter(query))

    def page(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        order: str | None = None,
        reverse: bool = False,
        limit: int = 100,
        at: Moment | None = None,
        cursor: str | None = None,
        after: Position | None = None,
    ) -> Page:
        """Return one page of a range. For the next, repeat the call with its `cursor`."""
        return run(
            self._core.page(
                prefix,
                start=start,
                end=end,
                where=where,
                order=order,
                reverse=reverse,
                limit=limit,
                at=at,
                cursor=cursor,
                after=after,
            )
        )

    def count(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        at: Moment | None = None,
    ) -> int:
        """Return the number of entries in a range that meet the conditions."""
        return run(self._core.count(prefix, start=start, end=end, where=where, at=at))

    def totals(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        at: Moment | None = None,
        sum: Fields = (),
        avg: Fields = (),
        min: Fields = (),
        max: Fields = (),
    ) -> Totals:
        """Return the count of a range, and the totals of the named fields."""
        return run(
            self._core.totals(
                prefix, start=start, end=end, where=where, at=at, sum=sum, avg=avg, min=min, max=max
            )
        )

    def group(
        self,
        prefix: str,
        by: Fields,
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        at: Moment | None = None,
        sum: Fields = (),
        avg: Fields = (),
        min: Fields = (),
        max: Fields = (),
    ) -> builtins.list[Totals]:
        """Return the count and the totals for each value of one or more fields."""
        return run(
            self._core.group(
                prefix,
                by,
                start=start,
                end=end,
                where=where,
                at=at,
                sum=sum,
                avg=avg,
                min=min,
                max=max,
            )
        )

    def indexes(self) -> builtins.list[Index]:
        """Return all indexes. Like the other calls for indexes, it needs an admin token."""
        return run(self._core.indexes())

    def create_index(
        self, prefix: str, fields: Fields, *, unique: bool = False, wait: bool = True
    ) -> Index:
        """Create an index unless it exists, and wait for as long as its build takes."""
        return run(self._core.create_index(prefix, fields, unique=unique, wait=wait))

    def drop_index(self, prefix: str, fields: Fields) -> bool:
        """Drop an index, and return whether it existed."""
        return run(self._core.drop_index(prefix, fields))

    def atomic(self) -> Atomic:
        """Collect checks and writes that apply together, on `commit()` or after a `with` block."""
        return Atomic(self._core.atomic())

    def transaction(self, function: Callable[[Transaction], T]) -> T:
        """Run a function and commit its writes. It runs again if what it has read has changed."""
        _require_blocking(function)
        running = self._core.transaction(lambda tx: cast(Awaitable[T], function(Transaction(tx))))
        return run(running)

    def watch(
        self,
        prefix: str = "",
        *,
        key: str | EllipsisType = ...,
        after: str | None = None,
        initial: bool = False,
    ) -> Watch:
        """Follow a prefix or a key: from now, `after` a cursor, or from its `initial` entries."""
        return Watch(self._core.watch(prefix, key=key, after=after, initial=initial)).__enter__()

    @overload
    def enqueue(
        self,
        queue: str,
        value: object,
        *,
        job_id: None = None,
        delay: Duration | None = None,
        due: datetime | None = None,
        replace: bool = False,
        attempts: int | None = None,
        backoff: Duration | Sequence[Duration] = (),
    ) -> str: ...

    @overload
    def enqueue(
        self,
        queue: str,
        value: object,
        *,
        job_id: str,
        delay: Duration | None = None,
        due: datetime | None = None,
        replace: bool = False,
        attempts: int | None = None,
        backoff: Duration | Sequence[Duration] = (),
    ) -> bool: ...

    def enqueue(
        self,
        queue: str,
        value: object,
        *,
        job_id: str | None = None,
        delay: Duration | None = None,
        due: datetime | None = None,
        replace: bool = False,
        attempts: int | None = None,
        backoff: Duration | Sequence[Duration] = (),
    ) -> str | bool:
        """Add a job, and return the ID that the server has generated.

        With `job_id`, return False if a job with that ID exists, which `replace` replaces.
        """
        call: Coroutine[Any, Any, str | bool] = self._core.enqueue(
            queue,
            value,
            job_id=job_id,
            delay=delay,
            due=due,
            replace=replace,
            attempts=attempts,
            backoff=backoff,
        )
        return run(call)

    def cancel(self, queue: str, job_id: str, *, if_waiting: bool = False) -> JobState | None:
        """Delete a job, and return its last state. A failed condition raises ConflictError."""
        return run(self._core.cancel(queue, job_id, if_waiting=if_waiting))

    def job(self, queue: str, job_id: str) -> JobStatus | None:
        """Return a job with its state, or None if it has finished or never existed."""
        return run(self._core.job(queue, job_id))

    def queue_stats(self, queue: str) -> QueueStats:
        """Return the number of a queue's jobs in each state."""
        return run(self._core.queue_stats(queue))

    def work(
        self,
        queue: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: Duration = 30,
        time_limit: Duration | None = None,
        on_error: Callable[[BaseException, Job | None], object] | None = None,
    ) -> Worker:
        """Run a handler for each job in the background. A run fails after `time_limit`."""
        _require_blocking(handler, on_error)
        worker = self._core.work(
            queue,
            handler,
            concurrency=concurrency,
            lease=lease,
            time_limit=time_limit,
            on_error=on_error,
        )
        _workers.add(worker)
        return Worker(worker)

    def lease(self, ttl: Duration) -> Lease:
        """Get a lease that renews itself. Its end deletes the keys that were set with it."""
        return Lease(self._core.lease(ttl)).__enter__()

    def lock(
        self, name: str, *, ttl: Duration = 30, wait: Duration | None = None, prefix: str = "lock/"
    ) -> Lock:
        """Return a lock on the key `prefix + name` for a `with` block. It renews itself."""
        return Lock(self._core.lock(name, ttl=ttl, wait=wait, prefix=prefix))

    def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, object] | None = None,
        body: object = None,
        headers: Mapping[str, str] | None = None,
        wait: Duration = 0,
    ) -> Any:
        """Call the HTTP API with the client's retries, and return JSON, text, bytes or None.

        `wait` is further time for each attempt, for a request that the server may hold.
        """
        return run(
            self._core.request(method, path, query=query, body=body, headers=headers, wait=wait)
        )


def _require_blocking(*functions: object) -> None:
    if any(map(inspect.iscoroutinefunction, functions)):
        raise InvalidError("Cannot call an async function: use ankylo.asyncio.Client")


@atexit.register
def _release_running_jobs() -> None:
    """The threads of workers end with the interpreter, which would cost their jobs an attempt."""
    for worker in list(_workers):
        run(worker._release_at_exit())
