"""The core's interface to the network and the scheduler, and the primitives built on it."""

import math
import ssl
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
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from .clock import now
from .failures import timed_out


class Event:
    """A flag that `Runtime.wait` can wait for. Any thread may set it."""

    def __init__(self) -> None:
        self.is_set = False
        self._listeners: set[Callable[[], object]] = set()

    def set(self) -> None:
        self.is_set = True
        for listener in self._listeners.copy():
            listener()

    def add_listener(self, listener: Callable[[], object]) -> None:
        """Call a listener at least once if the event is or becomes set."""
        self._listeners.add(listener)
        if self.is_set:
            listener()

    @staticmethod
    @contextmanager
    def listening(events: Sequence["Event"], listener: Callable[[], object]) -> Iterator[None]:
        """Add a listener to several events for the duration of a block."""
        try:
            for event in events:
                event.add_listener(listener)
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
    # Whether the node's certificate was refused, in which case nothing was sent.
    is_untrusted: bool = False


def is_certificate_error(error: BaseException | None) -> bool:
    """Return whether an error is a failed verification, or a library's wrapper of one."""
    for _ in range(4):
        if error is None or isinstance(error, ssl.SSLCertVerificationError):
            return error is not None
        # httpcore hides the cause, but passes it as the argument.
        error = error.__cause__ or next((a for a in error.args if isinstance(a, Exception)), None)
    return False


@dataclass(slots=True)
class HttpRequest:
    """One attempt. `path` has the query, and follows `url`."""

    method: str
    url: str
    path: str
    # They have the token.
    headers: dict[str, str] = field(repr=False)
    # Is called just before sending, since a write in a batch can be cancelled until then.
    content: Callable[[], bytes]
    timeout: float
    # The time for all steps of opening a connection together.
    connect_timeout: float
    # The end of the call. The time that opening takes does not postpone it.
    deadline: float = math.inf
    # Ends the wait for the headers in a thread, which cannot be cancelled.
    abandoned: Event | None = None

    def within_deadline(self, timeout: float) -> float:
        return max(0.001, min(timeout, self.deadline - now()))


class Response(Protocol):
    status: int

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers by their names in lower case."""

    async def read(self, timeout: float) -> bytes:
        """Return the next chunk, which is empty at the end."""

    def interrupt(self) -> None:
        """End a read in which another thread is blocked."""

    def close(self) -> None: ...


class Runtime(Protocol):
    is_async: bool
    # A client that is opened again gets a new event.
    closed: Event

    def send(self, request: HttpRequest) -> Awaitable[Response]:
        """Return once the headers have arrived, or raise NetworkError."""

    def caller_state(self) -> object:
        """Return a hashable value that is equal for callers whose requests `send` treats alike."""

    async def wait(self, timeout: float, *events: Event) -> bool:
        """Sleep until the timeout or one of the events. Return whether any is set."""

    def spawn(
        self, coroutine: Coroutine[Any, Any, None], on_cancel: Callable[[], object] | None = None
    ) -> Task:
        """Start background work. `on_cancel` replaces its cancellation, and must make it end."""

    def spawn_cleanup(self, coroutine: Coroutine[Any, Any, None]) -> None:
        """Start work of bounded duration, for which the end of the loop or process waits."""

    def scheduler(self) -> Callable[[Callable[[], object]], object]:
        """Return a function by which any thread runs a callback in the caller's loop, if any."""

    async def resolve(self, result: object, timeout: float | None = None) -> Any:
        """Await the result of a program's function, if necessary.

        With a timeout it runs as a task of its own, whose cancellation is an ordinary error.
        """

    async def invoke(
        self, function: Callable[[], object], abandoned: Event, on_stall: Callable[[float], object]
    ) -> BaseException | None:
        """Run a program's function, and return whatever it raises.

        With asyncio, `abandoned` cancels it, and `on_stall` is told if it blocks the event loop.
        """

    def require_open(self) -> None: ...

    def open(self) -> None: ...

    def close(self) -> None: ...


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
