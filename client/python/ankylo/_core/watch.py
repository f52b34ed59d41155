"""Follows the changes of a range from node to node.

A background reader fills a bounded buffer, so the watch stays connected while its consumer is busy,
and a consumer's timeout or cancellation loses nothing.
"""

import json
import math
import os
import re
import weakref
from collections import deque
from collections.abc import Generator
from contextlib import suppress
from types import EllipsisType
from typing import Any, Literal, NamedTuple

from .call import Limits, Request, send
from .clock import Duration, backoff, now, seconds_or_forever
from .connection import Connection
from .errors import InvalidError
from .failures import FaultTolerance, error_of, timed_out, traits_of
from .lines import LineBuffer
from .runtime import Event, NetworkError, Response
from .tracing import leave_trace
from .values import Codec, value_of
from .wire import Json, filled, flag, name_of, path_of, text

# The server reports progress every 5 seconds.
_SILENCE_SECONDS_MAX = 12
_BUFFER_BYTES_MAX = 16 * 2**20
# After any other reset, the watch resumes.
_STATUS_BY_RESET = {"vacuumed": 410, "cancelled": 499}
_EVENT = re.compile(rb"event: (\w+)\n(?:id: (\w+)\n)?data: (.+)", re.DOTALL)


class Change(NamedTuple):
    """A change of a key. For a `drop`, `key` is a prefix whose keys are all gone."""

    type: Literal["set", "delete", "expire", "drop"]
    key: str
    value: Any
    version: str


class _Reader:
    def __init__(self, connection: Connection, query: Json, preference: str) -> None:
        # A commit's changes (None for progress), its version, and the bytes received by then.
        self.buffer: deque[tuple[list[Change] | None, str, int]] = deque()
        self.consumed_offset = 0
        self.error: Exception | None = None
        self.started, self.closed = Event(), Event()
        # Each side resets the event that it waits for, before it looks at the buffer.
        self.produced, self.consumed = Event(), Event()
        self.pid = os.getpid()
        self._connection = connection
        self._query = query
        self._prefer = (lambda: preference) if preference else None
        self._offset = 0
        self._response: Response | None = None
        self.task = connection.runtime.spawn(self._run())
        connection.activities().add(self)

    def _begin_close(self) -> None:
        # A forked child shares the socket, and must not shut it down.
        if self.pid == os.getpid() and not self.closed.is_set:
            self.closed.set()
            self._connection.activities().discard(self)
            self.task.cancel()
            if response := self._response:
                response.interrupt()

    async def _wait_closed(self) -> None:
        await self._connection.runtime.wait(0.1, self.task.done)

    async def _run(self) -> None:
        leave_trace()
        tolerance, deadline = FaultTolerance(self._connection.timeout), self._connection.deadline()
        while not self.closed.is_set:
            try:
                await self._follow(tolerance)
                if not self.started.is_set and now() > deadline:
                    raise timed_out("The watch receives no events. A proxy may be buffering them")
            except Exception as error:
                # The first request fails like any call, after its timeout or the cluster's refusal.
                source, _, remedy, _ = traits_of(error)
                may_continue = self.started.is_set or (remedy == "access" and source != "cluster")
                if not (may_continue and tolerance.tolerates(error)):
                    self.error = error
                    return
            await self._connection.runtime.wait(backoff(), self.closed)

    async def _follow(self, tolerance: FaultTolerance) -> None:
        """Read one stream to its end."""
        request = Request("GET", path_of("watch", **self._query), None, prefer=self._prefer)
        deadline = self._connection.deadline()
        limits = Limits(deadline, lane="none", gives_up=lambda _: self.closed.is_set)
        url, response = await send(self._connection, request, limits)
        self._response = response
        tolerance.reset()
        try:
            with suppress(NetworkError):
                await self._read(response)
        finally:
            response.close()
        # The node may be cut off from its cluster.
        if not self.closed.is_set:
            self._connection.leave(url)

    async def _read(self, response: Response) -> None:
        """Only a commit's last event has an ID. One that is cut off arrives whole next time."""
        lines, changes = LineBuffer(), []
        fields: list[bytes] = []
        while await self._has_space() and (chunk := await response.read(_SILENCE_SECONDS_MAX)):
            self._offset += len(chunk)
            blocks = []
            for line in lines.push(chunk):
                if line:
                    fields.append(line)
                else:
                    blocks.append(b"\n".join(fields))
                    fields.clear()
            for match in filter(None, map(_EVENT.search, blocks)):
                event = {**json.loads(match[3]), "type": match[1].decode()}
                if event["type"] == "reset":
                    status = _STATUS_BY_RESET.get(event["reason"], 503)
                    raise error_of({**event, "code": event["reason"], "status": status})
                if event["type"] in ("set", "delete", "expire", "drop"):
                    key = name_of(event, "prefix" if event["type"] == "drop" else "key")
                    changes.append(
                        Change(event["type"], key, value_of(event), event["versionstamp"])
                    )
                if match[2]:
                    self._deliver(match[2].decode(), changes)
                    changes = []

    async def _has_space(self) -> bool:
        """Wait for space in the buffer. Return False once the watch is closed."""
        while not self.closed.is_set:
            self.consumed.is_set = False
            if not self.buffer or self._offset - self.consumed_offset < _BUFFER_BYTES_MAX:
                return True
            await self._connection.runtime.wait(math.inf, self.consumed, self.closed)
        return False

    def _deliver(self, version: str, changes: list[Change]) -> None:
        is_initial = self._query.pop("initial", False)
        self._query["from"] = version
        if changes:
            self._connection.saw(version)
        self.buffer.append((changes if changes or is_initial else None, version, self._offset))
        self.started.set()
        self.produced.set()


