"""Keeps the overdue attempts of a read open while the next ones run.

A timer cannot tell a slow response from one that will never come. So a read moves on early, and
accepts whichever result comes first.
"""

import threading

import httpx

from .runtime import Event, NetworkError, Response, Runtime, Task


class LateResponses:
    """The open attempts of one read. Each runs in a task or thread of its own."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._tasks: list[Task] = []
        self._mutex = threading.RLock()
        self._arrivals: list[tuple[str, Response | Exception]] = []
        self._arrived = Event()
        self._current: httpx.Request | None = None
        self._is_closed = False

    async def race(self, url: str, request: httpx.Request, timeout: float) -> tuple[str, Response]:
        """Make an attempt. Return its URL and response, or those of an earlier one."""
        self._arrived = Event()
        if not self._arrivals:
            self._current = request
            self._tasks = [task for task in self._tasks if not task.done.is_set]
            self._tasks.append(self._runtime.spawn(self._send(url, request)))
            await self._runtime.wait(timeout, self._arrived)
        with self._mutex:
            self._current = None
            if not self._arrivals:
                raise NetworkError("no response in time", "timeout")
            url, outcome = self._arrivals.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return url, outcome

    async def close(self) -> None:
        """Discard the other attempts. A thread ends with its response or its timeout."""
        with self._mutex:
            self._is_closed = True
        for task in self._tasks:
            task.cancel()
        for _, outcome in self._arrivals:
            if isinstance(outcome, Response):
                await outcome.close()

    async def _send(self, url: str, request: httpx.Request) -> None:
        outcome: Response | Exception
        try:
            outcome = await self._runtime.send(request)
        except Exception as error:
            outcome = error
        with self._mutex:
            if not self._is_closed and (request is self._current or _is_result(outcome)):
                self._arrivals.append((url, outcome))
                self._arrived.set()
                return
        if isinstance(outcome, Response):
            await outcome.close()


def _is_result(outcome: Response | Exception) -> bool:
    """An overdue attempt has counted as a failure, so another reason to retry adds nothing."""
    return (
        isinstance(outcome, Response) and outcome.status < 500 and outcome.status not in (408, 429)
    )
