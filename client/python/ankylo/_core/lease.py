"""Leases, which tie keys to the life of a process."""

from collections.abc import Generator
from contextlib import suppress
from functools import partial
from typing import Any

from .call import Request, send
from .clock import Duration, Instant, seconds, seconds_or_forever
from .connection import Connection
from .errors import AnkyloError, GoneError
from .failures import has_code
from .renewal import Holding, Renewal
from .wire import duration_text, path_of


class Lease(Holding):
    """A lease that renews itself. The end of a `with` block revokes it, which deletes its keys."""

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
        granted = await send(connection, Request("POST", "/v1/leases", "id", body, is_write=True))
        renew = partial(send, connection, Request("PUT", path_of("leases", granted["id"]), "ttlMs"))
        renewal = Renewal(connection, renew, granted["ttlMs"] / 1000, since, persists=True)
        await renewal.confirm()
        renewal.start()
        self.id, self._renewal = str(granted["id"]), renewal
        return self

    async def __aexit__(self, *_: object) -> None:
        if not self._held().is_inherited:
            # If this fails, the lease expires.
            with suppress(AnkyloError):
                await self.revoke()

    async def revoke(self) -> None:
        """End the lease, which deletes its keys."""
        self._held().stop(GoneError("The lease was revoked"))
        request = Request("DELETE", path_of("leases", self.id), "revoked", is_write=True)
        try:
            await send(self._connection, request)
        except GoneError as error:
            if not has_code(error, "lease_not_found"):
                raise

    async def wait_ended(self, timeout: Duration | None = None) -> bool:
        """Wait until renewals have stopped for good, which an outage does not cause."""
        return await self._connection.runtime.wait(seconds_or_forever(timeout), self._held().ended)
