"""Sends requests through a program's `transport`. No other module imports httpx."""

import asyncio
import os
import socket
import weakref
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

import anyio
import httpx

from .._core.clock import now
from .._core.errors import InvalidError
from .._core.processes import after_fork, require_process
from .._core.runtime import HttpRequest, NetworkError, Response, is_certificate_error
from .addresses import resolve
from .event_loops import call_in, loop_resources

# The sockets of the responses that this process has received.
_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
# By host. httpx resolves the name for each connection, which should not take twice as long.
_address_counts: dict[str, int] = {}


def _close_inherited_sockets() -> None:
    """Under gevent, a read in httpx would continue in the child, and take the parent's bytes."""
    while _sockets:
        _sockets.pop().close()


after_fork(_close_inherited_sockets)


class _Opening:
    """Makes the steps of opening a connection share one deadline. httpx gives each the whole time.

    Its `trace` extension reports each step with its arguments, before it begins.
    """

    def __init__(self, request: HttpRequest, timeouts: dict[str, float]) -> None:
        self._request = request
        self._timeouts = timeouts
        self._deadline = now() + request.within_deadline(request.connect_timeout)

    def limit(self, event: str, arguments: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.started", ".start_tls.started")):
            arguments["timeout"] = max(0.001, self._deadline - now())
        elif event.endswith(".send_request_headers.started"):
            is_tunnel = arguments["request"].method == b"CONNECT"
            left = self._deadline - now() if is_tunnel else self._request.timeout
            self._timeouts["read"] = self._timeouts["write"] = self._request.within_deadline(left)

    def limit_blocking(self, event: str, arguments: dict[str, Any]) -> None:
        """The blocking httpx also gives the whole time to each address of a name."""
        address_count = 1
        if event.endswith(".connect_tcp.started"):
            address_count = self._address_count(arguments["host"], arguments["port"])
        self.limit(event, arguments)
        if address_count > 1:
            arguments["timeout"] /= address_count

    def _address_count(self, host: str, port: int) -> int:
        if host not in _address_counts:
            # The transport may have a resolver of its own.
            with suppress(socket.gaierror):
                _address_counts[host] = len(resolve(host, port, self._deadline))
        return _address_counts.get(host, 1)


class BlockingResponse:
    def __init__(self, request: httpx.Request, response: httpx.Response) -> None:
        self.status, self.headers = response.status_code, response.headers
        self._request = request
        self._response = response
        self._chunks = response.iter_bytes()
        self._pid = os.getpid()
        stream = response.extensions.get("network_stream")
        self._socket = stream and stream.get_extra_info("socket")
        if self._socket:
            _sockets.add(self._socket)

    @classmethod
    async def send(cls, transport: httpx.BaseTransport, request: HttpRequest) -> Response:
        converted = _converted(request)
        opening = _Opening(request, converted.extensions["timeout"])
        converted.extensions["trace"] = opening.limit_blocking
        with _network_errors(os.getpid()):
            return cls(converted, transport.handle_request(converted))

    async def read(self, timeout: float) -> bytes:
        self._request.extensions["timeout"]["read"] = timeout
        with _network_errors(self._pid):
            return next(self._chunks, b"")

    def interrupt(self) -> None:
        if self._socket and not self._response.is_closed:
            with suppress(OSError):
                # SSLSocket's own method would discard state that the reading thread is using.
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self._response.close()


class AsyncioResponse:
    """Runs httpx in a task of its own, which the caller's cancellation does not reach.

    httpx protects its pool only from anyio's cancellation, and not even from that while it sets up
    a connection. So the task is cancelled through anyio, and not before that setup has ended.
    """

    status: int
    headers: Mapping[str, str]

    def __init__(self, transport: httpx.AsyncBaseTransport, request: HttpRequest) -> None:
        self._loop = asyncio.get_running_loop()
        self._scope = anyio.CancelScope()
        self._is_closed = self._is_connecting = False
        # The timeout of each read, and its result. The first result stands for the headers.
        self._reads: asyncio.Queue[float] = asyncio.Queue()
        self._results: asyncio.Queue[bytes | Exception] = asyncio.Queue()
        self._task = loop_resources().start(self._run(transport, request))
        ended = NetworkError("the request was cancelled")
        self._task.add_done_callback(lambda _: self._results.put_nowait(ended))

    @classmethod
    async def send(cls, transport: httpx.AsyncBaseTransport, request: HttpRequest) -> Response:
        response = cls(transport, request)
        try:
            await response._next_result()
        except BaseException:
            response.close()
            raise
        return response

    async def read(self, timeout: float) -> bytes:
        self._reads.put_nowait(timeout)
        return await self._next_result()

    def interrupt(self) -> None:
        call_in(self._loop, self.close)

    def close(self) -> None:
        self._is_closed = True
        if not (self._is_connecting or self._task.done() or self._loop.is_closed()):
            self._scope.cancel()

    async def _next_result(self) -> bytes:
        result = await self._results.get()
        if isinstance(result, Exception):
            raise result
        return result

    async def _trace(self, opening: _Opening, event: str, arguments: dict[str, Any]) -> None:
        opening.limit(event, arguments)
        self._is_connecting = event.startswith(("connection.", "proxy.", "socks."))
        self._is_connecting &= not event.endswith(".failed")
        if self._is_closed:
            self.close()

    async def _run(self, transport: httpx.AsyncBaseTransport, request: HttpRequest) -> None:
        if self._is_closed:
            return
        try:
            converted = _converted(request)
            opening = _Opening(request, converted.extensions["timeout"])
            converted.extensions["trace"] = partial(self._trace, opening)
            with self._scope, _network_errors(os.getpid()):
                await self._relay(converted, await transport.handle_async_request(converted))
                self._results.put_nowait(b"")
        except Exception as error:
            self._results.put_nowait(error)

    async def _relay(self, request: httpx.Request, response: httpx.Response) -> None:
        try:
            self.status, self.headers = response.status_code, response.headers
            self._results.put_nowait(b"")
            request.extensions["timeout"]["read"] = await self._reads.get()
            async for chunk in response.aiter_bytes():
                self._results.put_nowait(chunk)
                await self._reads.get()
        finally:
            with anyio.CancelScope(shield=True):
                await response.aclose()


def _converted(request: HttpRequest) -> httpx.Request:
    timeouts = httpx.Timeout(request.timeout, connect=request.connect_timeout).as_dict()
    try:
        return httpx.Request(
            request.method,
            request.url + request.path,
            headers=request.headers,
            content=request.content(),
            extensions={"timeout": timeouts},
        )
    except httpx.InvalidURL as error:
        raise InvalidError(f"Cannot send the request: {error}") from error


@contextmanager
def _network_errors(pid: int) -> Iterator[None]:
    require_process(pid)
    try:
        yield
    except (httpx.RequestError, OSError) as error:
        if is_certificate_error(error):
            raise NetworkError(repr(error), is_unsent=True, is_untrusted=True) from error
        # Another failure to connect does not prove that nothing was sent: a transport may retry.
        is_late = isinstance(error, httpx.TimeoutException | TimeoutError)
        raise NetworkError(repr(error), "timeout" if is_late else "unreachable") from error
    finally:
        require_process(pid)
