"""Follows the changes of a range from node to node.

A background reader fills a bounded buffer, so the watch stays connected while its consumer is busy,
and a consumer's timeout or cancellation loses nothing.
"""

import math
import os
import weakref
from collections import deque
from collections.abc import Generator
from contextlib import suppress
from typing import Any, NamedTuple

from .call import Limits, Request, send
from .clock import Duration, backoff, now, seconds_or_forever
from .connection import Connection
from .errors import InvalidError
from .events import Change, CommitParser, changes_of, is_before, start_of
from .failures import FaultTolerance, traits_of
from .runtime import Event, NetworkError, Response
from .wire import Json, path_of

# The server reports progress every 5 seconds.
_SILENCE_SECONDS_MAX = 12
_BUFFER_BYTES_MAX = 16 * 2**20


class _Item(NamedTuple):
    # None for progress.
    change: Change | None
    cursor: str
    # The bytes that the reader had received by then.
    offset: int


class _Reader:
    def __init__(self, connection: Connection, query: Json, start: Json, after: str | None) -> None:
        self.buffer: deque[_Item] = deque()
        self.consumed_offset = 0
        self.error: Exception | None = None
        self.started, self.closed = Event(), Event()
        # Each side resets the event that it waits for, before it looks at the buffer.
        self.produced, self.consumed = Event(), Event()
        self.pid = os.getpid()
        self._connection = connection
        self._query = query
        self._start = start
        self._after = after
        self._offset = 0
        self._response: Response | None = None
        connection.local.closers[self] = self.close
        self.task = connection.runtime.spawn(self._run())

    def stop(self) -> None:
        # A forked child shares the socket, and must not shut it down.
        if self.pid == os.getpid() and not self.closed.is_set:
            self.closed.set()
            self._connection.local.closers.pop(self, None)
            self.task.cancel()
            if response := self._response:
                response.interrupt()

    async def close(self) -> None:
        self.stop()
        await self._connection.runtime.wait(0.1, self.task.done)

    async def _run(self) -> None:
        tolerance = FaultTolerance(self._connection.timeout)
        while not self.closed.is_set:
            try:
                await self._follow(tolerance)
            except Exception as error:
                # The first request fails like any call, after its timeout or the cluster's refusal.
                source, _, remedy, _ = traits_of(error)
                may_continue = self._response or (remedy == "access" and source != "cluster")
                if not (may_continue and tolerance.tolerates(error)):
                    self.error = error
                    return
            await self._connection.runtime.wait(backoff(), self.closed)

    async def _follow(self, tolerance: FaultTolerance) -> None:
        """Read one stream to its end."""
        request = Request("GET", path_of("watch", **self._query, **self._start), None)
        limits = Limits(is_background=True, gives_up=lambda _: self.closed.is_set)
        url, response = await send(self._connection, request, limits)
        self._response, parser = response, CommitParser()
        tolerance.reset()
        try:
            with suppress(NetworkError):
                while await self._has_space() and (
                    chunk := await response.read(_SILENCE_SECONDS_MAX)
                ):
                    self._offset += len(chunk)
                    for version, events in parser.feed(chunk):
                        self._deliver(version, events)
        finally:
            await response.close()
        # The node may be cut off from its cluster.
        if not self.closed.is_set:
            self._connection.leave(url)

    async def _has_space(self) -> bool:
        """Wait for space in the buffer. Return False once the watch is closed."""
        while not self.closed.is_set:
            self.consumed.is_set = False
            if not self.buffer or self._offset - self.consumed_offset < _BUFFER_BYTES_MAX:
                return True
            await self._connection.runtime.wait(math.inf, self.consumed, self.closed)
        return False

    def _deliver(self, version: str, events: list[Json]) -> None:
        changes = changes_of(
            version, events, is_initial="initial" in self._start, after=self._after
        )
        self._start = {"from": version}
        if changes:
            self._connection.saw(version)
            self.buffer.extend([_Item(one, one.cursor, self._offset) for one in changes])
        elif not is_before(version, self._after):
            self.buffer.append(_Item(None, version, self._offset))
        self.started.set()
        self.produced.set()


class Watch:
    """An iterator of changes that reconnects by itself, and misses nothing.

    It starts when it is awaited, entered or first read, and serves one consumer at a time.
    """

    def __init__(
        self, connection: Connection, query: Json, after: str | None, *, initial: bool = False
    ) -> None:
        if initial and after is not None:
            raise InvalidError("Cannot combine initial with after")
        # The position after the last returned change. It also advances while `get` waits.
        self.cursor = after
        self._connection = connection
        self._query = query
        self._start = {"initial": True} if initial else start_of(after)
        self._reader: _Reader | None = None

    def __await__(self) -> Generator[Any, None, "Watch"]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> "Watch":
        reader = self._open()
        await self._connection.runtime.wait(math.inf, reader.started, reader.task.done)
        if reader.error and not reader.started.is_set:
            raise reader.error
        if reader.buffer and not reader.buffer[0].change:
            self.cursor = reader.buffer[0].cursor
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> "Watch":
        return self

    async def __anext__(self) -> Change:
        if change := await self._next(math.inf):
            return change
        raise StopAsyncIteration

    async def get(self, timeout: Duration | None = None) -> Change | None:
        """Return the next change, or None after the timeout or if the watch is closed meanwhile."""
        if self._open().closed.is_set:
            raise InvalidError("The watch is closed")
        return await self._next(now() + seconds_or_forever(timeout))

    async def close(self) -> None:
        """End the iteration, also in another thread or task."""
        await self._open().close()

    def _open(self) -> _Reader:
        if not self._reader:
            self._reader = _Reader(self._connection, self._query, self._start, self.cursor)
            weakref.finalize(self, self._reader.stop)
        return self._reader

    async def _next(self, deadline: float) -> Change | None:
        reader = self._open()
        if reader.pid != os.getpid():
            raise InvalidError("Cannot read a watch after a fork: start another from its cursor")
        while not reader.closed.is_set:
            reader.produced.is_set = False
            has_ended = reader.task.done.is_set
            while reader.buffer:
                change, self.cursor, reader.consumed_offset = reader.buffer.popleft()
                reader.consumed.set()
                if change:
                    return change
            if has_ended and not reader.closed.is_set:
                raise reader.error or InvalidError("The watch's event loop has ended")
            events = (reader.produced, reader.closed, reader.task.done)
            if not await self._connection.runtime.wait(deadline - now(), *events):
                break
        return None
