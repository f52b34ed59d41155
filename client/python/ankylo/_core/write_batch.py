"""Sends the writes of several tasks in one request, and retries it without the cancelled ones.

The server records each operation under the idempotency key and its position, together with a
fingerprint of the body. A retry therefore keeps the key and all positions, and each write is
applied at most once. A cancelled write keeps its position with a condition that never holds.

That changes the body. If the server has records of an earlier body, it refuses the new one. The
records are then looked up in a retry scope that no cluster has, where nothing is executed.
"""

import asyncio
import copy
import secrets
from dataclasses import dataclass, replace
from typing import Any

from .call import Call, Limits, Request, paired
from .clock import Instant
from .connection import Connection
from .errors import AnkyloError, UnknownOutcomeError
from .failures import classified, error_of, has_code, kind_of, traits_of
from .wire import Json, batch_content

_NO_SCOPE = "0" * 24
# No key has a version from 1970.
_IMPOSSIBLE_CONDITION = b',"ifMatch":"00000000000000010000"}'
_MISMATCH = "idempotency_mismatch"


@dataclass(slots=True)
class Member:
    """One task's call in a batch."""

    operation: bytes
    # The result, or None if nothing was applied and the task is to send a request of its own.
    outcome: asyncio.Future[Json | None]
    is_applied: bool = False
    # Its own result in the last response, if that was a failure.
    failure: AnkyloError | None = None

    def resolve(self, result: Json | None) -> None:
        if not self.outcome.done():
            self.outcome.set_result(result)

    def reject(self, error: Exception) -> None:
        if self.outcome.done():
            return
        if isinstance(error, AnkyloError):
            # Each task adds its own traceback.
            cause, error = error.__cause__, copy.copy(error)
            error.__cause__ = cause
        self.outcome.set_exception(error)


class WriteBatch(Call):
    def __init__(
        self, connection: Connection, members: list[Member], limits: Limits, token: str | None
    ) -> None:
        request = Request("POST", "/v1/batch", "results", is_write=True, settle=self._settle)
        super().__init__(connection, request, limits, token)
        self._members = members
        # The bodies that were sent with the current idempotency key, and their retry scope.
        self._bodies: list[bytes] = []
        self._scope: str | None = None
        self._sent = Instant()
        self._has_mismatch = False

    async def settle_all(self) -> None:
        """Give every member its outcome."""
        error: AnkyloError | None = None
        try:
            await self.run()
        except AnkyloError as failure:
            error = failure
        if self._has_mismatch or (error and has_code(error, _MISMATCH)):
            error = None
            await self._look_up()
        doubt = error if isinstance(error, UnknownOutcomeError) else self._doubt
        for member in self._members:
            own = member.failure
            if doubt:
                member.reject(own if own and traits_of(own).remedy == "none" else doubt)
            elif error and kind_of(error) not in ("invalid", "blocked"):
                member.reject(own if own and kind_of(own) != "wrongScope" else error)
            else:
                # A refusal may concern a neighbor, or the size of the batch.
                member.resolve(None)

    async def _attempt(self, url: str) -> Any:
        # The cancellation of the last member takes some turns to reach this task.
        if all(one.outcome.done() for one in self._members):
            return None
        return await super()._attempt(url)

    def _content(self) -> bytes:
        scope = self._write.scope if self._write else None
        if self._doubt and not self._scope:
            # A node may have run the attempt that asked for the scope, so its key must stay.
            self._scope = scope
        if not self._bodies or scope != self._scope:
            # A write leaves a scope only if no attempt is in doubt. The next cluster may lack the
            # records of the applied writes, so the others continue as a new request.
            self._members = [one for one in self._members if not one.outcome.done()]
            self._request.idempotency_key = secrets.token_hex(16)
            self._bodies, self._scope = [], scope
        body = batch_content(
            one.operation[:-1] + _IMPOSSIBLE_CONDITION
            if one.outcome.cancelled() and not one.is_applied
            else one.operation
            for one in self._members
        )
        if body not in self._bodies:
            self._bodies.append(body)
        self._sent = Instant()
        return body

    def _settle(self, results: list[Json]) -> None:
        """Resolve the applied writes. The others stay open, since a retry may yet apply them."""
        retried: AnkyloError | None = None
        for member, result in self._unapplied(results):
            failure = error_of(result, is_write=True)
            classified(failure, kind_of(failure), self._connection.urls)
            if has_code(failure, _MISMATCH):
                self._has_mismatch, self._doubt = True, self._doubt or _unknown_outcome()
                continue
            # Another cluster's refusal says nothing about an attempt in doubt.
            member.failure = None if self._write and self._write.is_stranded else failure
            is_transient = traits_of(failure).remedy == "retry"
            if is_transient and not isinstance(retried, UnknownOutcomeError):
                retried = failure
        if retried:
            if any(one.is_applied for one in self._members):
                self._applied_since = self._applied_since or self._sent
            raise retried

    def _unapplied(self, results: list[Json]) -> list[tuple[Member, Json]]:
        """Resolve the members that have succeeded, and return those that are still waiting."""
        pairs = paired(self._members, results)
        for member, result in pairs:
            if result["status"] == 200:
                member.is_applied = True
                member.resolve(result)
        return [pair for pair in pairs if not pair[0].outcome.done()]

    async def _look_up(self) -> None:
        """Find the recorded results. The open writes are in doubt unless they have no record."""
        is_certain = False

        def settle(results: list[Json]) -> None:
            nonlocal is_certain
            failures = [error_of(result) for _, result in self._unapplied(results)]
            for failure in failures:
                if traits_of(failure).remedy == "retry" and kind_of(failure) != "wrongScope":
                    raise failure
            is_certain = not any(has_code(failure, _MISMATCH) for failure in failures)

        key = self._request.idempotency_key
        headers = {"idempotency-key": key, "ankylo-retry-scope": _NO_SCOPE}
        lookup = Request("POST", "/v1/batch", "results", headers=headers, settle=settle)
        # A proxy that hides the scope may also remove it from a request, which would then run.
        for body in self._bodies[:-1] if self._scope else ():
            request = replace(lookup, body=body)
            try:
                await Call(self._connection, request, self._limits, self._token).run()
            except AnkyloError as error:
                if not has_code(error, _MISMATCH):
                    break
            if is_certain:
                return
        self._doubt = self._doubt or _unknown_outcome()


def _unknown_outcome() -> AnkyloError:
    message = "The write may have been applied: the result of an earlier attempt is not available"
    return classified(UnknownOutcomeError(message), "undecided")
