"""The use of httpx that both runtimes share."""

import functools
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Generic, TypeVar

import httpx

from ._core.errors import InvalidError
from ._core.runtime import HttpRequest, NetworkError

Transport = TypeVar("Transport")

_IDLE_COUNT_MAX = 64


class Pool(Generic[Transport]):
    """Lends each request a transport of its own.

    Within one httpx transport, the cost of a request grows with the number of connections.
    """

    def __init__(self, create: Callable[..., Transport], context: ssl.SSLContext | None) -> None:
        self._create = create
        self._context = context
        self._idle: list[Transport] = []
        self._is_closed = False

    def take(self) -> Transport:
        try:
            return self._idle.pop()
        except IndexError:
            return self._create(verify=self._context or _default_context())

    def put_back(self, transport: Transport) -> bool:
        """Return False if the caller must close the transport instead."""
        if self._is_closed or len(self._idle) >= _IDLE_COUNT_MAX:
            return False
        self._idle.append(transport)
        return True

    def drain(self) -> list[Transport]:
        """Close the pool, and return the transports that the caller must close."""
        self._is_closed = True
        idle, self._idle = self._idle, []
        return idle


def build_request(request: HttpRequest) -> httpx.Request:
    limits = dict.fromkeys(("read", "write", "pool"), request.timeout)
    try:
        return httpx.Request(
            request.method,
            request.url,
            headers=request.headers,
            content=request.body,
            extensions={"timeout": {**limits, "connect": request.connect_timeout}},
        )
    except httpx.InvalidURL as error:
        raise InvalidError(f"Cannot send the request: {error}") from error


@contextmanager
def network_errors(*, sends_once: bool = False) -> Iterator[None]:
    """Translate the errors of httpx.

    A failure to connect proves that nothing was sent only if the transport never repeats a
    request. That holds for httpx's own, but not for one that the program supplies.
    """
    try:
        yield
    except (httpx.RequestError, OSError) as error:
        is_unconnected = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
        raise NetworkError(
            str(error) or type(error).__name__,
            is_timeout=isinstance(error, httpx.TimeoutException),
            is_unsent=sends_once and is_unconnected,
        ) from error


@functools.cache
def _default_context() -> ssl.SSLContext:
    return httpx.create_ssl_context()
