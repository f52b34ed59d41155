"""Runs a function, commits its writes if its reads still hold, and otherwise runs it again.

Invariant: all reads of a run were true together at one version. The function therefore never sees
a state that did not exist, and a run without writes needs no commit.
"""

import builtins
import copy
import math
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Any

from .call import Limits, Request, send
from .clock import jitter, now
from .commit import Commit, Writes
from .connection import Connection
from .errors import ConflictError, InvalidError, UnavailableError
from .failures import has_code, kind_of, timed_out
from .ranges import Entries, count_range, field_list
from .runtime import Semaphore
from .wire import Condition, Entry, Json, bounds_of, conditions_of, key_list, value_of

# Up to this many checks accompany every read. Beyond that, the total cost would be quadratic.
_RESENT_COUNT_MAX = 16
_BACKOFF_FACTOR_MAX = 32


class _ReadSet:
    """What one run has read, and the checks that it still holds."""

    def __init__(self, connection: Connection, limits: Limits) -> None:
        self.checks: list[Json] = []
        self.entries: dict[str, Json | None] = {}
        # Set once a read is known to be outdated, even if the function catches the error.
        self.conflict: ConflictError | None = None
        self.slowest_seconds = 0.01
        self._connection = connection
        self._limits = limits
        self._version = ""
        self._turn = Semaphore(connection.runtime)

    async def fetch(self, keys: list[str]) -> None:
        with await self._exclusively():
            keys = [key for key in dict.fromkeys(keys) if key not in self.entries]
            if not keys:
                return
            reads = await self._read_unchanged(keys) or await self.read_validated(keys)
            for key, found in zip(keys, reads, strict=True):
                self.entries[key] = found
                self.checks.append({"key": key, "versionstamp": found and found["versionstamp"]})

    async def cover(self, bounds: Json, version: str) -> None:
        """Record a range that was read. Any write in it conflicts, whatever the conditions."""
        # A list treats reversed bounds as an empty range, while a check rejects them.
        if "end" in bounds and bounds["end"] <= bounds.get("start", ""):
            return
        with await self._exclusively():
            self.checks.append({**bounds, "unchangedSince": version})
            if len(self.checks) == 1:
                self._version = version
            else:
                await self.read_validated([])

    async def read_validated(self, keys: list[str]) -> Any:
        try:
            response = await self._read(keys, self.checks)
        except ConflictError as error:
            self.conflict = error
            raise
        self._version = response["versionstamp"]
        return response["reads"]

    async def _read_unchanged(self, keys: list[str]) -> Any:
        """Read without checks. Return None unless the keys were the same at the run's version."""
        if len(self.checks) <= _RESENT_COUNT_MAX:
            return None
        response = await self._read(keys, [])
        are_old = all(one and one["versionstamp"] <= self._version for one in response["reads"])
        return response["reads"] if are_old and response["versionstamp"] >= self._version else None

    async def _read(self, keys: list[str], checks: list[Json]) -> Any:
        started = now()
        request = Request("POST", "/v1/txn", "versionstamp", {"checks": checks, "reads": keys})
        response = await send(self._connection, request, self._limits)
        # A slower request has probably waited for an election, which the commit need not.
        self.slowest_seconds = max(self.slowest_seconds, min(0.5, now() - started))
        return response

    async def _exclusively(self) -> ExitStack:
        await self._turn.acquire(math.inf)
        stack = ExitStack()
        stack.callback(self._turn.release)
        return stack


