"""Locks. A lock is a key with a TTL, and its fencing token is the version that created the key."""

import re
import secrets
from contextlib import aclosing
from functools import partial

from .call import Limits, Request, batch_write, send
from .cleanup import clean_up, is_cancellation
from .clock import Duration, Instant, backoff, now, seconds, seconds_or_forever
from .connection import Connection
from .errors import (
    AnkyloError,
    ConflictError,
    GoneError,
    InvalidError,
    RequestCancelledError,
    ignore_failure,
    ignoring_failure,
)
from .failures import FaultTolerance, has_code, kind_of
from .processes import Forked, per_process
from .ranges import Query
from .renewal import Holding, Renewal
from .runtime import Semaphore
from .values import Codec, Entry
from .watch import Watch
from .wire import Json, duration_text, filled, flag, text

# The time for releasing the lock and the place of a cancelled caller.
_CLEANUP_SECONDS = 5
# The time for which a crashed waiter keeps its place.
_PLACE_TTL = 5
_SCAN_MAX = 1000


class _LockWatch(Watch):
    """The server lists it as a lock waiter among the running requests."""

    _preference = "lock-wait"


class _Waiters:
    """The queue of a lock's waiters, in the format of client/locks/lock_queue.ts.

    Each waiter has a key with a short TTL, and watches only the key before its own. The queue
    decides whose turn it is to try. Only the lock's own key excludes, so a waiter without a place
    can disturb the order but not mutual exclusion.
    """

    def __init__(self, connection: Connection, lock_key: str) -> None:
        self._connection = connection
        # It begins with the lock's key for permissions, and its tag selects the lock's shard.
        self._prefix = f"{lock_key}/waiting{{{lock_key}}}/"
        self.place: str | None = None
        # The write of the place that is in flight, or has failed or was cancelled.
        self._writing: Request | None = None
        self._renewal = Renewal(connection, self._write, _PLACE_TTL, Instant(), persists=True)

    async def ahead(self) -> Entry | None:
        """Return the waiter just ahead or, before `join`, the last one."""
        before = partial(Query, self._connection, self._prefix, end=self.place, reverse=True)
        try:
            # The nearest key is almost always a waiter, and then the only one to read.
            nearest = [entry async for entry in before(limit=1).run(codec=Codec())]
            if not nearest:
                return None
            if self._is_waiter(nearest[0]):
                return nearest[0]
            async with aclosing(before(limit=_SCAN_MAX).run(codec=Codec())) as entries:
                async for entry in entries:
                    if self._is_waiter(entry):
                        return entry
        except AnkyloError as error:
            # If the name is too long or the token too narrow for the queue, the lock still works.
            if kind_of(error) not in ("invalid", "forbidden"):
                raise
        return None

    async def join(self, last: Entry | None) -> None:
        ticket = int(last.key[len(self._prefix) :][:10]) + 1 if last else 1
        self.place = f"{self._prefix}{ticket:010}-{secrets.token_hex(8)}"
        # A place that is refused, or expires during an outage, comes back with the next renewal.
        with ignoring_failure():
            await self._write(Limits(now() + _PLACE_TTL))
        self._renewal.start()

    async def leave(self, limits: Limits) -> None:
        """Give up the place. If that fails, it expires."""
        self._renewal.stop()
        if self.place:
            with ignoring_failure():
                # Once it is repeated, the write cannot arrive after the deletion.
                if writing := self._writing:
                    await send(self._connection, writing, limits)
                await send(self._connection, batch_write(op="delete", key=self.place), limits)

    async def wait_for_removal(self, key: str, version: str, deadline: float) -> None:
        """Wait until a key is deleted or expires. It may return early, so look again afterwards."""
        watch = _LockWatch(self._connection, key=key, after=version, codec=Codec())
        deadline = min(deadline, now() + _PLACE_TTL)
        try:
            while changes := await watch.get(max(0, deadline - now())):
                if changes[0].type != "set":
                    return
        except RequestCancelledError:
            raise
        except AnkyloError as error:
            ignore_failure(error)
            await self._connection.runtime.wait(backoff())
        finally:
            await watch.close()

    async def _write(self, limits: Limits) -> None:
        ttl = duration_text(_PLACE_TTL)
        request = batch_write(op="set", key=self.place, value="waiting", ttl=ttl)
        self._writing = request
        await send(self._connection, request, limits)
        self._writing = None

    def _is_waiter(self, entry: Entry) -> bool:
        """Ignore a key without a short TTL, such as an imported copy, which could block others."""
        if not entry.expires_at or not re.fullmatch(r"\d{10}-\w+", entry.key[len(self._prefix) :]):
            return False
        written_at = int(entry.version[:16], 16) / 1e6
        return entry.expires_at.timestamp() - written_at <= _PLACE_TTL + 1


