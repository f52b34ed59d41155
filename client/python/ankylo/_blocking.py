"""The blocking interface. Methods take their signatures and documentation from the core."""

import copy
import functools
import inspect
import ssl
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

import httpx

from ._blocking_runtime import BlockingRuntime, run
from ._core import commit, lease, lock, queue, transaction, watch, worker
from ._core.clock import Duration
from ._core.connection import Connection
from ._core.database import Database
from ._core.errors import InvalidError
from ._core.events import Change
from ._core.ranges import Entries
from ._core.renewal import Holding, Renewal
from ._core.wire import Entry

P = ParamSpec("P")
T = TypeVar("T")
Core = TypeVar("Core")
Self = TypeVar("Self", bound="_Context[Any]")


def _converted(
    method: Callable[Concatenate[Any, P], Core], convert: Callable[[Core], T]
) -> Callable[Concatenate[Any, P], T]:
    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        if any(map(inspect.iscoroutinefunction, filter(callable, (*args, *kwargs.values())))):
            raise InvalidError("Cannot call an async function: use ankylo.asyncio.Client")
        return convert(method(self._core, *args, **kwargs))

    return call


def _blocking(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    return _converted(method, run)


def _iterate(entries: Entries) -> Iterator[Entry]:
    while (page := run(entries.next_page())) is not None:
        yield from page


class _Context(Generic[Core]):
    def __init__(self, core: Core) -> None:
        self._core = core

    def __enter__(self: Self) -> Self:
        run(self._core.__aenter__())
        return self

    def __exit__(self: Self, *exception: object) -> None:
        run(self._core.__aexit__(*exception))


class Atomic(_Context[commit.Atomic], commit.Writes):
    """Checks and writes that apply together, on `commit()` or at the end of a `with` block."""

    def __init__(self, core: commit.Atomic) -> None:
        self._core = core
        self._commit = core._commit

    commit = _blocking(commit.Atomic.commit)


class Transaction(commit.Writes):
    """One run of a transaction's function. All its reads belong to one state of the database."""

    def __init__(self, core: transaction.Transaction) -> None:
        self._core = core
        self._commit = core._commit

    get = _blocking(transaction.Transaction.get)
    get_many = _blocking(transaction.Transaction.get_many)
    list = _blocking(transaction.Transaction.list)
    count = _blocking(transaction.Transaction.count)


class Watch(_Context[watch.Watch]):
    """An iterator of changes that reconnects by itself, and misses nothing."""

    @property
    def cursor(self) -> str | None:
        """The position after the last returned change. It also advances while `get` waits."""
        return self._core.cursor

    get = _blocking(watch.Watch.get)
    close = _blocking(watch.Watch.close)

    def __iter__(self) -> "Watch":
        return self

    def __next__(self) -> Change:
        try:
            return run(self._core.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None


class Lease(_Context[lease.Lease], Holding):
    """A lease that renews itself. The end of a `with` block revokes it."""

    @property
    def id(self) -> str:
        return self._core.id

    revoke = _blocking(lease.Lease.revoke)
    wait_lost = _blocking(lease.Lease.wait_lost)
    wait_ended = _blocking(lease.Lease.wait_ended)

    def _held(self) -> Renewal:
        return self._core._held()


class Lock(_Context[lock.Lock], Holding):
    """A lock that renews itself while it is held. It is not reentrant."""

    @property
    def key(self) -> str:
        return self._core.key

    @property
    def token(self) -> str:
        """The fencing token, which grows with every holder."""
        return self._core.token

    acquire = _blocking(lock.Lock.acquire)
    release = _blocking(lock.Lock.release)
    wait_lost = _blocking(lock.Lock.wait_lost)

    def _held(self) -> Renewal:
        return self._core._held()


class Worker(_Context[worker.Worker]):
    """Runs jobs in daemon threads. The end of a `with` block stops it."""

    join = _blocking(worker.Worker.join)
    stop = _blocking(worker.Worker.stop)


class Queue:
    """A work queue with at-least-once delivery."""

    def __init__(self, core: queue.Queue) -> None:
        self._core = core
        self.name = core.name

    @property
    def dead(self) -> "Queue":
        """The queue of the jobs that have used all their attempts."""
        return Queue(self._core.dead)

    add = _blocking(queue.Queue.add)
    take = _blocking(queue.Queue.take)
    ack = _blocking(queue.Queue.ack)
    release = _blocking(queue.Queue.release)
    extend = _blocking(queue.Queue.extend)
    cancel = _blocking(queue.Queue.cancel)
    stats = _blocking(queue.Queue.stats)
    work = _converted(queue.Queue.work, Worker)


class Client:
    """A client that threads may share, and that keeps working after a fork.

    Args:
        urls: The nodes of a cluster and of its standbys, as a list or separated by commas.
        token: The access token, or a function that returns the current one.
        timeout: The time for a call with all its retries.
        session: Another client's `session`, so that even stale reads include its writes.
        primary_only: Whether to skip clusters that are not the primary. On with several URLs.
        ssl_context: For a private certificate authority, or a client certificate.
        transport: Replaces the client's own connections, for example to use a proxy.
    """

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | Callable[[], str] | None = None,
        timeout: Duration = 10,
        session: str | None = None,
        primary_only: bool | None = None,
        ssl_context: ssl.SSLContext | None = None,
        transport: httpx.BaseTransport | None = None,
    ) -> None:
        runtime = BlockingRuntime(ssl_context, transport)
        self._core = Database(Connection(runtime, urls, token, timeout, session, primary_only))

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def session(self) -> str:
        """The highest version that this client has seen."""
        return self._core.session

    def with_timeout(self, timeout: Duration) -> "Client":
        """Return a view of this client whose calls have another timeout."""
        view = copy.copy(self)
        view._core = self._core.with_timeout(timeout)
        return view

    def transaction(self, function: Callable[[Transaction], T], *, label: str | None = None) -> T:
        """Run a function and commit its writes. It runs again if what it has read has changed."""
        connection = self._core._connection
        result: T = run(
            transaction.transact(connection, lambda tx: function(Transaction(tx)), label)
        )
        return result

    get = _blocking(Database.get)
    get_entry = _blocking(Database.get_entry)
    get_many = _blocking(Database.get_many)
    set = _blocking(Database.set)
    delete = _blocking(Database.delete)
    add = _blocking(Database.add)
    touch = _blocking(Database.touch)
    merge = _blocking(Database.merge)
    list = _converted(Database.list, _iterate)
    count = _blocking(Database.count)
    atomic = _converted(Database.atomic, Atomic)
    watch = _converted(Database.watch, lambda core: Watch(core).__enter__())
    queue = _converted(Database.queue, Queue)
    lease = _converted(Database.lease, lambda core: Lease(core).__enter__())
    lock = _converted(Database.lock, Lock)
    close = _blocking(Database.close)
