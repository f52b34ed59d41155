"""The objects of the blocking interface. Each runs an object of the core in the calling thread."""

from collections.abc import Iterator, Sequence
from typing import Any, TypeVar, cast

from . import asyncio as core
from ._core.clock import Duration
from ._core.commit import CommitResult, Writes
from ._core.values import Condition, Entry
from ._core.watch import Change
from ._runtimes import run

__all__ = ["Atomic", "Lease", "Lock", "Transaction", "Watch", "Worker"]

T = TypeVar("T")
Self = TypeVar("Self", bound="BlockingContext")


class _Wrapper:
    def __init__(self, wrapped: Any) -> None:
        self._core = wrapped


class BlockingContext(_Wrapper):
    def __enter__(self: Self) -> Self:
        run(self._core.__aenter__())
        return self

    def __exit__(self, *exception: object) -> None:
        run(self._core.__aexit__(*exception))


class BlockingIterator(_Wrapper, Iterator[T]):
    def __next__(self) -> T:
        try:
            return cast(T, run(anext(self._core)))
        except StopAsyncIteration:
            raise StopIteration from None


class Atomic(BlockingContext, Writes):
    __doc__ = core.Atomic.__doc__
    _core: core.Atomic

    def __init__(self, wrapped: core.Atomic) -> None:
        self._core, self._commit = wrapped, wrapped._commit

    def commit(self) -> CommitResult:
        """Apply everything, or raise ConflictError if a check fails."""
        return run(self._core.commit())


class Transaction(Writes):
    __doc__ = core.Transaction.__doc__
    _core: core.Transaction

    def __init__(self, wrapped: core.Transaction) -> None:
        self._core, self._commit = wrapped, wrapped._commit

    def get(self, key: str, default: Any = None) -> Any:
        """Return a value, which reflects this transaction's own `set` and `delete`."""
        return run(self._core.get(key, default))

    def list(
        self,
        prefix: str = "",
        *,
        start: str | None = None,
        end: str | None = None,
        where: Sequence[Condition] = (),
        order: str | None = None,
        reverse: bool = False,
        limit: int | None = None,
    ) -> list[Entry]:
        """Return the entries of a range that this transaction has not written to yet."""
        return run(
            self._core.list(
                prefix, start=start, end=end, where=where, order=order, reverse=reverse, limit=limit
            )
        )


class Watch(BlockingContext, BlockingIterator[list[Change]]):
    __doc__ = core.Watch.__doc__
    _core: core.Watch

    @property
    def cursor(self) -> str | None:
        """The position after the last returned commit. It also advances while `get` waits."""
        return self._core.cursor

    def get(self, timeout: Duration | None = None) -> list[Change] | None:
        """Return the next commit, or None after the timeout or if the watch is closed meanwhile."""
        return run(self._core.get(timeout))

    def close(self) -> None:
        """End the iteration, also in another thread or task."""
        run(self._core.close())


class Lease(BlockingContext):
    __doc__ = core.Lease.__doc__
    _core: core.Lease

    @property
    def id(self) -> str:
        """The ID by which other processes can attach keys to the lease."""
        return self._core.id

    @property
    def lost(self) -> bool:
        """True once it has ended or may be about to. Stop the work that it protects."""
        return self._core.lost

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until `lost` is true or the timeout ends, and return `lost`."""
        return run(self._core.wait_lost(timeout))

    def revoke(self) -> None:
        """End the lease, which deletes its keys."""
        run(self._core.revoke())

    def wait_ended(self, timeout: Duration | None = None) -> bool:
        """Wait until renewals have stopped for good, which an outage does not cause."""
        return run(self._core.wait_ended(timeout))


class Lock(BlockingContext):
    __doc__ = core.Lock.__doc__
    _core: core.Lock

    @property
    def key(self) -> str:
        """The key that exists while the lock is held."""
        return self._core.key

    @property
    def token(self) -> str:
        """The fencing token, which grows with every holder. It exists once acquired."""
        return self._core.token

    @property
    def lost(self) -> bool:
        """True once it has ended or may be about to. Stop the work that it protects."""
        return self._core.lost

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until `lost` is true or the timeout ends, and return `lost`."""
        return run(self._core.wait_lost(timeout))

    def acquire(self, *, blocking: bool = True) -> bool:
        """Take the lock. Return False if it is still held after `wait`, or now if not blocking."""
        return run(self._core.acquire(blocking=blocking))

    def release(self) -> None:
        """Release the lock. Raise GoneError if it may have ended before."""
        run(self._core.release())


class Worker(BlockingContext):
    __doc__ = core.Worker.__doc__
    _core: core.Worker

    def run(self, *, grace: Duration | None = 25) -> None:
        """Work until SIGTERM, Ctrl-C or `stop`. Call it in the main thread.

        A signal stops every worker of the process, and also reaches the previous handler. Running
        jobs get `grace` to finish, and a second signal releases them at once.
        """
        run(self._core.run(grace=grace))

    def join(self, timeout: Duration | None = None) -> bool:
        """Wait for the worker's end, or return False after the timeout. Raise what has ended it."""
        return run(self._core.join(timeout))

    def stop(self, *, grace: Duration | None = None) -> None:
        """Take no more jobs, and wait for the running ones, unless a handler calls this.

        After `grace`, they become `lost` and are released without using an attempt.
        """
        run(self._core.stop(grace=grace))