class Lock(Holding):
    """A lock that renews itself while it is held. It is not reentrant."""

    # The fencing token, which grows with every holder. It exists once the lock is acquired.
    token: str

    def __init__(
        self,
        connection: Connection,
        name: str,
        *,
        ttl: Duration = 30,
        wait: Duration | None = None,
        prefix: str = "lock/",
    ) -> None:
        self.key = text(prefix, "prefix") + filled(name, "name")
        self._connection = connection
        self._ttl = seconds(ttl, 0.1)
        self._wait = seconds_or_forever(wait)
        self._set = {"op": "set", "key": self.key, "value": "held", "ttl": duration_text(ttl)}
        self._delete = {"op": "delete", "key": self.key}
        self._is_acquired = False
        # The request of the current acquisition that may have taken the lock.
        self._taking: Request | None = None
        # Those who share this object take turns, so that none can use its successor's token.
        self._turn = per_process(lambda: Semaphore(connection.runtime))

    async def __aenter__(self) -> "Lock":
        if not await self.acquire():
            raise ConflictError(f"Cannot acquire {self.key}: it is held", {"code": "locked"})
        return self

    async def __aexit__(self, _: object, error: BaseException | None, *__: object) -> None:
        try:
            await self._release(is_cancelled=is_cancellation(error))
        except AnkyloError as failure:
            if error is None:
                raise
            ignore_failure(failure)

    async def acquire(self, *, blocking: bool = True) -> bool:
        """Take the lock. Return False if it is still held after `wait`, or now if not blocking."""
        deadline = now() + (self._wait if flag(blocking, "blocking") else 0)
        turn = self._turn()
        if not await turn.acquire(deadline - now()):
            return False
        self._is_acquired, self._taking = False, None
        queue = _Waiters(self._connection, self.key)
        try:
            await self._contend(queue, deadline)
            await queue.leave(Limits(now() + 1))
        except Forked:
            raise
        except BaseException:
            undo = partial(self._undo, self._taking)
            if self._is_acquired:
                self._is_acquired = False
                self._held().stop(GoneError("The lock was released"))
            turn.release()
            await clean_up(self._connection, _CLEANUP_SECONDS, undo, queue.leave)
            raise
        if self._is_acquired:
            return True
        turn.release()
        return False

    async def release(self) -> None:
        """Release the lock. Raise GoneError if it may have ended before."""
        await self._release(is_cancelled=False)

    async def _release(self, *, is_cancelled: bool) -> None:
        if not self._is_acquired:
            raise InvalidError(f"Cannot release {self.key}: it is not acquired")
        self._is_acquired = False
        renewal, turn = self._held(), self._turn()
        if renewal.is_inherited:
            return
        loss, delete = renewal.loss(), partial(self._fenced, self._delete, self.token)
        renewal.stop(GoneError("The lock was released"))
        try:
            if not is_cancelled:
                await delete()
        except AnkyloError as error:
            ignore_failure(error)
            # Otherwise the work was protected to its end, and the lock expires by itself.
            if loss or (has_code(error, "lock_lost") and renewal.remaining() > 0):
                message = f"{self.key} was lost before its release"
                raise GoneError(message, {"code": "lock_lost"}) from loss or error
        except BaseException:
            is_cancelled = not renewal.is_inherited
            raise
        finally:
            turn.release()
            if is_cancelled:
                await clean_up(self._connection, _CLEANUP_SECONDS, delete)

    async def _contend(self, queue: _Waiters, deadline: float) -> None:
        tolerance = FaultTolerance(self._connection.timeout)
        while True:
            is_last = now() >= deadline
            try:
                ahead = await queue.ahead()
                version = ahead.version if ahead else await self._take()
            except AnkyloError as error:
                # A waiter keeps its place through a fault.
                if not queue.place or is_last or not tolerance.tolerates(error):
                    raise
                await self._connection.runtime.wait(backoff())
                continue
            tolerance.reset()
            if self._is_acquired or is_last:
                return
            if not queue.place:
                await queue.join(ahead)
            elif version:
                await queue.wait_for_removal(ahead.key if ahead else self.key, version, deadline)

    async def _take(self) -> str | None:
        """Try to take the lock. Return the version of its key if somebody else holds it."""
        connection, since = self._connection, Instant()
        request = self._taking = batch_write(**self._set, ifNoneMatch="*")
        try:
            token = (await send(connection, request))["results"][0]["versionstamp"]
            renewal = Renewal(connection, partial(self._fenced, self._set, token), self._ttl, since)
            await renewal.confirm()
        except AnkyloError as error:
            self._taking = None
            if not has_code(error, "precondition_failed", "lock_lost"):
                raise
            return error.problem.get("versionstamp")
        self.token, self._renewal, self._is_acquired = token, renewal, True
        renewal.start()
        return None

    async def _undo(self, take: Request | None, limits: Limits) -> None:
        """A cancelled take may still arrive. Repeating it decides that, and reveals the token."""
        if take and take.is_attempted:
            [taken] = (await send(self._connection, take, limits))["results"]
            await self._fenced(self._delete, taken["versionstamp"], limits)

    async def _fenced(self, mutation: Json, token: str, limits: Limits | None = None) -> None:
        # The server compares the label, by which a renewed key keeps its token.
        check = {"key": self.key, "token": token}
        body = {"checks": [check], "mutations": [mutation], "label": f"lock {token}"}
        request = Request("POST", "/v1/txn", "versionstamp", body, is_write=True)
        await send(self._connection, request, limits)