class Transaction(Writes):
    """One run of a transaction's function. All its reads belong to one state of the database."""

    def __init__(self, connection: Connection, deadline: float) -> None:
        self._commit = Commit(connection)
        self._deadline = deadline
        self._limits = Limits(deadline)
        self._reads = _ReadSet(connection, self._limits)

    async def get(self, key: str, default: Any = None) -> Any:
        """Return a value, which reflects this transaction's own `set` and `delete`."""
        return (await self.get_many([key], default))[0]

    async def get_many(self, keys: Sequence[str], default: Any = None) -> builtins.list[Any]:
        """Return the values of several keys, in one request."""
        keys, written = key_list(keys), self._written()
        own: dict[str, Json | None] = {}
        for key in written.keys() & keys:
            op = written[key]["op"]
            if op not in ("set", "delete"):
                raise InvalidError(f"Cannot read {key} after {op}(), which runs at commit")
            own[key] = written[key] if op == "set" else None
        await self._reads.fetch([key for key in keys if key not in own])
        found = [own[key] if key in own else self._reads.entries[key] for key in keys]
        return [copy.deepcopy(value_of(one)) if one else default for one in found]

    async def list(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        order: str | Sequence[str] = (),
        reverse: bool = False,
        limit: int | None = None,
    ) -> builtins.list[Entry]:
        """Return the entries of a range that this transaction has not written to yet."""
        bounds = self._unwritten(prefix, start, end)
        query = dict(bounds, where=conditions_of(where), order=field_list(order), reverse=reverse)
        pages = Entries(self._commit.connection, query, limit, self._limits)
        entries = [entry async for entry in pages]
        if entries and len(entries) == limit and not order:
            last = entries[-1].key
            bounds.update({"start": last} if reverse else {"end": last + "\0"})
        if limit != 0:
            await self._reads.cover(bounds, pages.version)
        return entries

    async def count(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
    ) -> int:
        """Count the keys of a range that this transaction has not written to yet."""
        bounds = self._unwritten(prefix, start, end)
        query = dict(bounds, where=conditions_of(where))
        count, version = await count_range(self._commit.connection, query, self._limits)
        await self._reads.cover(bounds, version)
        return count

    def _written(self) -> dict[str, Json]:
        """Return the last write of each key."""
        self._commit.require_open()
        return {one["key"]: one for one in self._commit.mutations if "key" in one}

    def _unwritten(self, prefix: str, start: str | None, end: str | None) -> Json:
        bounds = bounds_of(prefix, start, end)
        for key in self._written():
            if key.startswith(prefix) and key >= (start or "") and (end is None or key < end):
                raise InvalidError(f"Cannot read a range after writing {key} in it: read first")
        return bounds

    async def _finish(self, label: str | None) -> None:
        commit, reads = self._commit, self._reads
        if reads.conflict:
            raise reads.conflict
        if not commit.checks and not commit.mutations:
            return
        # A commit that the deadline cuts short would have an unknown outcome.
        if self._deadline - now() < 2 * reads.slowest_seconds:
            raise timed_out("Cannot commit: the timeout, which includes the function, is used up")
        try:
            await commit.send(self._limits, label, reads.checks)
        except ConflictError as error:
            failed = error.problem.get("failedChecks")
            is_own_check = failed and max(failed) < len(commit.checks)
            if not is_own_check and not has_code(error, "patch_failed", "key_not_found"):
                reads.conflict = error
            elif reads.checks:
                # Another shard may have refused first. With current reads, the run could differ.
                await reads.read_validated([])
            raise


async def transact(
    connection: Connection, function: Callable[[Transaction], object], label: str | None
) -> Any:
    deadline, factor = connection.deadline(), 1
    # Set once conflicts have used most of the time, and so are the cause of a timeout.
    late_conflict: ConflictError | None = None
    while True:
        tx, started = Transaction(connection, deadline), now()
        try:
            result = await connection.runtime.resolve(function(tx))
            await tx._finish(label)
            return result
        except Exception as error:
            if isinstance(error, UnavailableError):
                if late_conflict or kind_of(error) == "contended":
                    raise late_conflict or ConflictError(str(error), error.problem) from error
                for delivery in tx._commit.acks:
                    delivery.unfinished = error
            spare = deadline - now() - max(0.1, 3 * tx._reads.slowest_seconds)
            if not tx._reads.conflict or spare <= 0:
                raise
        finally:
            tx._commit.abandon()
        # Runs conflict when they overlap, so the pause scales with their duration.
        factor = min(_BACKOFF_FACTOR_MAX, 2 * factor)
        await connection.runtime.wait(jitter(0, min((now() - started) * factor, spare / 2)))
        if deadline - now() < connection.timeout / 2:
            late_conflict = tx._reads.conflict
