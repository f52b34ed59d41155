"""The tasks and connections that all clients have in an event loop, and their end with that loop.

`asyncio.run` ends by cancelling every task and then closing every asynchronous generator. Cleanup
tasks ignore the first step, and a generator uses the second to await them and close connections.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import suppress
from typing import Any

from .._core.processes import per_process
from .pool import Stream


class _ProtectedTask(asyncio.Task[None]):
    """A task that ends by itself within a bounded time, once it is told of a cancellation."""

    on_cancel: Callable[[], object]

    def cancel(self, msg: object = None) -> bool:
        if not self.done():
            self.get_loop().call_soon(self.on_cancel)
        return False


class LoopResources:
    def __init__(self) -> None:
        self.streams: set[Stream] = set()
        # An event loop keeps only weak references to its tasks.
        self._tasks: set[asyncio.Task[None]] = set()
        self._finalizer = self._until_shutdown()
        with suppress(StopIteration):
            self._finalizer.asend(None).send(None)

    def start(
        self, coroutine: Coroutine[Any, Any, None], on_cancel: Callable[[], object] | None = None
    ) -> asyncio.Task[None]:
        """Start a task in the next turn, even if the loop has an eager task factory."""
        task: asyncio.Task[None]
        if on_cancel:
            task = protected = _ProtectedTask(coroutine, name="ankylo")
            protected.on_cancel = on_cancel
        else:
            task = asyncio.Task(coroutine, name="ankylo")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _until_shutdown(self) -> AsyncGenerator[None, None]:
        try:
            yield
        finally:
            while protected := [one for one in self._tasks if isinstance(one, _ProtectedTask)]:
                for task in protected:
                    task.cancel()
                await asyncio.wait(protected)
            for stream in list(self.streams):
                stream.close()


def loop_resources() -> LoopResources:
    """They refer to their loop, so a table of them would keep an unclosed loop alive forever."""
    attributes = vars(asyncio.get_running_loop())
    if "_ankylo_resources" not in attributes:
        attributes["_ankylo_resources"] = per_process(LoopResources)
    resources: LoopResources = attributes["_ankylo_resources"]()
    return resources


def forget_closed_loops(by_loop: dict[Any, Any]) -> None:
    for loop in list(by_loop):
        if loop and loop.is_closed():
            by_loop.pop(loop, None)


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def call_in(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Schedule a callback from any thread or signal handler, unless its loop is closed."""
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)
