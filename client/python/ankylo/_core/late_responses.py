"""Keeps the overdue attempts of a read open while the next ones run.

A timer cannot tell a slow response from one that will never come. So a read moves on early, and
accepts whichever result comes first.
"""

import threading

from .redirects import exchange
from .runtime import Event, HttpRequest, NetworkError, Response, Runtime, Task

_OVERDUE_COUNT_MAX = 3


class LateResponses:
    """The open attempts of one read. Each runs in a task or thread of its own."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._open: list[tuple[Task, Event]] = []
        self._mutex = threading.RLock()
        self._arrivals: list[tuple[str, Response | Exception]] = []
        self._arrived = Event()
        self._current: HttpRequest | None = None
        self._is_closed = False

    async def race(self, request: HttpRequest, timeout: float) -> tuple[str, Response]:
        """Make an attempt. Return its URL and response, or those of an earlier one."""
        self._arrived = Event()
        if not self._arrivals:
            self._current = request
            self._open = [one for one in self._open if not one[0].done.is_set]
            # The oldest attempts are the closest to their responses.
            self._abandon_from(_OVERDUE_COUNT_MAX)
            if len(self._open) == _OVERDUE_COUNT_MAX:
                request.timeout = request.connect_timeout = timeout
            request.abandoned = Event()
            self._open.append((self._runtime.spawn(self._send(request)), request.abandoned))
            await self._runtime.wait(timeout, self._arrived)
        with self._mutex:
            self._current = None
            if not self._arrivals:
                raise NetworkError("no response in time", "timeout")
            url, outcome = self._arrivals.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return url, outcome

    def close(self) -> None:
        """Discard the other attempts."""
        with self._mutex:
            self._is_closed = True
        self._abandon_from(0)
        for _, outcome in self._arrivals:
            if not isinstance(outcome, Exception):
                outcome.close()

    def _abandon_from(self, position: int) -> None:
        while len(self._open) > position:
            task, abandoned = self._open.pop()
            abandoned.set()
            task.cancel()

    async def _send(self, request: HttpRequest) -> None:
        outcome: Response | Exception
        try:
            outcome = await exchange(self._runtime, request)
        except Exception as error:
            outcome = error
        with self._mutex:
            if not self._is_closed and (request is self._current or _is_result(outcome)):
                self._arrivals.append((request.url, outcome))
                self._arrived.set()
                return
        if not isinstance(outcome, Exception):
            outcome.close()


def _is_result(outcome: Response | Exception) -> bool:
    """An overdue attempt has counted as a failure, so another reason to retry adds nothing."""
    return (
        not isinstance(outcome, Exception)
        and outcome.status < 500
        and outcome.status not in (408, 429)
    )
