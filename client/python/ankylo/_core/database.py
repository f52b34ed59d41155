"""The methods of a client. `_blocking_client.py` repeats their signatures and documentation."""

import builtins
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from types import EllipsisType
from typing import Any, TypeVar, overload

from .call import Request, send
from .clock import Duration, wall_time
from .commit import Atomic, Held, set_mutation
from .connection import Connection
from .delivery import Job
from .errors import GoneError, InvalidError
from .failures import has_code
from .history import Revision, history_of, listed_entry
from .indexes import Index, create_index, drop_index, list_indexes
from .key_calls import KeyCalls
from .lease import Lease
from .lock import Lock
from .queues import JobState, JobStatus, QueueStats, stats_of, status_of
from .ranges import Page, Query, delete_range
from .raw import send_raw
from .totals import Totals, count_of, groups_of, totals_of
from .transaction import Transaction, transact
from .values import Condition, Entry, Position, value_of
from .watch import Watch
from .wire import (
    Fields,
    Json,
    Moment,
    duration_text,
    filled,
    flag,
    moment_text,
    path_of,
    present,
    text,
    time_of,
)
from .worker import Worker

T = TypeVar("T")
Self = TypeVar("Self", bound="Database")


class Database:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def __aenter__(self: Self) -> Self:
        self._connection.runtime.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Abort the client's workers, end its watches and renewals, and close its connections."""
        await self._connection.close()

    async def get(
        self,
        key: str,
        default: Any = None,
        *,
        max_staleness: Duration | None = None,
        at: Moment | None = None,
    ) -> Any:
        """Return a value, or `default`. With `max_staleness`, any replica may respond."""
        entry = await self.get_entry(key, max_staleness=max_staleness, **present(at=at))
        return entry.value if entry else default

    async def get_entry(
        self, key: str, *, max_staleness: Duration | None = None, at: Moment | None = None
    ) -> Entry | None:
        """Return a value with its version and expiry, now or `at` an earlier version or time."""
        if at is None:
            found = await self._key_calls.run(_get(key), _staleness(max_staleness))
            return self._connection.codec.entry(found) if found["status"] == 200 else None
        if max_staleness is not None or not text(key):
            raise InvalidError("Cannot combine at with max_staleness or an empty key")
        try:
            page = await self.page(start=key, end=key + "\0", at=at)
        except GoneError as error:
            if has_code(error, "version_vacuumed") and (
                listed := await listed_entry(self._connection, key, at)
            ):
                return listed
            raise
        return page.entries[0] if page.entries else None

    async def get_many(
        self, keys: Iterable[str], default: Any = None, *, max_staleness: Duration | None = None
    ) -> builtins.list[Any]:
        """Return the value or `default` for each key, in order. They need not be of one version."""
        if isinstance(keys, str | bytes) or not isinstance(keys, Iterable):
            raise InvalidError("Invalid keys: expected a list of strings")
        names, decoded = [text(key) for key in keys], self._connection.codec.decoded
        found = await self._key_calls.get_many(names, _staleness(max_staleness))
        return [
            decoded(key, value_of(found[key])) if found[key]["status"] == 200 else default
            for key in names
        ]

    async def set(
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
        options: Json = {"ttl": ttl, "keep_ttl": keep_ttl, "lease": lease}
        if flag(if_absent, "if_absent") or if_version is not ...:
            options.update(if_absent=if_absent, if_version=if_version)
            return (await self.atomic().set(key, value, **options).commit()).version
        mutation = set_mutation(key, self._connection.codec.field(value), **options)
        return str((await self._key_calls.run(mutation))["versionstamp"])

    async def set_many(
        self,
        values: Mapping[str, object],
        *,
        ttl: Duration | None = None,
        lease: Held | str | None = None,
    ) -> str:
        """Store up to 10,000 values in one commit, and return its version."""
        if not isinstance(values, Mapping):
            raise InvalidError("Invalid values: expected a dictionary from keys to values")
        async with self.atomic() as atomic:
            for key, value in values.items():
                atomic.set(key, value, ttl=ttl, lease=lease)
            return (await atomic.commit()).version

    async def delete(self, key: str) -> bool:
        """Delete a key, and return whether it existed."""
        return bool((await self._key_calls.run({"op": "delete", "key": text(key)}))["deleted"])

    async def delete_all(
        self,
        prefix: str | EllipsisType = ...,
        *,
        start: str | EllipsisType = ...,
        end: str | EllipsisType = ...,
        all: bool = False,
    ) -> int:
        """Delete a range or `all` keys, in commits of about 10,000. Return their number."""
        return await delete_range(self._connection, all, prefix=prefix, start=start, end=end)

    async def add(
        self,
        key: str,
        by: float = 1,
        *,
        field: str | None = None,
        window: Duration | None = None,
        ttl: Duration | None = None,
    ) -> Any:
        """Add to a number or a field, and return the sum. `window` is a TTL if the key has none."""
        atomic = self.atomic().add(key, by, field=field, window=window, ttl=ttl)
        return (await atomic.commit()).results[0]

    async def merge(
        self,
        key: str,
        changes: object,
        *,
        upsert: bool = False,
        ttl: Duration | None = None,
        if_version: str | EllipsisType = ...,
    ) -> str:
        """Change fields of a document, and return its version. None removes a field."""
        atomic = self.atomic().merge(key, changes, upsert=upsert, ttl=ttl, if_version=if_version)
        return (await atomic.commit()).version

    async def patch(
        self,
        key: str,
        operations: Sequence[Mapping[str, object]],
        *,
        ttl: Duration | None = None,
        if_version: str | EllipsisType = ...,
    ) -> str:
        """Apply a JSON Patch (RFC 6902) to a document, and return its version."""
        atomic = self.atomic().patch(key, operations, ttl=ttl, if_version=if_version)
        return (await atomic.commit()).version

    async def touch(self, key: str, ttl: Duration) -> bool:
        """Replace the TTL of a key, and return whether it exists."""
        return bool((await self.atomic().touch(key, ttl).commit()).results[0])

    async def ttl(self, key: str) -> timedelta | None:
        """Return the time until a key expires, or None if it is absent or permanent."""
        if not (expiry := (await self._key_calls.run(_get(key))).get("expiresAt")):
            return None
        return timedelta(seconds=max(0, time_of(expiry).timestamp() - wall_time()))

    def history(self, key: str, *, limit: int | None = None) -> AsyncIterator[Revision]:
        """Iterate over the retained versions of a key, newest first."""
        return history_of(self._connection, key, limit)

    async def revert(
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
        body = present(revertTo=filled(moment_text(to), "version"), ttl=duration_text(ttl))
        choices = {"keepTtl": keep_ttl, "keepLease": keep_lease}
        body |= {name: one for name, one in choices.items() if one is not None}
        path = path_of("history", text(key))
        request = Request("POST", path, "versionstamp", body, is_write=True)
        return str((await send(self._connection, request))["versionstamp"])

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
    ) -> Query:
        """Iterate over one snapshot of a range, which includes `start` and excludes `end`."""
        return Query(self._connection, prefix, start, end, where, order, reverse, limit, at, after)

    async def page(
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
        query = self.list(prefix, start, end, where, order, reverse, limit, at=at, after=after)
        return await query.page(cursor)

    async def count(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        at: Moment | None = None,
    ) -> int:
        """Return the number of entries in a range that meet the conditions."""
        return await count_of(self._connection, self.list(prefix, start, end, where, at=at))

    async def totals(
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
        query = self.list(prefix, start, end, where, at=at)
        return await totals_of(self._connection, query, sum=sum, avg=avg, min=min, max=max)

    async def group(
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
        query = self.list(prefix, start, end, where, at=at)
        return await groups_of(self._connection, query, by, sum=sum, avg=avg, min=min, max=max)

    async def indexes(self) -> builtins.list[Index]:
        """Return all indexes. Like the other calls for indexes, it needs an admin token."""
        return await list_indexes(self._connection)

    async def create_index(
        self, prefix: str, fields: Fields, *, unique: bool = False, wait: bool = True
    ) -> Index:
        """Create an index unless it exists, and wait for as long as its build takes."""
        return await create_index(self._connection, prefix, fields, unique=unique, wait=wait)

    async def drop_index(self, prefix: str, fields: Fields) -> bool:
        """Drop an index, and return whether it existed."""
        return await drop_index(self._connection, prefix, fields)

    def atomic(self) -> Atomic:
        """Collect checks and writes that apply together, on `commit()` or after a `with` block."""
        return Atomic(self._connection)

    async def transaction(self, function: Callable[[Transaction], Awaitable[T]]) -> T:
        """Run a function and commit its writes. It runs again if what it has read has changed."""
        return await transact(self._connection, function)

    def watch(
        self,
        prefix: str = "",
        *,
        key: str | EllipsisType = ...,
        after: str | None = None,
        initial: bool = False,
    ) -> Watch:
        """Follow a prefix or a key: from now, `after` a cursor, or from its `initial` entries."""
        return Watch(self._connection, prefix, key=key, after=after, initial=initial)

    @overload
    async def enqueue(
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
    async def enqueue(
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

    async def enqueue(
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
        atomic = self.atomic().enqueue(
            queue,
            value,
            job_id=job_id,
            delay=delay,
            due=due,
            replace=replace,
            attempts=attempts,
            backoff=backoff,
        )
        result = await atomic.commit()
        return result.job_ids[0] if job_id is None else result.added[0]

    async def cancel(self, queue: str, job_id: str, *, if_waiting: bool = False) -> JobState | None:
        """Delete a job, and return its last state. A failed condition raises ConflictError."""
        atomic = self.atomic().cancel(queue, job_id, if_waiting=if_waiting)
        return (await atomic.commit()).cancelled[0]

    async def job(self, queue: str, job_id: str) -> JobStatus | None:
        """Return a job with its state, or None if it has finished or never existed."""
        return await status_of(self._connection, queue, job_id)

    async def queue_stats(self, queue: str) -> QueueStats:
        """Return the number of a queue's jobs in each state."""
        return await stats_of(self._connection, queue)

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
        return Worker(
            self._connection,
            queue,
            handler,
            concurrency=concurrency,
            lease=lease,
            time_limit=time_limit,
            on_error=on_error,
        )

    def lease(self, ttl: Duration) -> Lease:
        """Get a lease that renews itself. Its end deletes the keys that were set with it."""
        return Lease(self._connection, ttl)

    def lock(
        self, name: str, *, ttl: Duration = 30, wait: Duration | None = None, prefix: str = "lock/"
    ) -> Lock:
        """Return a lock on the key `prefix + name` for a `with` block. It renews itself."""
        return Lock(self._connection, name, ttl=ttl, wait=wait, prefix=prefix)

    async def request(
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
        return await send_raw(
            self._connection, method, path, query=query, body=body, headers=headers, wait=wait
        )

    @functools.cached_property
    def _key_calls(self) -> KeyCalls:
        return KeyCalls(self._connection)


def _get(key: str) -> Json:
    return {"op": "get", "key": text(key)}


def _staleness(max_staleness: Duration | None) -> str | None:
    return None if max_staleness is None else duration_text(max_staleness)
