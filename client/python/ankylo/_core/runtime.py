"""The core's interface to the network and the scheduler, and the primitives built on it."""

import os
import threading
from abc import ABC, abstractmethod
from collections import OrderedDict
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Generic, NamedTuple, TypeVar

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


class HttpRequest(NamedTuple):
    method: str
    url: str
    headers: dict[str, str]
    body: bytes | None
    connect_timeout: float
    timeout: float


class NetworkError(Exception):
    def __init__(self, message: str, *, is_timeout: bool = False, is_unsent: bool = False) -> None:
        super().__init__(message)
        self.is_timeout = is_timeout
        self.is_unsent = is_unsent


class Response(ABC):
    status: int
    # The names are in lower case.
    headers: dict[str, str]

    @abstractmethod
    async def read(self, timeout: float) -> bytes:
        """Return the next chunk, which is empty at the end. The first timeout applies to all."""

    @abstractmethod
    def interrupt(self) -> None:
        """End a read in which another thread is blocked."""

    @abstractmethod
    async def close(self) -> None: ...


class Runtime(ABC):
    @abstractmethod
    async def send(self, request: HttpRequest) -> Response:
        """Return once the headers have arrived, or raise NetworkError."""

    @abstractmethod
    async def wait(self, timeout: float, *events: Event) -> bool:
        """Sleep until the timeout or one of the events. Return whether any is set."""

    @abstractmethod
    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> Task: ...

    @abstractmethod
    async def resolve(self, result: object, timeout: float | None = None) -> Any:
        """Await the result of a program's function, if necessary.

        With a timeout it runs as a task of its own, whose cancellation is an ordinary error.
        """

    @abstractmethod
    async def close(self) -> None: ...


class Semaphore:
    """A fair semaphore for threads or tasks."""

    def __init__(self, runtime: Runtime, count: int = 1) -> None:
        self._runtime = runtime
        self._free_count = count
        self._waiters: OrderedDict[Event, None] = OrderedDict()
        self._mutex = threading.Lock()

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


class PerProcess(Generic[T]):
    """A value that a forked child replaces, since sockets, mutexes and threads are its parent's."""

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values: dict[int, T] = {}

    def get(self) -> T:
        pid = os.getpid()
        if pid not in self._values:
            self._values.setdefault(pid, self._create())
        return self._values[pid]
