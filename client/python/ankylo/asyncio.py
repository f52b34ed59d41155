"""The asyncio client for Ankylo. Exceptions and result types are in the package `ankylo`."""

from typing import TYPE_CHECKING

from ._core.commit import Atomic
from ._core.database import Database
from ._core.lease import Lease
from ._core.lock import Lock
from ._core.settings import BaseClient
from ._core.transaction import Transaction
from ._core.watch import Watch
from ._core.worker import Worker
from ._runtimes import AsyncioRuntime

if TYPE_CHECKING:
    import httpx  # noqa: F401

__all__ = ["Atomic", "Client", "Lease", "Lock", "Transaction", "Watch", "Worker"]


class Client(BaseClient["httpx.AsyncBaseTransport"], Database):
    """A client that any number of tasks and event loops may share."""

    _runtime_type = AsyncioRuntime
