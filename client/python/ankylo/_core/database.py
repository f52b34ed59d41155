"""The settings and the methods of a client."""

import functools
import re
import ssl
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from .call import Request, batch_write, send
from .clock import Duration
from .commit import Atomic, CommitResult
from .connection import Connection
from .errors import InvalidError
from .lease import Lease
from .lock import Lock
from .ranges import Query
from .runtime import Runtime
from .transaction import transact
from .watch import Watch
from .wire import Entry, duration_text, entry_of, path_of, text
from .worker import Worker

P = ParamSpec("P")
T = TypeVar("T")
Transport = TypeVar("Transport")


class BaseClient(Generic[Transport]):
    _runtime_type: Callable[..., Runtime]

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
        timeout: Duration = 10,
        session: str | None = None,
        primary_only: bool | None = None,
        ssl_context: ssl.SSLContext | None = None,
        transport: Transport | None = None,
    ) -> None:
        """Create a client, which connects with its first call.

        Args:
            urls: The nodes of a cluster and of its standbys, as a list or separated by commas.
            token: The access token, or a function that returns the current one.
            timeout: The time for a call with all its retries.
            session: Another client's `session`, so that even stale reads include its writes.
            primary_only: Whether to skip clusters that are not the primary. On with several URLs.
            ssl_context: For a private certificate authority, or a client certificate.
            transport: Replaces the client's own connections, for example to use a proxy.
        """
        if session is not None and not re.fullmatch("[0-9a-f]{20}", text(session, "session")):
            raise InvalidError("Invalid session: expected 20 hexadecimal digits")
        runtime = self._runtime_type(ssl_context, transport)
        self._connection = Connection(runtime, urls, token, timeout)
        self._connection.saw(session or "")
        if primary_only is not None:
            self._connection.primary_only = primary_only

    @property
    def session(self) -> str:
        """The highest version that this client has seen."""
        return self._connection.session


def _committed(
    write: Callable[Concatenate[Any, P], Any], result: Callable[[CommitResult], T]
) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    """Return a method that commits one write by itself."""

    @functools.wraps(write)
    async def method(self: "Database", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return result(await write(self.atomic(), *args, **kwargs).commit())

    return method


def _connected(create: Callable[Concatenate[Connection, P], T]) -> Callable[Concatenate[Any, P], T]:
    """Return a method that creates an object on the client's connection."""

    @functools.wraps(create, updated=())
    def method(self: "Database", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return create(self._connection, *args, **kwargs)

    return method


class Database:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def __aenter__(self: T) -> T:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Abort the client's workers, end its watches and renewals, and close its connections."""
        try:
            # Workers still need the client to release their jobs.
            for close in self._connection.closers().copy().values():
                await close()
        finally:
            await self._connection.runtime.close()

    async def get(
        self, key: str, default: Any = None, *, max_staleness: Duration | None = None
    ) -> Any:
        """Return a value, or `default`. With `max_staleness`, any replica may respond."""
        entry = await self.get_entry(key, max_staleness=max_staleness)
        return entry.value if entry else default

    async def get_entry(self, key: str, *, max_staleness: Duration | None = None) -> Entry | None:
        """Return a value with its version and expiry."""
        body = {"operations": [{"op": "get", "key": text(key)}]}
        bound = duration_text(max_staleness)
        path = path_of("batch", consistency=bound and "bounded", max_staleness=bound)
        request = Request("POST", path, "results", body, is_stale=max_staleness is not None)
        [found] = (await send(self._connection, request))["results"]
        return entry_of(found) if found["status"] == 200 else None

    async def delete(self, key: str) -> bool:
        """Delete a key, and return whether it existed."""
        response = await send(self._connection, batch_write(op="delete", key=text(key)))
        return bool(response["results"][0]["deleted"])

    set = _committed(Atomic.set, lambda done: done.version)
    add = _committed(Atomic.add, lambda done: done.results[0])
    touch = _committed(Atomic.touch, lambda done: bool(done.results[0]))
    enqueue = _committed(Atomic.enqueue, lambda done: done.added[0])
    list = _connected(Query)
    atomic = _connected(Atomic)
    transaction = _connected(transact)
    watch = _connected(Watch)
    work = _connected(Worker)
    lease = _connected(Lease)
    lock = _connected(Lock)
