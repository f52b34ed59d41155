"""The blocking interface. Methods take their signatures and documentation from the core."""

import functools
import inspect
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, cast

import httpx

from . import asyncio as core
from ._core.commit import Writes
from ._core.database import BaseClient, Database
from ._core.errors import InvalidError
from ._core.watch import Change
from ._core.wire import Entry
from ._runtimes import BlockingRuntime, run

__all__ = ["Atomic", "Client", "Lease", "Lock", "Transaction", "Watch", "Worker"]

P = ParamSpec("P")
T = TypeVar("T")
Result = TypeVar("Result")
Self = TypeVar("Self", bound="_Context")


def _method(
    method: Callable[Concatenate[Any, P], Result], convert: Callable[[Result], T]
) -> Callable[Concatenate[Any, P], T]:
    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        if any(map(inspect.iscoroutinefunction, filter(callable, (*args, *kwargs.values())))):
            raise InvalidError("Cannot call an async function: use ankylo.asyncio.Client")
        return convert(method(self._core, *args, **kwargs))

    return call


class _Wrapper:
    """Has the attributes of an object of the core. Subclasses declare their types."""

    def __init__(self, wrapped: Any) -> None:
        self._core = wrapped

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            return getattr(object.__getattribute__(self, "_core"), name)


class _Context(_Wrapper):
    def __enter__(self: Self) -> Self:
        run(self._core.__aenter__())
        return self

    def __exit__(self, *exception: object) -> None:
        run(self._core.__aexit__(*exception))


class _Iterator(_Wrapper, Iterator[T]):
    def __next__(self) -> T:
        try:
            return cast(T, run(anext(self._core)))
        except StopAsyncIteration:
            raise StopIteration from None


class Atomic(_Context, Writes):
    __doc__ = core.Atomic.__doc__
    commit = _method(core.Atomic.commit, run)


class Transaction(_Wrapper, Writes):
    __doc__ = core.Transaction.__doc__
    get = _method(core.Transaction.get, run)
    list = _method(core.Transaction.list, run)


class Watch(_Context, _Iterator[list[Change]]):
    __doc__ = core.Watch.__doc__
    cursor: str | None
    get = _method(core.Watch.get, run)
    close = _method(core.Watch.close, run)


class Lease(_Context):
    __doc__ = core.Lease.__doc__
    id: str
    lost: bool
    revoke = _method(core.Lease.revoke, run)
    wait_lost = _method(core.Lease.wait_lost, run)
    wait_ended = _method(core.Lease.wait_ended, run)


class Lock(_Context):
    __doc__ = core.Lock.__doc__
    key: str
    token: str
    lost: bool
    acquire = _method(core.Lock.acquire, run)
    release = _method(core.Lock.release, run)
    wait_lost = _method(core.Lock.wait_lost, run)


class Worker(_Context):
    __doc__ = core.Worker.__doc__
    join = _method(core.Worker.join, run)
    stop = _method(core.Worker.stop, run)


class Client(BaseClient[httpx.BaseTransport], _Context):
    """A client that threads may share, and that keeps working after a fork."""

    _runtime_type = BlockingRuntime

    @functools.cached_property
    def _core(self) -> Database:
        return Database(self._connection)

    def transaction(self, function: Callable[[Transaction], T]) -> T:
        """Run a function and commit its writes. It runs again if what it has read has changed."""
        running = self._core.transaction(lambda tx: cast(Awaitable[T], function(Transaction(tx))))
        return run(running)

    get = _method(Database.get, run)
    get_entry = _method(Database.get_entry, run)
    set = _method(Database.set, run)
    delete = _method(Database.delete, run)
    add = _method(Database.add, run)
    touch = _method(Database.touch, run)
    enqueue = _method(Database.enqueue, run)
    list = _method(Database.list, lambda query: _Iterator[Entry](aiter(query)))
    atomic = _method(Database.atomic, Atomic)
    watch = _method(Database.watch, lambda watch: Watch(watch).__enter__())
    work = _method(Database.work, Worker)
    lease = _method(Database.lease, lambda lease: Lease(lease).__enter__())
    lock = _method(Database.lock, Lock)
    close = _method(Database.close, run)
