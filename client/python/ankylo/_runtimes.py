"""The client's I/O: httpx with threads, and httpx with asyncio."""

import asyncio
import functools
import inspect
import queue
import socket
import ssl
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from typing import Any, TypeVar, cast

import httpx

from ._core.errors import InvalidError
from ._core.runtime import Event, NetworkError, Response, Runtime, Task, per_process

T = TypeVar("T")

_default_context = functools.cache(httpx.create_ssl_context)
# An event loop keeps only weak references to its tasks.
_tasks: set[asyncio.Future[Any]] = set()


class _HttpRuntime(Runtime):
    """Lends each request its own transport, since a shared one slows down with each connection."""

    _is_async: bool

    def __init__(self, context: ssl.SSLContext | None, transport: Any) -> None:
        self.closed = Event()
        self._context = context
        self._custom = transport
        self._pools = per_process(dict[asyncio.AbstractEventLoop | None, list[Any]])

    async def send(self, request: httpx.Request) -> Response:
        async def read(timeout: float) -> bytes:
            request.extensions["timeout"]["read"] = timeout
            with self._network_errors():
                return await anext(chunks, b"") if self._is_async else next(chunks, b"")

        def interrupt() -> None:
            stream = response.extensions.get("network_stream")
            if stream and not response.is_closed and not self._is_async:
                with suppress(OSError):
                    # SSLSocket's own method would discard state that the reading thread is using.
                    socket.socket.shutdown(stream.get_extra_info("socket"), socket.SHUT_RDWR)

        async with AsyncExitStack() as cleanup:
            transport = self._custom
            if not transport:
                transport = self._borrow()
                cleanup.push_async_callback(self._put_back, transport)
            handle = transport.handle_async_request if self._is_async else transport.handle_request
            with self._network_errors():
                response = await self.resolve(handle(request))
            cleanup.push_async_callback(self._dispose, response)
            chunks = response.aiter_bytes() if self._is_async else response.iter_bytes()
            close = cleanup.pop_all().aclose
        return Response(response.status_code, response.headers, read, interrupt, close)

    async def close(self) -> None:
        self.closed.set()
        with suppress(IndexError):
            while True:
                await self._dispose(self._idle().pop())

    def _idle(self) -> list[Any]:
        """Return the unused transports. A connection works only in its process and event loop."""
        pools = self._pools()
        for loop in list(pools):
            if loop and loop.is_closed():
                pools.pop(loop, None)
        return pools.setdefault(asyncio.get_running_loop() if self._is_async else None, [])

    def _borrow(self) -> Any:
        with suppress(IndexError):
            return self._idle().pop()
        create = httpx.AsyncHTTPTransport if self._is_async else httpx.HTTPTransport
        return create(verify=self._context or _default_context())

    async def _put_back(self, transport: Any) -> None:
        self._idle().append(transport)
        if self.closed.is_set:
            await self.close()

    async def _dispose(self, resource: Any) -> None:
        await self.resolve(resource.aclose() if self._is_async else resource.close())

    @contextmanager
    def _network_errors(self) -> Iterator[None]:
        try:
            yield
        except (httpx.RequestError, OSError) as error:
            # A failure to connect proves that nothing was sent only if the transport never repeats
            # a request. That holds for httpx's own, but not for one that the program supplies.
            is_unconnected = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
            kind = "timeout" if isinstance(error, httpx.TimeoutException) else "unreachable"
            raise NetworkError(repr(error), kind, is_unconnected and not self._custom) from error


class BlockingRuntime(_HttpRuntime):
    """Blocks and starts threads. None of its coroutines ever suspends."""

    _is_async = False

    async def wait(self, timeout: float, *events: Event) -> bool:
        # Unlike the classes of `threading`, this queue is safe in signal handlers and finalizers.
        wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        with Event.listening(events, lambda: wakeups.put(None)), suppress(queue.Empty):
            wakeups.get(timeout=max(0, timeout) if timeout < threading.TIMEOUT_MAX else None)
        return any(event.is_set for event in events)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> Task:
        def main() -> None:
            try:
                run(coroutine)
            finally:
                task.done.set()

        task = Task(Event(), cancel=lambda: None)
        threading.Thread(target=main, name="ankylo", daemon=True).start()
        return task

    async def resolve(self, result: object, timeout: float | None = None) -> Any:
        if inspect.isawaitable(result):
            raise InvalidError("Cannot call an async function: use ankylo.asyncio.Client")
        return result


class AsyncioRuntime(_HttpRuntime):
    _is_async = True

    async def wait(self, timeout: float, *events: Event) -> bool:
        woken = asyncio.Event()
        timer = asyncio.get_running_loop().call_later(timeout, woken.set)
        try:
            with Event.listening(events, _from_any_thread(woken.set)):
                await woken.wait()
        finally:
            timer.cancel()
        return any(event.is_set for event in events)

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> Task:
        running = asyncio.create_task(coroutine, name="ankylo")
        task = Task(Event(), cancel=_from_any_thread(running.cancel))
        _tasks.add(running)
        running.add_done_callback(_tasks.discard)
        running.add_done_callback(lambda _: task.done.set())
        return task

    async def resolve(self, result: object, timeout: float | None = None) -> Any:
        if not inspect.isawaitable(result):
            return result
        if timeout is None:
            return await result
        running = asyncio.ensure_future(result)
        try:
            await asyncio.wait([running], timeout=timeout)
        finally:
            running.cancel()
        if not running.done() or running.cancelled():
            raise RuntimeError("The function was cancelled, or did not return in time")
        return running.result()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine of the blocking runtime in the calling thread, without an event loop."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    coroutine.close()
    raise InvalidError("Cannot use an object of the asyncio client with the blocking client")


def _from_any_thread(callback: Callable[[], object]) -> Callable[[], object]:
    loop = asyncio.get_running_loop()
    return lambda: loop.is_closed() or loop.call_soon_threadsafe(callback)
