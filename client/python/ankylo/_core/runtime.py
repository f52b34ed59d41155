"""The core's interface to the network and the scheduler, and the primitives built on it."""

import os
import threading
from collections import OrderedDict
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol, TypeVar

import httpx

from .failures import timed_out

T = TypeVar("T")


class Event:
    """A flag that `Runtime.wait` can wait for. Any thread may set it."""

    def __init__(self) -> None:
        self.is_set = False
        self._listeners: set[Callable[[], object]] = set()

    def set(self) -> None:
        self.is_set = True
        for listener in self._listeners.copy():
            listener()

    @staticmethod
    @contextmanager
    def listening(events: Sequence["Event"], listener: Callable[[], object]) -> Iterator[None]:
        """Call a listener at least once if any of the events is or becomes set."""
        try:
            for event in events:
                event._listeners.add(listener)
                if event.is_set:
                    listener()
            yield
        finally:
            for event in events:
                event._listeners.discard(listener)


class Task(NamedTuple):
    done: Event
    # Has no effect on a thread, so background work must also check a flag.
    cancel: Callable[[], object]


@dataclass(eq=False)
class NetworkError(Exception):
    message: str
    kind: str = "unreachable"
    is_unsent: bool = False


class Response(NamedTuple):
    status: int
    headers: Mapping[str, str]
    # Returns the next chunk, which is empty at the end. The first timeout applies to all.
    read: Callable[[float], Awaitable[bytes]]
    # Ends a read in which another thread is blocked.
    interrupt: Callable[[], None]
    close: Callable[[], Awaitable[None]]


class Runtime(Protocol):
    closed: Event

    async def send(self, request: httpx.Request) -> Response:
        """Return once the headers have arrived, or raise NetworkError."""

    async def wait(self, timeout: float, *events: Event) -> bool:
        """Sleep until the timeout or one of the events. Return whether any is set."""

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> Task: ...

    async def resolve(self, result: object, timeout: float | None = None) -> Any:
        """Await the result of a program's function, if necessary.

        With a timeout it runs as a task of its own, whose cancellation is an ordinary error.
        """

    async def close(self) -> None: ...


class Semaphore:
    """A fair semaphore for threads or tasks."""

    def __init__(self, runtime: Runtime, count: int = 1) -> None:
        self._runtime = runtime
        self._free_count = count
        self._waiters: OrderedDict[Event, None] = OrderedDict()
        self._mutex = threading.RLock()

    async def acquire(self, timeout: float) -> bool:
        with self._mutex:
            if self._free_count > 0:
                self._free_count -= 1
                return True
            turn = Event()
            self._waiters[turn] = None
        is_acquired = False
        try:
            is_acquired = await self._runtime.wait(timeout, turn)
            return is_acquired
        finally:
            with self._mutex:
                self._waiters.pop(turn, None)
            # The turn has arrived together with a timeout or a cancellation.
            if turn.is_set and not is_acquired:
                self.release()

    def release(self) -> None:
        with self._mutex:
            if self._waiters:
                self._waiters.popitem(last=False)[0].set()
            else:
                self._free_count += 1

    @asynccontextmanager
    async def turn(self, timeout: float) -> AsyncIterator[None]:
        if not await self.acquire(timeout):
            raise timed_out("The request timed out behind the client's earlier ones")
        try:
            yield
        finally:
            self.release()


def per_process(create: Callable[[], T]) -> Callable[[], T]:
    """Give a forked child its own value, since sockets, mutexes and threads are its parent's."""
    values: dict[int, T] = {}
    return lambda: values.get(os.getpid()) or values.setdefault(os.getpid(), create())
