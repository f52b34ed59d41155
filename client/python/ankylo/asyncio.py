"""The asyncio client for Ankylo. Exceptions and result types are in the package `ankylo`."""

import ssl
from collections.abc import Awaitable, Callable, Sequence

import httpx

from ._asyncio_runtime import AsyncioRuntime
from ._core.clock import Duration
from ._core.commit import Atomic
from ._core.connection import Connection
from ._core.database import Database
from ._core.lease import Lease
from ._core.lock import Lock
from ._core.queue import Queue
from ._core.transaction import Transaction
from ._core.watch import Watch
from ._core.worker import Worker

__all__ = ["Atomic", "Client", "Lease", "Lock", "Queue", "Transaction", "Watch", "Worker"]


class Client(Database):
    """A client that any number of tasks may share. It has the arguments of `ankylo.Client`."""

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
        timeout: Duration = 10,
        session: str | None = None,
        primary_only: bool | None = None,
        ssl_context: ssl.SSLContext | None = None,
        transport: httpx.AsyncBaseTransport | None = None,
    ) -> None:
        runtime = AsyncioRuntime(ssl_context, transport)
        super().__init__(Connection(runtime, urls, token, timeout, session, primary_only))

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    aclose = Database.close
