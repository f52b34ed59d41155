"""Locks. A lock is a key with a TTL, and its fencing token is the version that created the key."""

from contextlib import suppress
from functools import partial

from .call import Limits, Request, batch_write, send
from .clock import Duration, Instant, backoff, now, seconds, seconds_or_forever
from .connection import Connection
from .errors import AnkyloError, ConflictError, GoneError, InvalidError
from .failures import FaultTolerance, has_code
from .lock_queue import LockQueue
from .renewal import Holding, Renewal
from .runtime import PerProcess, Semaphore
from .wire import Json, duration_text

# The time that a cancelled acquisition spends on not leaving the lock taken.
_CLEANUP_SECONDS = 1


class Lock(Holding):
    """A lock that renews itself while it is held. It is not reentrant."""

    def __init__(
        self,
        connection: Connection,
        key: str,
        ttl: Duration,
        wait: Duration | None,
        holder: str | None,
    ) -> None:
        self.key = key
        self._connection = connection
        self._ttl = seconds(ttl, 0.1)
        self._wait = seconds_or_forever(wait)
        self._holder = holder
        value = f"held by {holder}" if holder else "held"
        self._set = {"op": "set", "key": key, "value": value, "ttl": duration_text(ttl)}
        self._token = ""
        self._renewal: Renewal | None = None
        self._is_acquired = False
        # Those who share this object take turns, so that none can use its successor's token.
        self._turn = PerProcess(lambda: Semaphore(connection.runtime))

    async def __aenter__(self) -> "Lock":
        if not await self.acquire():
            raise ConflictError(f"Cannot acquire {self.key}: it is held", {"code": "locked"})
        return self

    async def __aexit__(self, failure: object, *_: object) -> None:
        try:
            await self.release()
        except AnkyloError:
            if not failure:
                raise

    @property
    def token(self) -> str:
        """The fencing token, which grows with every holder."""
        self._held()
        return self._token

    async def acquire(self, *, blocking: bool = True) -> bool:
        """Take the lock. Return False if it is still held after `wait`, or now if not blocking."""
        deadline = now() + (self._wait if blocking else 0)
        if not await self._turn.get().acquire(deadline - now()):
            return False
        self._is_acquired = False
        queue = LockQueue(self._connection, self.key, self._holder)
        try:
            try:
                await self._contend(queue, deadline)
            finally:
                await queue.leave()
        except BaseException:
            if self._is_acquired:
                with suppress(AnkyloError):
                    await self.release()
            else:
                self._turn.get().release()
            raise
        if self._is_acquired:
            return True
        self._turn.get().release()
        return False

    async def release(self) -> None:
        """Release the lock. Raise GoneError if it may have ended before."""
        if not self._is_acquired:
            raise InvalidError(f"Cannot release {self.key}: it is not acquired")
        self._is_acquired = False
        renewal = self._held()
        if renewal.is_inherited:
            return
        loss = renewal.loss()
        renewal.stop(GoneError("The lock was released"))
        try:
            await self._delete(self._token, Limits())
        except AnkyloError as error:
            # Otherwise the work was protected to its end, and the lock expires by itself.
            if loss or (has_code(error, "lock_lost") and renewal.remaining() > 0):
                message = f"{self.key} was lost before its release"
                raise GoneError(message, {"code": "lock_lost"}) from loss or error
        finally:
            self._turn.get().release()

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until `lost` is true or the timeout ends, and return `lost`."""
        return await self._held().wait_lost(seconds_or_forever(timeout))

    async def _contend(self, queue: LockQueue, deadline: float) -> None:
        tolerance = FaultTolerance(self._connection.timeout)
        while True:
            is_last = now() >= deadline
            try:
                ahead = await queue.ahead()
                key, version = (
                    (ahead.key, ahead.version) if ahead else (self.key, await self._take())
                )
            except AnkyloError as error:
                # A waiter keeps its place through a fault.
                if not queue.has_joined or is_last or not tolerance.tolerates(error):
                    raise
                await self._connection.runtime.wait(backoff())
                continue
            tolerance.reset()
            if self._is_acquired or is_last:
                return
            if not queue.has_joined:
                await queue.join(ahead)
            elif version:
                await queue.wait_for_removal(key, version, deadline)

    async def _take(self) -> str | None:
        """Try to take the lock. Return the version of its key if somebody else holds it."""
        connection, since = self._connection, Instant()
        request = batch_write(**self._set, ifNoneMatch="*")
        try:
            token = await self._create(request, Limits())
            renewal = Renewal(connection, partial(self._fenced, self._set, token), self._ttl, since)
            await renewal.confirm()
        except AnkyloError as error:
            if not has_code(error, "precondition_failed", "lock_lost"):
                raise
            return error.problem.get("versionstamp")
        except BaseException:
            # A cancelled request may still take the lock. Repeating it reveals the token.
            limits = Limits(now() + _CLEANUP_SECONDS)
            with suppress(AnkyloError):
                await self._delete(await self._create(request, limits), limits)
            raise
        self._token, self._renewal, self._is_acquired = token, renewal, True
        renewal.start()
        return None

    async def _create(self, request: Request, limits: Limits) -> str:
        return str((await send(self._connection, request, limits))["results"][0]["versionstamp"])

    async def _delete(self, token: str, limits: Limits) -> None:
        await self._fenced({"op": "delete", "key": self.key}, token, limits)

    async def _fenced(self, mutation: Json, token: str, limits: Limits) -> None:
        # The server compares the label, by which a renewed key keeps its token.
        check = {"key": self.key, "token": token}
        body = {"checks": [check], "mutations": [mutation], "label": f"lock {token}"}
        request = Request("POST", "/v1/txn", "versionstamp", body, is_write=True)
        await send(self._connection, request, limits)

    def _held(self) -> Renewal:
        if not self._renewal:
            raise InvalidError(f"{self.key} has not been acquired")
        return self._renewal