class Watch:
    """Yields the changes of each commit to a prefix or a key, to one consumer, and misses none.

    It begins now, `after` a cursor or a version, or with a list of the `initial` keys.
    """

    _preference = ""

    def __init__(
        self,
        connection: Connection,
        prefix: str = "",
        *,
        key: str | EllipsisType = ...,
        after: str | None = None,
        initial: bool = False,
        codec: Codec | None = None,
    ) -> None:
        if (flag(initial, "initial") and after is not None) or (prefix != "" and key is not ...):
            raise InvalidError("Cannot combine initial with after, or a prefix with a key")
        # The position after the last returned commit. It also advances while `get` waits.
        self.cursor = None if after is None else filled(after, "cursor")
        self._connection = connection
        self._codec = codec or connection.codec
        keys: Json = {"prefix": text(prefix)} if key is ... else {"key": filled(key, "key")}
        query = {**keys, "initial": initial, "from": self.cursor}
        self._reader = _Reader(connection, query, self._preference)
        weakref.finalize(self, self._reader._begin_close)

    def __await__(self) -> Generator[Any, None, "Watch"]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> "Watch":
        reader = self._reader
        try:
            await self._connection.runtime.wait(math.inf, reader.started, reader.task.done)
        except BaseException:
            reader._begin_close()
            raise
        if reader.error and not reader.started.is_set:
            raise reader.error
        if reader.buffer and reader.buffer[0][0] is None:
            self.cursor = reader.buffer[0][1]
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> "Watch":
        return self

    async def __anext__(self) -> list[Change]:
        if (changes := await self._next(math.inf)) is not None:
            return changes
        raise StopAsyncIteration

    async def get(self, timeout: Duration | None = None) -> list[Change] | None:
        """Return the next commit, or None after the timeout or if the watch is closed meanwhile."""
        if self._reader.closed.is_set:
            raise InvalidError("The watch is closed")
        return await self._next(now() + seconds_or_forever(timeout))

    async def close(self) -> None:
        """End the iteration, also in another thread or task."""
        self._reader._begin_close()
        await self._reader._wait_closed()

    async def _next(self, deadline: float) -> list[Change] | None:
        reader = self._reader
        if reader.pid != os.getpid():
            raise InvalidError("Cannot read a watch after a fork: start another from its cursor")
        while not reader.closed.is_set:
            reader.produced.is_set = False
            has_ended = reader.task.done.is_set
            while reader.buffer:
                # If `decode` raises an exception, the commit is not skipped.
                changes = reader.buffer[0][0]
                if changes and self._codec.decode:
                    changes = list(map(self._decoded, changes))
                _, self.cursor, reader.consumed_offset = reader.buffer.popleft()
                reader.consumed.set()
                if changes is not None:
                    return changes
            if has_ended and not reader.closed.is_set:
                raise reader.error or InvalidError("The watch's event loop has ended")
            events = (reader.produced, reader.closed, reader.task.done)
            if not await self._connection.runtime.wait(deadline - now(), *events):
                break
        return None

    def _decoded(self, change: Change) -> Change:
        if change.type != "set":
            return change
        return change._replace(value=self._codec.decoded(change.key, change.value))
