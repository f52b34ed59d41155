"""Leases, which tie keys to the life of a process."""

from collections.abc import Generator
from functools import partial
from typing import Any

from .call import Limits, Request, send
from .cleanup import clean_up, is_cancellation
from .clock import Duration, Instant, seconds, seconds_or_forever
from .connection import Connection
from .errors import GoneError, ignoring_failure
from .failures import has_code
from .processes import Forked
from .renewal import Holding, Renewal
from .wire import duration_text, path_of

_CLEANUP_SECONDS = 5


class Lease(Holding):
    """A lease that renews itself. The end of a `with` block revokes it, which deletes its keys."""

    # It exists once the lease is granted.
    id: str

    def __init__(self, connection: Connection, ttl: Duration) -> None:
        self._connection = connection
        self._ttl = seconds(ttl)

    def __await__(self) -> Generator[Any, None, "Lease"]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> "Lease":
        if self._renewal:
            return self
        connection, since = self._connection, Instant()
        body = {"ttl": duration_text(self._ttl)}
        grant = Request("POST", "/v1/leases", "id", body, is_write=True)
        renewal = None
        try:
            granted = await send(connection, grant)
            path = path_of("leases", granted["id"])
            renew = partial(send, connection, Request("PUT", path, "ttlMs"))
            renewal = Renewal(connection, renew, granted["ttlMs"] / 1000, since, persists=True)
            await renewal.confirm()
            renewal.start()
        except (Exception, Forked):
            raise
        except BaseException:
            if renewal:
                renewal.stop()
            if grant.is_attempted:
                await clean_up(connection, _CLEANUP_SECONDS, partial(self._undo, grant))
            raise
        self.id, self._renewal = str(granted["id"]), renewal
        return self

    async def __aexit__(self, _: object, error: BaseException | None, *__: object) -> None:
        if self._held().is_inherited:
            return
        if is_cancellation(error):
            await self._abandon()
        else:
            # If this fails, the lease expires.
            with ignoring_failure():
                await self.revoke()

    async def revoke(self) -> None:
        """End the lease, which deletes its keys."""
        self._held().stop(GoneError("The lease was revoked"))
        try:
            await self._delete(self.id)
        except (Exception, Forked):
            raise
        except BaseException:
            await self._abandon()
            raise

    async def wait_ended(self, timeout: Duration | None = None) -> bool:
        """Wait until renewals have stopped for good, which an outage does not cause."""
        return await self._connection.runtime.wait(seconds_or_forever(timeout), self._held().ended)

    async def _abandon(self) -> None:
        self._held().stop(GoneError("The lease was revoked"))
        await clean_up(self._connection, _CLEANUP_SECONDS, partial(self._delete, self.id))

    async def _undo(self, grant: Request, limits: Limits) -> None:
        """A cancelled grant may still arrive. Repeating it decides that, and reveals the ID."""
        await self._delete((await send(self._connection, grant, limits))["id"], limits)

    async def _delete(self, lease_id: str, limits: Limits | None = None) -> None:
        request = Request("DELETE", path_of("leases", lease_id), "revoked", is_write=True)
        try:
            await send(self._connection, request, limits)
        except GoneError as error:
            if not has_code(error, "lease_not_found"):
                raise
