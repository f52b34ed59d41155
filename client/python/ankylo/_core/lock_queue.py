"""The queue of a lock's waiters, in the format of client/lock_queue.ts.

Each waiter has a key with a short TTL, and watches only the key before its own. The queue decides
whose turn it is to try. Only the lock's own key excludes, so a waiter without a place can disturb
the order but not mutual exclusion.
"""

import re
import secrets
from contextlib import suppress

from .call import Limits, batch_write, send
from .clock import Instant, backoff, now
from .connection import Connection
from .errors import AnkyloError
from .failures import kind_of
from .ranges import Entries
from .renewal import Renewal
from .watch import Watch
from .wire import Entry, duration_text

# The time for which a crashed waiter keeps its place.
_TTL_SECONDS = 5
_SCANNED_COUNT_MAX = 1000


class LockQueue:
    def __init__(self, connection: Connection, lock_key: str, holder: str | None) -> None:
        self.has_joined = False
        self._connection = connection
        # It begins with the lock's key for permissions, and its tag selects the lock's shard.
        self._prefix = f"{lock_key}/waiting{{{lock_key}}}/"
        self._value = f"waiting: {holder}" if holder else "waiting"
        self._key: str | None = None
        self._renewal: Renewal | None = None

    async def ahead(self) -> Entry | None:
        """Return the waiter just ahead or, before `join`, the last one."""
        query = {"prefix": self._prefix, "end": self._key, "reverse": True}
        try:
            async for entry in Entries(self._connection, query, _SCANNED_COUNT_MAX):
                if self._is_waiter(entry):
                    return entry
        except AnkyloError as error:
            # If the name is too long or the token too narrow for the queue, the lock still works.
            if kind_of(error) not in ("invalid", "forbidden"):
                raise
        return None

    async def join(self, last: Entry | None) -> None:
        ticket = int(last.key[len(self._prefix) :][:10]) + 1 if last else 1
        self._key = f"{self._prefix}{ticket:010}-{secrets.token_hex(8)}"
        self.has_joined = True
        since = Instant()
        # A place that is refused, or expires during an outage, comes back with the next renewal.
        with suppress(AnkyloError):
            await self._write(Limits(now() + _TTL_SECONDS))
        self._renewal = Renewal(
            self._connection, self._write, _TTL_SECONDS, since, outlasts_deadline=True
        )
        self._renewal.start()

    async def leave(self) -> None:
        """Give up the place. If that fails, it expires."""
        if self._renewal:
            self._renewal.stop()
        if self._key:
            with suppress(AnkyloError):
                request = batch_write(op="delete", key=self._key)
                await send(self._connection, request, Limits(now() + 1))

    async def wait_for_removal(self, key: str, version: str, deadline: float) -> None:
        """Wait until a key is deleted or expires. It may return early, so look again afterwards."""
        watch = Watch(self._connection, {"key": key}, version)
        deadline = min(deadline, now() + _TTL_SECONDS)
        try:
            while (change := await watch.get(max(0, deadline - now()))) and change.type == "set":
                pass
        except AnkyloError:
            await self._connection.runtime.wait(backoff())
        finally:
            await watch.close()

    async def _write(self, limits: Limits) -> None:
        ttl = duration_text(_TTL_SECONDS)
        request = batch_write(op="set", key=self._key, value=self._value, ttl=ttl)
        await send(self._connection, request, limits)

    def _is_waiter(self, entry: Entry) -> bool:
        """Ignore a key without a short TTL, such as an imported copy, which could block others."""
        if not entry.expires_at or not re.fullmatch(r"\d{10}-\w+", entry.key[len(self._prefix) :]):
            return False
        written_at = int(entry.version[:16], 16) / 1e6
        return entry.expires_at.timestamp() - written_at <= _TTL_SECONDS + 1
