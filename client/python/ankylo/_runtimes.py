"""The two schedulers of the core: threads and asyncio."""

import asyncio
import inspect
import math
import os
import ssl
import threading
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import suppress
from contextvars import ContextVar, copy_context
from functools import partial
from typing import Any, TypeVar, cast

from ._core.clock import now
from ._core.errors import InvalidError
from ._core.processes import Forked, after_fork, per_process, require_process
from ._core.runtime import Event, HttpRequest, Response, Runtime, Task
from ._transport.asyncio_stream import AsyncioStream
from ._transport.event_loops import call_in, forget_closed_loops, loop_resources, running_loop
from ._transport.pool import Pool
from ._transport.socket_stream import SocketStream
from ._transport.trust import Trust

T = TypeVar("T")

_STALL_SECONDS_MIN = 0.25
# The process of the current background thread. A handler that forks continues in its child.
_owner: ContextVar[int | None] = ContextVar("ankylo_owner", default=None)
after_fork(lambda: _owner.set(None))


class _BaseRuntime(Runtime):
    def __init__(
        self, context: ssl.SSLContext | None, transport: Any, tls_ca: object = None
    ) -> None:
        self.closed = Event()
        self._trust = Trust.of(context, tls_ca)
        self._pools = per_process(dict[asyncio.AbstractEventLoop | None, Pool])
        self._closing_loop: asyncio.AbstractEventLoop | None = None
        self._custom: Callable[[HttpRequest], Awaitable[Response]] | None = None
        if transport:
            try:
                from ._transport.httpx_adapter import AsyncioResponse, BlockingResponse
            except ModuleNotFoundError as error:
                raise InvalidError("Cannot use a transport: install ankylo[httpx]") from error
            send = AsyncioResponse.send if self.is_async else BlockingResponse.send
            self._custom = partial(send, transport)

    def send(self, request: HttpRequest) -> Awaitable[Response]:
        if owner := _owner.get():
            require_process(owner)
        if self._custom:
            return self._custom(request)
        pools, loop = self._pools(), asyncio.get_running_loop() if self.is_async else None
        if not (pool := pools.get(loop)):
            forget_closed_loops(pools)
            connect = AsyncioStream.connect if loop else SocketStream.connect
            pool = pools.setdefault(loop, Pool(connect, self._trust, self.closed))
        return pool.send(request)

    def caller_state(self) -> object:
        if not self._custom:
            return None
        # A program's transport may take credentials or a route from context variables.
        return frozenset((variable, id(value)) for variable, value in copy_context().items())

    def require_open(self) -> None:
        if not self.closed.is_set:
            return
        # An application's tests start and stop it repeatedly, each time in a new event loop.
        if not (self._closing_loop and self._closing_loop.is_closed()):
            raise InvalidError("The client is closed. A `with` block opens it again")
        self.open()

    def open(self) -> None:
        if self.closed.is_set:
            self.closed = Event()
            self._pools().clear()

    def close(self) -> None:
        self._closing_loop = running_loop() if self.is_async else None
        self.closed.set()
        for pool in list(self._pools().values()):
            pool.clear()


