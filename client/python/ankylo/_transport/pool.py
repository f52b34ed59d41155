"""The default transport: persistent connections, each with one request at a time."""

import ssl
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Protocol

from .._core.clock import now
from .._core.runtime import Event, HttpRequest, NetworkError, Response, is_certificate_error
from .http1 import Endpoint, ResponseReader, encode_request, endpoint_of
from .trust import Trust

# A firewall may forget an idle connection without telling either end.
_IDLE_SECONDS_MAX = 5


class Stream(Protocol):
    """A connection. Its methods raise OSError, and a timeout limits the time without progress."""

    async def send(self, data: bytes, timeout: float) -> None: ...

    async def receive(self, timeout: float) -> bytes:
        """Return some bytes, or none at the end."""

    def is_quiet(self) -> bool:
        """Return whether the peer has neither sent anything nor closed the connection."""

    def interrupt(self) -> None:
        """End a wait in another thread."""

    def close(self) -> None: ...


Connect = Callable[[Endpoint, ssl.SSLContext | None, float], Awaitable[Stream]]


class Pool:
    """The connections of one client in one process and event loop.

    Threads share it without a mutex: whoever pops a connection owns it.
    """

    def __init__(self, connect: Connect, trust: Trust, closed: Event) -> None:
        self._connect = connect
        self._trust = trust
        self._closed = closed
        # The connections of each URL with the time of their last use, oldest first.
        self._idle: dict[str, deque[tuple[Stream, float]]] = defaultdict(deque)

    def __del__(self) -> None:
        self.clear()

    async def send(self, request: HttpRequest) -> Response:
        endpoint = endpoint_of(request.url)
        stream = self._borrow(request.url) or await self._open(endpoint, request)
        timeout = request.within_deadline(request.timeout)
        response = _Response(self, request.url, stream)
        try:
            message = encode_request(endpoint, request)
            if request.abandoned:
                with Event.listening([request.abandoned], response.interrupt):
                    await response.begin(message, timeout)
            else:
                await response.begin(message, timeout)
        except BaseException:
            response.close()
            raise
        return response

    def put_back(self, url: str, stream: Stream) -> None:
        self._idle[url].append((stream, now()))
        if self._closed.is_set:
            self.clear()

    def clear(self, url: str | None = None) -> None:
        """Close the idle connections to one URL, or to all."""
        for idle in [self._idle[url]] if url else list(self._idle.values()):
            with suppress(IndexError):
                while True:
                    idle.pop()[0].close()

    def _borrow(self, url: str) -> Stream | None:
        idle, oldest = self._idle[url], now() - _IDLE_SECONDS_MAX
        try:
            while idle[0][1] < oldest:
                idle.popleft()[0].close()
            # A write on a connection that is already closed would needlessly be in doubt.
            while not (stream := idle.pop()[0]).is_quiet():
                stream.close()
        except IndexError:
            return None
        return stream

    async def _open(self, endpoint: Endpoint, request: HttpRequest) -> Stream:
        context = None
        if endpoint.is_secure:
            context = self._trust.context()
            context.set_alpn_protocols(["http/1.1"])
        timeout = request.within_deadline(request.connect_timeout)
        try:
            return await self._connect(endpoint, context, timeout)
        except OSError as error:
            failure = _network_error(error, is_unsent=True)
            if failure.is_untrusted and self._trust.problem:
                failure.message += f" ({self._trust.problem})"
            raise failure from error


class _Response:
    def __init__(self, pool: Pool, url: str, stream: Stream) -> None:
        self._pool = pool
        self._url = url
        self._stream = stream
        self._reader = ResponseReader()
        self._unread = b""
        self._is_closed = self._is_broken = False
        self.status = 0
        self.headers = self._reader.headers

    async def begin(self, message: bytes, timeout: float) -> None:
        """Send the request, and receive the headers."""
        try:
            await self._stream.send(message, timeout)
        except OSError as error:
            # A server that refuses a large request may have responded without reading it.
            self._is_broken = True
            timeout = 0 if isinstance(error, TimeoutError) else timeout
        deadline = now() + timeout
        await self._receive(timeout)
        while not self._reader.status:
            if now() > deadline:
                raise NetworkError("the response is too slow", "timeout")
            await self._receive(deadline - now())
        self.status = self._reader.status

    async def read(self, timeout: float) -> bytes:
        while not self._unread and not self._reader.is_done:
            await self._receive(timeout)
        chunk, self._unread = self._unread, b""
        return chunk

    def interrupt(self) -> None:
        # This and `close` each set their flag first, so a pooled connection is never interrupted.
        self._is_broken = True
        if not self._is_closed:
            self._stream.interrupt()

    def close(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        if self._reader.is_reusable and not self._is_broken:
            self._pool.put_back(self._url, self._stream)
        else:
            self._stream.close()

    async def _receive(self, timeout: float) -> None:
        try:
            self._unread = self._reader.feed(await self._stream.receive(timeout))
        except OSError as error:
            # The other connections have probably failed too, and each would cost an attempt.
            if not self._is_broken:
                self._pool.clear(self._url)
            self._is_broken = True
            raise _network_error(error) from error


def _network_error(error: OSError, *, is_unsent: bool = False) -> NetworkError:
    kind = "timeout" if isinstance(error, TimeoutError) else "unreachable"
    return NetworkError(repr(error), kind, is_unsent, is_unsent and is_certificate_error(error))
