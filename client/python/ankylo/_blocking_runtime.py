"""Runs the core with blocking calls and threads. None of these coroutines ever suspends."""

import inspect
import queue
import socket
import ssl
import threading
from collections.abc import Coroutine
from contextlib import ExitStack, suppress
from typing import Any, TypeVar, cast

import httpx

from ._core.errors import InvalidError
from ._core.runtime import Event, HttpRequest, PerProcess, Response, Runtime, Task
from ._http import Pool, build_request, network_errors

T = TypeVar("T")


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine of the core in the calling thread, without an event loop."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    coroutine.close()
    raise InvalidError("Cannot use an object of the asyncio client with the blocking client")


class BlockingRuntime(Runtime):
    def __init__(
        self, context: ssl.SSLContext | None, transport: httpx.BaseTransport | None
    ) -> None:
        self._custom = transport
        self._pool = PerProcess(lambda: Pool[httpx.BaseTransport](httpx.HTTPTransport, context))

    async def send(self, request: HttpRequest) -> Response:
        built = build_request(request)
        with ExitStack() as cleanup, network_errors(sends_once=not self._custom):
            transport = self._custom or self._pool.get().take()
            cleanup.callback(self._put_back, transport)
            response = transport.handle_request(built)
            cleanup.callback(response.close)
            return _Response(built, response, cleanup.pop_all())

    async def wait(self, timeout: float, *events: Event) -> bool:
        # Unlike the classes of `threading`, this queue is safe in signal handlers and finalizers.
        wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        with Event.listening(events, lambda: wakeups.put(None)), suppress(queue.Empty):
            wakeups.get(timeout=max(0, timeout) if timeout < threading.TIMEOUT_MAX else None)
        return any(event.is_set for event in events)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> Task:
        task = Task(Event(), cancel=lambda: None)

        def main() -> None:
            try:
                run(coroutine)
            finally:
                task.done.set()

        threading.Thread(target=main, name="ankylo", daemon=True).start()
        return task

    async def resolve(self, result: object, timeout: float | None = None) -> Any:
        if inspect.iscoroutine(result):
            result.close()
            raise InvalidError("Cannot call an async function: use ankylo.asyncio.Client")
        return result

    async def close(self) -> None:
        for transport in self._pool.get().drain():
            transport.close()

    def _put_back(self, transport: httpx.BaseTransport) -> None:
        if not self._custom and not self._pool.get().put_back(transport):
            transport.close()


class _Response(Response):
    def __init__(
        self, request: httpx.Request, response: httpx.Response, cleanup: ExitStack
    ) -> None:
        self.status = response.status_code
        self.headers = dict(response.headers.items())
        self._limits = request.extensions["timeout"]
        self._response = response
        self._chunks = response.iter_bytes()
        self._cleanup = cleanup

    async def read(self, timeout: float) -> bytes:
        self._limits["read"] = timeout
        with network_errors():
            return next(self._chunks, b"")

    def interrupt(self) -> None:
        stream = self._response.extensions.get("network_stream")
        if stream and not self._response.is_closed:
            with suppress(OSError):
                # SSLSocket's own method would discard state that the reading thread is using.
                socket.socket.shutdown(stream.get_extra_info("socket"), socket.SHUT_RDWR)

    async def close(self) -> None:
        self._cleanup.close()