class BlockingRuntime(_BaseRuntime):
    """Blocks and starts threads. None of its coroutines ever suspends."""

    is_async = False

    async def wait(self, timeout: float, *events: Event) -> bool:
        def wake() -> None:
            # Another event may have released it already.
            with suppress(RuntimeError):
                asleep.release()

        pid = _owner.get() or os.getpid()
        # `threading.Event` is unsafe in signal handlers and finalizers. `SimpleQueue.get` can block
        # forever if its timeout passes while the thread is delayed.
        asleep = threading.Lock()
        asleep.acquire()
        with Event.listening(events, wake):
            asleep.acquire(timeout=max(0, timeout) if timeout < threading.TIMEOUT_MAX else -1)
        require_process(pid)
        return any(event.is_set for event in events)

    def spawn(
        self, coroutine: Coroutine[Any, Any, None], on_cancel: Callable[[], object] | None = None
    ) -> Task:
        return Task(self._start_thread(coroutine, is_daemon=True), cancel=lambda: None)

    def spawn_cleanup(self, coroutine: Coroutine[Any, Any, None]) -> None:
        try:
            self._start_thread(coroutine, is_daemon=False)
        except RuntimeError:
            # An interpreter that is exiting starts no threads.
            run(coroutine)

    def scheduler(self) -> Callable[[Callable[[], object]], object]:
        return lambda callback: callback()

    async def resolve(self, result: object, timeout: float | None = None) -> Any:
        if inspect.isawaitable(result):
            raise InvalidError("Cannot call an async function: use ankylo.asyncio.Client")
        return result

    async def invoke(
        self, function: Callable[[], object], abandoned: Event, on_stall: Callable[[float], object]
    ) -> BaseException | None:
        pid = os.getpid()
        try:
            await self.resolve(function())
        except BaseException as error:
            return error
        finally:
            require_process(pid)
        return None

    def _start_thread(self, coroutine: Coroutine[Any, Any, None], *, is_daemon: bool) -> Event:
        def main() -> None:
            try:
                _owner.set(pid)
                require_process(pid)
                run(coroutine)
            except Forked:
                coroutine.close()
            finally:
                done.set()

        pid, done = _owner.get() or os.getpid(), Event()
        threading.Thread(target=main, name="ankylo", daemon=is_daemon).start()
        require_process(pid)
        return done


@types.coroutine
def _reporting_stalls(
    coroutine: Coroutine[Any, Any, None], on_stall: Callable[[float], object]
) -> Generator[Any, None, None]:
    """Await a coroutine, and report each long time between two of its suspensions."""
    thrown: BaseException | None = None
    while True:
        started = now()
        try:
            awaited = coroutine.send(None) if thrown is None else coroutine.throw(thrown)
        except StopIteration:
            return
        finally:
            if now() - started >= _STALL_SECONDS_MIN:
                on_stall(now() - started)
        try:
            thrown = None
            yield awaited
        except BaseException as error:
            thrown = error


class AsyncioRuntime(_BaseRuntime):
    is_async = True

    async def wait(self, timeout: float, *events: Event) -> bool:
        loop, woken = asyncio.get_running_loop(), asyncio.Event()
        timer = loop.call_later(timeout, woken.set)
        try:
            with Event.listening(events, partial(call_in, loop, woken.set)):
                await woken.wait()
        finally:
            timer.cancel()
        return any(event.is_set for event in events)

    def spawn(
        self, coroutine: Coroutine[Any, Any, None], on_cancel: Callable[[], object] | None = None
    ) -> Task:
        running = loop_resources().start(coroutine, on_cancel)
        task = Task(Event(), cancel=partial(call_in, running.get_loop(), running.cancel))
        running.add_done_callback(lambda _: task.done.set())
        return task

    def spawn_cleanup(self, coroutine: Coroutine[Any, Any, None]) -> None:
        loop_resources().start(coroutine, on_cancel=lambda: None)

    def scheduler(self) -> Callable[[Callable[[], object]], object]:
        return partial(call_in, asyncio.get_running_loop())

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

    async def invoke(
        self, function: Callable[[], object], abandoned: Event, on_stall: Callable[[float], object]
    ) -> BaseException | None:
        failure: BaseException | None = RuntimeError("The function was cancelled")

        async def call() -> None:
            nonlocal failure
            try:
                await self.resolve(function())
                failure = None
            except (asyncio.CancelledError, KeyboardInterrupt):
                # Ctrl-C strikes whichever task is running, and is meant for the event loop.
                raise
            except BaseException as error:
                failure = error

        async def main() -> None:
            if not abandoned.is_set:
                await _reporting_stalls(call(), on_stall)

        task = self.spawn(main())
        await self.wait(math.inf, task.done, abandoned)
        if not task.done.is_set:
            task.cancel()
        return failure


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine of the blocking runtime in the calling thread, without an event loop."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    coroutine.close()
    raise InvalidError("Cannot use an object of the asyncio client with the blocking client")
