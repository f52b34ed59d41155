"""A client's settings, and the state that its calls share. No error here quotes a secret."""

import logging
import re
import threading
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from .clock import Duration, now, seconds
from .errors import DeniedError, InvalidError
from .failures import classified
from .retry_scope import KnownScope, ScopedWrite
from .runtime import PerProcess, Runtime, Semaphore

logger = logging.getLogger("ankylo")

NO_SESSION = "0" * 20
# Bounds the sockets of a program that starts thousands of calls at once.
_CALL_COUNT_MAX = 64


@dataclass
class _Shared:
    """What the views of a client have in common. A forked child keeps it."""

    session: str
    scope: KnownScope
    url_index: int = 0
    is_closed: bool = False
    warning_codes: set[str] = field(default_factory=set)


class _Local:
    """What belongs to one process."""

    def __init__(self, runtime: Runtime) -> None:
        self.mutex = threading.RLock()
        self.call_slots = Semaphore(runtime, _CALL_COUNT_MAX)
        # The functions that end each worker, watch and renewal, oldest first.
        self.closers: dict[object, Callable[[], Awaitable[None]]] = {}


class Connection:
    def __init__(
        self,
        runtime: Runtime,
        urls: str | Sequence[str],
        token: str | Callable[[], object] | None,
        timeout: Duration,
        session: str | None,
        primary_only: bool | None,
    ) -> None:
        if session is not None and not re.fullmatch("[0-9a-f]{20}", str(session)):
            raise InvalidError("Invalid session: expected 20 hexadecimal digits")
        self.runtime = runtime
        self.urls = _parse_urls(urls)
        self.timeout = seconds(timeout, 0.001)
        self.primary_only = len(self.urls) > 1 if primary_only is None else primary_only
        self.shared = _Shared(session or NO_SESSION, KnownScope(None))
        self._token = token if token is None or callable(token) else _checked_token(token)
        self._local = PerProcess(lambda: _Local(runtime))

    @property
    def local(self) -> _Local:
        return self._local.get()

    @property
    def url(self) -> str:
        return self.urls[self.shared.url_index]

    def deadline(self) -> float:
        return now() + self.timeout

    def leave(self, url: str) -> None:
        """Turn to the next URL, unless another call has already left this one."""
        with self.local.mutex:
            if url == self.url:
                self.shared.url_index = (self.shared.url_index + 1) % len(self.urls)

    def saw(self, version: str) -> None:
        with self.local.mutex:
            self.shared.session = max(self.shared.session, version)

    def warn(self, header: str) -> None:
        """Log the server's first warning with each code."""
        for warning in re.split(", (?=[a-z_]+: )", header):
            code = warning.partition(":")[0]
            if code and code not in self.shared.warning_codes:
                self.shared.warning_codes.add(code)
                logger.warning("%s", warning)

    def begin_write(self, token: str | None) -> ScopedWrite:
        known = self.shared.scope
        if known.token != token:
            known = self.shared.scope = KnownScope(token)
        return ScopedWrite(known, len(self.urls))

    async def token(self, deadline: float) -> str | None:
        if not callable(self._token):
            return self._token
        try:
            timeout = min(self.timeout, deadline - now())
            return _checked_token(await self.runtime.resolve(self._token(), timeout))
        except Exception as error:
            raise classified(DeniedError("The token function failed"), "noToken") from error

    async def close(self) -> None:
        try:
            # Workers still need the client to release their jobs.
            for close in self.local.closers.copy().values():
                await close()
        finally:
            self.shared.is_closed = True
            await self.runtime.close()


def _checked_token(token: object) -> str:
    if isinstance(token, str) and re.fullmatch("[ -~]*", token.strip()):
        return token.strip()
    raise InvalidError("Invalid token: expected one line of ASCII text")


def _parse_urls(given: str | Sequence[str]) -> tuple[str, ...]:
    joined = ",".join(map(str, given)) if isinstance(given, list | tuple) else str(given)
    urls = [url.strip().rstrip("/") for url in joined.split(",") if url.strip()]
    urls = [f"http://{url}" if re.match(r"[^/]+:\d+(/|$)", url) else url for url in urls]
    if not urls or not all(map(_is_valid_url, urls)):
        raise InvalidError("Invalid URL: expected http(s)://HOST:PORT, without a password or query")
    return tuple(dict.fromkeys(urls))


def _is_valid_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        has_address = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    return has_address and parts.scheme in ("http", "https") and not re.search(r"[?#@;\s]", url)
