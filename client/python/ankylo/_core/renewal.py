"""Renews a lock, a lease or a job lease, and reports its loss before the server can end it.

The server counts a TTL from when it receives a renewal, so the client counts from when it sent the
last one that was acknowledged.
"""

import os
from collections.abc import Awaitable, Callable

from .call import Limits
from .clock import Duration, Instant, backoff, now, seconds_or_forever
from .connection import Connection
from .errors import GoneError, InvalidError, UnavailableError
from .failures import FaultTolerance, classified, timed_out
from .runtime import Event
from .tracing import leave_trace

# The share of a TTL that a holder relies on. The rest allows for clocks that differ in rate.
_TRUSTED_SHARE = 0.9
# Timers ignore a suspension of the machine, so the wall clock is checked this often.
_CHECK_SECONDS = 1
_LATE_COUNT_MAX = 20


class Renewal:
    """Renews after each third of a TTL.

    With `persists`, it continues after it has reported a possible loss, because a cluster
    that was down has ended nothing.
    """

    def __init__(
        self,
        connection: Connection,
        renew: Callable[[Limits], Awaitable[object]],
        ttl: float,
        since: Instant,
        *,
        persists: bool = False,
    ) -> None:
        self.ended = Event()
        self._connection = connection
        self._renew = renew
        self._ttl = ttl
        self._since = since
        self._latency = since.elapsed()
        self._persists = persists
        self._loss: Exception | None = None
        # The failure of the last attempt, until a renewal succeeds.
        self._failure: Exception | None = None
        self._pid = os.getpid()
        self.client_closed = connection.runtime.closed

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a fork of the holder, and so must not release anything."""
        return self._pid != os.getpid()

    def remaining(self) -> float:
        return max(0, self._ttl * _TRUSTED_SHARE - self._since.elapsed())

    def loss(self) -> Exception | None:
        """Return why the holder must stop. It reads the clock, so it is right after a pause too."""
        if not self._loss and not self.ended.is_set and self.remaining() == 0:
            error = UnavailableError("Cannot renew in time", {"code": "not_renewed"})
            error.__cause__ = self._failure
            # Without a failed attempt, the holder itself has kept the renewal from running.
            kind = "unreachable" if self._failure else "timeout"
            self._loss = classified(error, kind, self._connection.urls)
            if not self._persists:
                self.ended.set()
        return self._loss

    async def confirm(self) -> None:
        """Renew at once if a slow response has left too little of the TTL certain."""
        for _ in range(_LATE_COUNT_MAX):
            if self._since.elapsed() <= self._ttl / 2:
                return
            await self._renew_within(self._connection.timeout)
        raise timed_out("Responses are too slow for this TTL")

    def start(self) -> None:
        self._connection.runtime.spawn(self._run())

    def stop(self, loss: Exception | None = None) -> None:
        if not self.ended.is_set:
            self._loss = self._loss or loss
            self.ended.set()

    async def _run(self) -> None:
        leave_trace()
        runtime = self._connection.runtime
        tolerance = FaultTolerance(self._connection.timeout)
        try:
            while not self.client_closed.is_set:
                is_late = self.loss() is not None
                if self.ended.is_set:
                    return
                pause = self._ttl / 3 - self._since.elapsed()
                try:
                    if pause <= 0:
                        await self._renew_within(self._ttl if is_late else self.remaining())
                        tolerance.reset()
                except Exception as error:
                    if not tolerance.tolerates(error):
                        self.stop(error)
                    pause = backoff()
                await runtime.wait(min(pause, _CHECK_SECONDS), self.ended, self.client_closed)
        finally:
            self.stop(GoneError("The client or its event loop is closed"))

    async def _renew_within(self, timeout: float) -> None:
        def gives_up(error: Exception) -> bool:
            self._failure = error
            return self.ended.is_set or self.client_closed.is_set

        sent = Instant()
        # Attempts are short, so that a frozen node leaves time for the others.
        attempt = min(1, max(0.25, self._ttl / 10, 2 * self._latency))
        await self._renew(Limits(now() + timeout, attempt, lane="renewals", gives_up=gives_up))
        self._since, self._latency, self._failure = sent, sent.elapsed(), None


class Holding:
    """What locks and leases have in common."""

    _connection: Connection
    _renewal: Renewal | None = None

    @property
    def lost(self) -> bool:
        """True once it has ended or may be about to. Stop the work that it protects."""
        return self._held().loss() is not None or self._held().client_closed.is_set

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until `lost` is true or the timeout ends, and return `lost`."""
        renewal, deadline = self._held(), now() + seconds_or_forever(timeout)
        while not renewal.loss() and now() < deadline:
            pause = min(_CHECK_SECONDS, renewal.remaining(), deadline - now())
            await self._connection.runtime.wait(pause, renewal.ended)
        return renewal.loss() is not None

    def _held(self) -> Renewal:
        if not self._renewal:
            raise InvalidError("The lock or lease is not held yet: use it in a `with` block")
        return self._renewal
