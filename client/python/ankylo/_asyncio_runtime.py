"""Runs the core on the current asyncio event loop."""

import asyncio
import inspect
import math
import ssl
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from typing import Any

import httpx

from ._core.runtime import Event, HttpRequest, PerProcess, Response, Runtime, Task
from ._http import Pool, build_request, network_errors

_Pool = Pool[httpx.AsyncBaseTransport]

# An event loop keeps only weak references to its tasks.
_tasks: set[asyncio.Future[Any]] = set()


class AsyncioRuntime(Runtime):
    def __init__(
        self, context: ssl.SSLContext | None, transport: httpx.AsyncBaseTransport | None
    ) -> None:
        self._context = context
        self._custom = transport
        self._pools = PerProcess[dict[asyncio.AbstractEventLoop, _Pool]](dict)

    async def send(self, request: HttpRequest) -> Response:
        built = build_request(request)
        async with AsyncExitStack() as cleanup:
            transport = self._custom or self._pool().take()
            cleanup.push_async_callback(self._put_back, transport)
            with network_errors(sends_once=not self._custom):
                response = await transport.handle_async_request(built)
            cleanup.push_async_callback(response.aclose)
            return _Response(built, response, cleanup.pop_all())

    async def wait(self, timeout: float, *events: Event) -> bool:
        woken = asyncio.Event()
        loop = asyncio.get_running_loop()
        timer = loop.call_later(timeout, woken.set) if timeout < math.inf else None
        try:
            with Event.listening(events, _from_any_thread(woken.set)):
                await woken.wait()
        finally:
            if timer:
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
            await asyncio.wait([running], timeout=timeout if timeout < math.inf else None)
        finally:
            running.cancel()
        if not running.done():
            raise TimeoutError("The function did not return in time")
        if running.cancelled():
            raise RuntimeError("The function was cancelled")
        return running.result()

    async def close(self) -> None:
        for transport in self._pool().drain():
            await transport.aclose()

    def _pool(self) -> _Pool:
        """Return the pool of the running loop, because a connection works only on its own."""
        pools, loop = self._pools.get(), asyncio.get_running_loop()
        if loop not in pools:
            for other in list(pools):
                if other.is_closed():
                    pools.pop(other, None)
            pools[loop] = _Pool(httpx.AsyncHTTPTransport, self._context)
        return pools[loop]

    async def _put_back(self, transport: httpx.AsyncBaseTransport) -> None:
        if not self._custom and not self._pool().put_back(transport):
            await transport.aclose()


class _Response(Response):
    def __init__(
        self, request: httpx.Request, response: httpx.Response, cleanup: AsyncExitStack
    ) -> None:
        self.status = response.status_code
        self.headers = dict(response.headers.items())
        self._limits = request.extensions["timeout"]
        self._chunks = response.aiter_bytes()
        self._cleanup = cleanup

    async def read(self, timeout: float) -> bytes:
        self._limits["read"] = timeout
        with network_errors():
            return await anext(self._chunks, b"")

    def interrupt(self) -> None:
        """Do nothing: cancelling the reading task ends its read."""

    async def close(self) -> None:
        await self._cleanup.aclose()


def _from_any_thread(callback: Callable[[], object]) -> Callable[[], object]:
    loop = asyncio.get_running_loop()
    return lambda: loop.is_closed() or loop.call_soon_threadsafe(callback)
