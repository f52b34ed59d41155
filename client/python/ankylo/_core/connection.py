"""A client's settings, and the state that its calls share. No error here quotes a secret."""

import functools
import logging
import re
import threading
from collections.abc import Awaitable, Callable, Sequence
from typing import Literal, Protocol

from .clock import Duration, now, seconds
from .errors import AnkyloError, DeniedError, InvalidError, on_ignored
from .failures import classified
from .nearest_node import NearestNode
from .processes import per_process
from .retry_scope import KnownScope
from .runtime import Event, Runtime, Semaphore
from .values import Codec

logger = logging.getLogger("ankylo")

NO_SESSION = "0" * 20
_URL = re.compile(r"(?i)https?://([\w.-]+|\[[\da-f:.]+\])(:(?P<port>[1-9]\d*))?(/[^?#@;\s]*)?")
# The queue in which a request waits. Requests in different lanes do not delay each other.
# "leases" is for those that end a running lease. Watches, long polls and workers use "none".
Lane = Literal["calls", "leases", "renewals", "none"]
# Bounds the sockets of a program that starts thousands of calls at once.
_IN_FLIGHT_COUNTS_MAX: dict[Lane, int] = {"calls": 64, "leases": 64, "renewals": 128}
_CLOSE_SECONDS_MAX = 5


class Activity(Protocol):
    """A worker or a watch, which ends with its client."""

    def _begin_close(self) -> None: ...

    async def _wait_closed(self) -> None: ...


class Connection:
    def __init__(
        self, runtime: Runtime, urls: str | Sequence[str], token: object, timeout: Duration
    ) -> None:
        self.runtime = runtime
        self.urls = _parse_urls(urls)
        self.url = self.urls[0]
        self.nearest = per_process(functools.partial(NearestNode, runtime, self.urls))
        self.nearest()
        self.timeout = seconds(timeout, 0.001)
        self.primary_only = len(self.urls) > 1
        self.session = NO_SESSION
        # Whether a session has ended, and no call has reported that yet.
        self.is_loss_unreported = False
        self.lanes = per_process(
            lambda: {lane: Semaphore(runtime, size) for lane, size in _IN_FLIGHT_COUNTS_MAX.items()}
        )
        self.codec = Codec()
        self.activities = per_process(set[Activity])
        self._cleanups = per_process(set[Event])
        self._mutex = per_process(threading.RLock)
        self._token = token if token is None or callable(token) else _checked_token(token)
        # The retry scope belongs to a token, so a new token begins without one.
        self.scope_of = functools.lru_cache(1)(lambda _token: KnownScope())
        self._warning_codes: set[str] = set()

    def deadline(self) -> float:
        return now() + self.timeout

    def leave(self, url: str) -> None:
        """Turn to the next URL, unless another call has already left this one."""
        if url == self.url:
            self.url = self.urls[(self.urls.index(url) + 1) % len(self.urls)]

    def saw(self, version: str) -> None:
        if version and version != self.session:
            with self._mutex():
                # The last four digits name a site. None is known to have what two have shown.
                if len({version[16:], self.session[16:]} - {"0000"}) > 1:
                    self.session, self.is_loss_unreported = version, True
                else:
                    self.session = max(self.session, version)

    def end_session(self, refusal: AnkyloError) -> AnkyloError:
        """Start a new session, and return the failure that reports the end of the old one."""
        self.session = NO_SESSION
        on_ignored[refusal] = lambda: setattr(self, "is_loss_unreported", True)
        return refusal

    def start_cleanup(self, work: Callable[[], Awaitable[None]]) -> Event:
        """Start bounded work that `close` waits for, and return the event of its end."""

        async def run() -> None:
            try:
                await work()
            finally:
                cleanups.discard(done)
                done.set()

        cleanups, done = self._cleanups(), Event()
        cleanups.add(done)
        self.runtime.spawn_cleanup(run())
        return done

    async def close(self) -> None:
        """End everything before the first wait, so that a cancellation ends only the waiting."""
        try:
            activities = self.activities().copy()
            for activity in activities:
                activity._begin_close()
            for activity in activities:
                await activity._wait_closed()
            deadline = now() + _CLOSE_SECONDS_MAX
            for done in self._cleanups().copy():
                await self.runtime.wait(deadline - now(), done)
        finally:
            self.nearest().cancel()
            self.runtime.close()
        # An event loop closes the sockets in its next turn.
        await self.runtime.wait(0)

    def warn(self, header: str) -> None:
        """Log the server's first warning with each code."""
        for warning in re.split(", (?=[a-z_]+: )", header):
            code = warning.partition(":")[0]
            if code and code not in self._warning_codes:
                self._warning_codes.add(code)
                logger.warning("%s", warning)

    async def token(self, deadline: float) -> str | None:
        if not callable(self._token):
            return self._token
        try:
            timeout = min(self.timeout, deadline - now())
            return _checked_token(await self.runtime.resolve(self._token(), timeout))
        except Exception as error:
            raise classified(DeniedError("The token function failed"), "noToken") from error


def _checked_token(token: object) -> str:
    if isinstance(token, str) and re.fullmatch("[ -~]*", token.strip()):
        return token.strip()
    raise InvalidError("Invalid token: expected one line of ASCII text")


def _parse_urls(given: str | Sequence[str]) -> tuple[str, ...]:
    joined = ",".join(map(str, given)) if isinstance(given, list | tuple) else str(given)
    urls = [url.strip().rstrip("/") for url in joined.split(",") if url.strip()]
    urls = [f"http://{url}" if re.match(r"[^/]+:\d+(/|$)", url) else url for url in urls]
    matches = map(_URL.fullmatch, urls)
    if not urls or not all(one and int(one["port"] or 0) < 2**16 for one in matches):
        raise InvalidError("Invalid URL: expected http(s)://HOST:PORT, without a password or query")
    return tuple(dict.fromkeys(urls))
