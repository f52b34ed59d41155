"""Leases, which tie keys to the life of a process."""

from collections.abc import Generator
from contextlib import suppress
from functools import partial
from typing import Any

from .call import Limits, Request, send
from .clock import Duration, Instant, now, seconds, seconds_or_forever
from .connection import Connection
from .errors import AnkyloError, GoneError, InvalidError
from .failures import has_code
from .renewal import Holding, Renewal
from .wire import duration_text, path_of


class Lease(Holding):
    """A lease that renews itself. Await it, or use `async with`, which also revokes it."""

    def __init__(self, connection: Connection, ttl: Duration) -> None:
        self._connection = connection
        self._ttl = seconds(ttl)
        self._id = ""
        self._renewal: Renewal | None = None

    def __await__(self) -> Generator[Any, None, "Lease"]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> "Lease":
        if self._renewal:
            return self
        connection, since = self._connection, Instant()
        body = {"ttl": duration_text(self._ttl)}
        granted = await send(connection, Request("POST", "/v1/leases", "id", body, is_write=True))
        renew = partial(send, connection, Request("PUT", path_of("leases", granted["id"]), "ttlMs"))
        renewal = Renewal(connection, renew, granted["ttlMs"] / 1000, since, outlasts_deadline=True)
        await renewal.confirm()
        renewal.start()
        self._id, self._renewal = granted["id"], renewal
        return self

    async def __aexit__(self, *_: object) -> None:
        if not self._held().is_inherited:
            # If this fails, the lease expires.
            with suppress(AnkyloError):
                await self._revoke(Limits(now() + 1 if self.lost else None))

    @property
    def id(self) -> str:
        self._held()
        return self._id

    async def revoke(self) -> None:
        """End the lease, which deletes its keys."""
        await self._revoke(Limits())

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until `lost` is true or the timeout ends, and return `lost`."""
        return await self._held().wait_lost(seconds_or_forever(timeout))

    async def wait_ended(self, timeout: Duration | None = None) -> bool:
        """Wait until renewals have stopped for good, which an outage does not cause."""
        return await self._connection.runtime.wait(seconds_or_forever(timeout), self._held().ended)

    async def _revoke(self, limits: Limits) -> None:
        self._held().stop(GoneError("The lease was revoked"))
        request = Request("DELETE", path_of("leases", self._id), "revoked", is_write=True)
        try:
            await send(self._connection, request, limits)
        except GoneError as error:
            if not has_code(error, "lease_not_found"):
                raise

    def _held(self) -> Renewal:
        if not self._renewal:
            raise InvalidError("The lease is not granted yet: await it, or use `async with`")
        return self._renewal
