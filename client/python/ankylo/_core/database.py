"""The methods of a client."""

import builtins
import copy
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from types import EllipsisType
from typing import Any, TypeVar

from . import wire
from .call import Request, batch_write, send
from .clock import Duration, seconds
from .commit import Atomic, LeaseLike
from .connection import Connection
from .errors import InvalidError
from .lease import Lease
from .lock import Lock
from .queue import Queue
from .ranges import Entries, count_range, field_list
from .transaction import Transaction, transact
from .watch import Watch
from .wire import Condition, Entry, Json

T = TypeVar("T")
Self = TypeVar("Self", bound="Database")


class Database:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    @property
    def session(self) -> str:
        """The highest version that this client has seen."""
        return self._connection.shared.session

    def with_timeout(self: Self, timeout: Duration) -> Self:
        """Return a view of this client whose calls have another timeout."""
        view = copy.copy(self)
        view._connection = copy.copy(self._connection)
        view._connection.timeout = seconds(timeout, 0.001)
        return view

    async def close(self) -> None:
        """Abort the client's workers, end its watches and renewals, and close its connections."""
        await self._connection.close()

    async def get(
        self, key: str, default: Any = None, *, max_staleness: Duration | None = None
    ) -> Any:
        """Return a value, or `default`. With `max_staleness`, any replica may respond."""
        return (await self.get_many([key], default, max_staleness=max_staleness))[0]

    async def get_entry(self, key: str, *, max_staleness: Duration | None = None) -> Entry | None:
        """Return a value with its version and expiry."""
        return (await self._read([key], max_staleness))[0]

    async def get_many(
        self, keys: Sequence[str], default: Any = None, *, max_staleness: Duration | None = None
    ) -> builtins.list[Any]:
        """Return the values of up to 10,000 keys."""
        return [one.value if one else default for one in await self._read(keys, max_staleness)]

    async def set(
        self,
        key: str,
        value: object,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        lease: LeaseLike | str | None = None,
        if_absent: bool = False,
        if_exists: bool = False,
        if_version: str | EllipsisType | None = ...,
        where: Sequence[Condition] | None = None,
    ) -> str:
        """Store a string, bytes or a JSON value, and return its version.

        A failed condition raises ConflictError. `if_version=None` is the same as `if_absent`.
        """
        atomic = self._checked(key, if_version, where)
        if if_absent:
            atomic.check(key, None)
        if if_exists:
            atomic.check(key, where=[])
        atomic.set(key, value, ttl=ttl, keep_ttl=keep_ttl, lease=lease)
        return (await atomic.commit()).version

    async def delete(
        self,
        key: str,
        *,
        if_version: str | EllipsisType | None = ...,
        where: Sequence[Condition] | None = None,
    ) -> bool:
        """Delete a key, and return whether it existed."""
        if if_version is ... and where is None:
            response = await send(self._connection, batch_write(op="delete", key=wire.text(key)))
            return bool(response["results"][0]["deleted"])
        await self._checked(key, if_version, where).delete(key).commit()
        return if_version is not None

    async def add(
        self,
        key: str,
        amount: float = 1,
        *,
        field: str | None = None,
        ttl: Duration | None = None,
        window: Duration | None = None,
        where: Sequence[Condition] | None = None,
    ) -> Any:
        """Add to a number or a field, and return the sum. `window` is a TTL only for a new key."""
        atomic = self._checked(key, ..., where)
        atomic.add(key, amount, field=field, ttl=ttl, window=window)
        return (await atomic.commit()).results[0]

    async def touch(self, key: str, ttl: Duration) -> bool:
        """Replace the TTL of a key, and return whether it exists."""
        return bool((await self.atomic().touch(key, ttl).commit()).results[0])

    async def merge(
        self,
        key: str,
        fields: Json,
        *,
        upsert: bool = False,
        ttl: Duration | None = None,
        if_version: str | EllipsisType | None = ...,
        where: Sequence[Condition] | None = None,
    ) -> str:
        """Change fields of a document, remove those that are None, and return its version."""
        atomic = self._checked(key, if_version, where).merge(key, fields, upsert=upsert, ttl=ttl)
        return (await atomic.commit()).version

    def list(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        order: str | Sequence[str] = (),
        select: str | Sequence[str] = (),
        reverse: bool = False,
        keys_only: bool = False,
        limit: int | None = None,
        at: str | datetime | None = None,
        max_staleness: Duration | None = None,
    ) -> Entries:
        """Iterate over one snapshot of a range, which includes `start` and excludes `end`."""
        query = wire.bounds_of(prefix, start, end) | wire.consistency_of(max_staleness)
        query.update(where=wire.conditions_of(where), order=field_list(order), reverse=reverse)
        query.update(select=field_list(select), keys_only=keys_only, at=wire.moment_text(at))
        return Entries(self._connection, query, limit)

    async def count(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        max_staleness: Duration | None = None,
    ) -> int:
        """Count the keys of a range whose values meet all conditions."""
        query = wire.bounds_of(prefix, start, end) | wire.consistency_of(max_staleness)
        query.update(where=wire.conditions_of(where))
        return (await count_range(self._connection, query))[0]

    def atomic(self) -> Atomic:
        """Begin checks and writes that apply together or not at all."""
        return Atomic(self._connection)

    async def transaction(
        self, function: Callable[[Transaction], Awaitable[T]], *, label: str | None = None
    ) -> T:
        """Run a function and commit its writes. It runs again if what it has read has changed."""
        result: T = await transact(self._connection, function, label)
        return result

    def watch(
        self,
        prefix: str = "",
        *,
        key: str | None = None,
        after: str | datetime | None = None,
        initial: bool = False,
        previous: bool = False,
    ) -> Watch:
        """Follow a prefix or one key, from now or `after` a cursor, a version or a time.

        `initial` begins with a `set` for each existing key. `previous` adds the replaced entries.
        """
        if key is not None and prefix:
            raise InvalidError("Cannot watch both a prefix and a key")
        query: Json = {"prefix": wire.text(prefix)} if key is None else {"key": wire.text(key)}
        query.update(prev=previous)
        return Watch(self._connection, query, wire.moment_text(after), initial=initial)

    def queue(self, name: str) -> Queue:
        """Return a queue, which need not be created first."""
        return Queue(self._connection, name)

    def lease(self, ttl: Duration) -> Lease:
        """Grant a lease. The keys that are set with it are deleted when it ends."""
        return Lease(self._connection, ttl)

    def lock(
        self,
        name: str,
        *,
        ttl: Duration = 30,
        wait: Duration | None = None,
        holder: str | None = None,
        prefix: str = "lock/",
    ) -> Lock:
        """Return a lock, for a `with` block or `acquire()`. `ankylo locks` shows the `holder`."""
        return Lock(self._connection, prefix + wire.text(name, "name"), ttl, wait, holder)

    def _checked(
        self, key: str, version: str | EllipsisType | None, where: Sequence[Condition] | None
    ) -> Atomic:
        if version is ... and where is None:
            return self.atomic()
        return self.atomic().check(key, version, where=where)

    async def _read(
        self, keys: Sequence[str], max_staleness: Duration | None
    ) -> builtins.list[Entry | None]:
        body = {"operations": [{"op": "get", "key": key} for key in wire.key_list(keys)]}
        path = wire.path_of("batch", **wire.consistency_of(max_staleness))
        request = Request("POST", path, "results", body, is_stale=max_staleness is not None)
        results = (await send(self._connection, request))["results"]
        return [wire.entry_of(one) if one["status"] == 200 else None for one in results]
