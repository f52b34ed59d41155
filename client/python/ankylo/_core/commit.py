"""Builds and sends one atomic commit."""

import dataclasses
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from datetime import datetime
from itertools import zip_longest
from types import EllipsisType
from typing import Any, Protocol, TypeVar

from . import wire
from .call import Limits, Request, send
from .clock import Duration, seconds
from .connection import Connection
from .delivery import Delivery, Job
from .errors import AnkyloError, GoneError, InvalidError, UnavailableError
from .failures import kind_of, traits_of
from .models import defaulted_names
from .queues import JobState
from .text_fields import Selection, holds_wrongly, uses_of
from .values import Codec, Condition
from .wire import Json, duration_text, filled, flag, present, text

Self = TypeVar("Self", bound="Writes")

_DELAY_SECONDS_MIN = -(10**9)


class Held(Protocol):
    """A lock or a lease of either interface."""

    @property
    def lost(self) -> bool: ...


@dataclass(frozen=True)
class CommitResult:
    version: str
    # The number after each `add`, and whether each `touch` found its key.
    results: list[Any]
    # For each `enqueue`, false if a job with its ID was already waiting or running.
    added: list[bool]
    # For each `cancel`, the job's last state, or None if there was no such job.
    cancelled: list[JobState | None] = field(default_factory=list)
    # For each `enqueue`, the job's ID, whether given or generated.
    job_ids: list[str] = field(default_factory=list)


def set_mutation(
    key: str, value: Json, *, ttl: Duration | None, keep_ttl: bool, lease: Held | str | None
) -> Json:
    lease_id = None if lease is None else filled(getattr(lease, "id", lease), "lease")
    options = present(ttl=duration_text(ttl), keepTtl=flag(keep_ttl, "keep_ttl"), lease=lease_id)
    return {"op": "set", "key": text(key), **value, **options}


class Commit:
    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.checks: list[Json] = []
        # The key and conditions of each `check_value`, by its position among the checks.
        self.value_checks: dict[int, tuple[str, Sequence[Condition]]] = {}
        self.mutations: list[Json] = []
        self.last_writes: dict[str, Json] = {}
        # The position of each acknowledgment among the mutations.
        self.acks: dict[Delivery, int] = {}
        self.unsent = UnavailableError("The handler returned before its commit had succeeded")
        self.is_ended = False

    def require_open(self) -> None:
        if self.is_ended:
            raise InvalidError("This commit or transaction has already ended")

    def abandon(self) -> None:
        """End a commit that may not have been sent, so that workers no longer expect it."""
        self.is_ended = True
        for delivery in self.acks:
            if delivery.unfinished is self.unsent:
                delivery.unfinished = None

    async def send(self, limits: Limits, more_checks: Sequence[Json] = ()) -> CommitResult:
        self.require_open()
        self.is_ended = True
        if self.acks:
            # The renewals of its jobs wait for this commit.
            limits = dataclasses.replace(limits, lane="leases")
        body = present(checks=[*self.checks, *more_checks], mutations=self.mutations)
        request = Request("POST", "/v1/txn", "versionstamp", body, is_write=bool(self.mutations))
        try:
            for position, (_, where) in self.value_checks.items():
                if holds_wrongly(where, self.connection.codec):
                    await self._require_types(position, limits)
            async with AsyncExitStack() as stack:
                # A fixed order keeps two commits from deadlocking.
                for delivery in sorted(self.acks, key=id):
                    await stack.enter_async_context(delivery.reserve(limits))
                    if delivery.is_interrupted:
                        raise GoneError("Cannot commit: the worker has aborted the job")
                    self.mutations[self.acks[delivery]]["id"] = delivery.id
                done = await send(self.connection, request, limits)
                for delivery in self.acks:
                    delivery.settle()
        except BaseException as error:
            self._note_failure(error)
            failed = error.problem.get("failedChecks", ()) if isinstance(error, AnkyloError) else ()
            for position in self.value_checks.keys() & failed:
                # The conflict is certain, even if this read fails.
                with suppress(UnavailableError):
                    await self._require_types(position, limits)
            raise
        results, added, cancelled = (done.get(one, []) for one in ("results", "added", "cancelled"))
        # A job of a queue whose name is too long for IDs has only the name of its key.
        ids = zip_longest(done.get("jobIds", ()), done.get("ids", ()))
        job_ids = [job_id or name for job_id, name in ids]
        return CommitResult(done["versionstamp"], results, added, cancelled, job_ids)

    async def _require_types(self, position: int, limits: Limits) -> None:
        key, where = self.value_checks[position]
        selection = Selection(self.connection, {"start": key, "end": key + "\0"}, (), limits)
        await selection.require(uses_of(where, self.connection.codec))

    def _note_failure(self, error: BaseException) -> None:
        is_result = traits_of(error).remedy == "none" or kind_of(error) == "forbidden"
        if not (isinstance(error, AnkyloError) and is_result):
            for delivery in self.acks:
                delivery.unfinished = error
            return
        # A handler may accept a result such as a conflict, and return.
        self.abandon()
        for delivery, position in self.acks.items():
            if position in error.problem.get("failedAcks", ()):
                delivery.renewal.stop(error)


class Writes:
    """The checks and writes of a commit. Writes apply in order, after all checks."""

    _commit: Commit

    def check(self: Self, key: str, version: str | None) -> Self:
        """Require that a key has a version or, with None, that it is absent."""
        stamp = None if version is None else filled(version, "version")
        return self._check(key=text(key), versionstamp=stamp)

    def check_exists(self: Self, key: str) -> Self:
        """Require that a key exists."""
        return self._check(key=text(key), where=[])

    def check_value(self: Self, key: str, where: Sequence[Condition]) -> Self:
        """Require that a key exists, and that its value meets all conditions."""
        where = list(where) if isinstance(where, Iterator) else where
        if not (conditions := self._codec.conditions(where)):
            raise InvalidError(
                "Invalid where: it is empty. Pass a condition, or use check_exists()"
            )
        self._check(key=text(key), where=conditions)
        if self._codec.encode:
            self._commit.value_checks[len(self._commit.checks) - 1] = key, list(where)
        return self

    def fence(self: Self, held: Held) -> Self:
        """Require that a lock or a lease is still held. Otherwise the commit raises GoneError."""
        if hasattr(held, "key") and hasattr(held, "token"):
            return self._check(key=text(held.key), token=text(held.token, "token"))
        if hasattr(held, "id"):
            return self._check(lease=held.id)
        raise InvalidError("Invalid fence: expected an acquired lock or a granted lease")

    def set(
        self: Self,
        key: str,
        value: object,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        lease: Held | str | None = None,
        if_absent: bool = False,
        if_version: str | EllipsisType = ...,
    ) -> Self:
        """Store a string, bytes or a JSON value. A failed condition raises ConflictError."""
        mutation = set_mutation(
            key, self._codec.field(value), ttl=ttl, keep_ttl=keep_ttl, lease=lease
        )
        if flag(if_absent, "if_absent"):
            if if_version is not ...:
                raise InvalidError("Cannot combine if_absent with if_version: pass one of them")
            self.check(key, None)
        return self._if_version(key, if_version)._mutate(**mutation)

    def merge(
        self: Self,
        key: str,
        changes: object,
        *,
        upsert: bool = False,
        ttl: Duration | None = None,
        if_version: str | EllipsisType = ...,
    ) -> Self:
        """Change fields of a document, which must exist unless `upsert`. None removes a field."""
        options = present(upsert=flag(upsert, "upsert"), ttl=duration_text(ttl))
        fields = self._codec.field(changes) | options
        if not isinstance(fields.get("value"), dict):
            raise InvalidError("Invalid changes: expected a dictionary. Use set() or patch()")
        if defaulted := defaulted_names(changes) & fields["value"].keys():
            raise InvalidError(
                f"Invalid changes: the model's default would overwrite {min(defaulted)!r}. Pass "
                "a dictionary with only the fields to change, or use set()"
            )
        return self._if_version(key, if_version)._mutate(op="merge", key=text(key), **fields)

    def patch(
        self: Self,
        key: str,
        operations: Sequence[Mapping[str, object]],
        *,
        ttl: Duration | None = None,
        if_version: str | EllipsisType = ...,
    ) -> Self:
        """Apply a JSON Patch (RFC 6902) to a document."""
        fields = self._codec.field(operations) | present(ttl=duration_text(ttl))
        return self._if_version(key, if_version)._mutate(op="patch", key=text(key), **fields)

    def delete(self: Self, key: str) -> Self:
        """Delete a key, if it exists."""
        return self._mutate(op="delete", key=text(key))

    def add(
        self: Self,
        key: str,
        by: float = 1,
        *,
        field: str | None = None,
        window: Duration | None = None,
        ttl: Duration | None = None,
    ) -> Self:
        """Add to a number or a field. `window` is a TTL if the key has none."""
        name = None if field is None else filled(field, "field")
        options = present(field=name, window=duration_text(window), ttl=duration_text(ttl))
        if not isinstance(by, int | float) or isinstance(by, bool):
            raise InvalidError(f"Cannot add a value of type {type(by).__name__}")
        return self._mutate(op="add", key=text(key), **self._codec.field(by), **options)

    def touch(self: Self, key: str, ttl: Duration) -> Self:
        """Replace the TTL of a key, if it exists."""
        return self._mutate(op="touch", key=text(key), ttl=duration_text(seconds(ttl)))

    def enqueue(
        self: Self,
        queue: str,
        value: object,
        *,
        job_id: str | None = None,
        delay: Duration | None = None,
        due: datetime | None = None,
        replace: bool = False,
        attempts: int | None = None,
        backoff: Duration | Sequence[Duration] = (),
    ) -> Self:
        """Add a job. One with its `job_id` that is waiting or running stays, unless `replace`."""
        is_list = isinstance(backoff, Sequence) and not isinstance(backoff, str | bytes)
        given: Any = backoff if is_list else [backoff]
        pauses = [duration_text(seconds(one)) for one in given]
        name = None if job_id is None else filled(job_id, "job ID")
        job = self._codec.field(value) | present(jobId=name)
        options = present(
            replace=flag(replace, "replace"), attempts=attempts, backoff=pauses or None
        )
        if delay is not None:
            # The difference between a time and now is negative once that time has passed.
            options["delay"] = duration_text(max(0, seconds(delay, _DELAY_SECONDS_MIN)))
        if due is not None:
            options["due"] = wire.time_text(due)
        return self._mutate(op="enqueue", queue=wire.queue_name(queue), **job, **options)

    def cancel(self: Self, queue: str, job_id: str, *, if_waiting: bool = False) -> Self:
        """Delete a job. With `if_waiting`, the commit fails unless the job is ready or delayed."""
        state = "waiting" if flag(if_waiting, "if_waiting") else None
        job = present(jobId=filled(job_id, "job ID"), state=state)
        return self._mutate(op="cancel", queue=wire.queue_name(queue), **job)

    def ack(self: Self, job: Job) -> Self:
        """Acknowledge a job, so that the commit's effects happen exactly once."""
        if not isinstance(job, Job):
            raise InvalidError("Invalid job: expected a handler's argument or an ankylo.Job")
        if job._is_detached:
            raise InvalidError("Cannot acknowledge a pickled job: do that in its handler")
        delivery, commit = job._delivery, self._commit
        if delivery and delivery not in commit.acks:
            self._mutate(op="ack", queue=delivery.queue)
            commit.acks[delivery] = len(commit.mutations) - 1
            delivery.unfinished = commit.unsent
        return self

    @property
    def _codec(self) -> Codec:
        return self._commit.connection.codec

    def _if_version(self: Self, key: str, version: str | EllipsisType) -> Self:
        if version is None:
            raise InvalidError(
                "Invalid if_version: it is None. To require that the key is absent, use "
                "if_absent=True or check(key, None). To write in any case, omit it"
            )
        return self if version is ... else self.check(key, version)

    def _mutate(self: Self, **mutation: Any) -> Self:
        self._commit.require_open()
        self._commit.mutations.append(mutation)
        if "key" in mutation:
            self._commit.last_writes[mutation["key"]] = mutation
        return self

    def _check(self: Self, **check: object) -> Self:
        self._commit.require_open()
        self._commit.checks.append(check)
        return self


class Atomic(Writes):
    """Checks and writes that apply together, on `commit()` or at the end of a `with` block."""

    def __init__(self, connection: Connection) -> None:
        self._commit = Commit(connection)

    async def commit(self) -> CommitResult:
        """Apply everything, or raise ConflictError if a check fails."""
        return await self._commit.send(Limits(self._commit.connection.deadline()))

    async def __aenter__(self) -> "Atomic":
        return self

    async def __aexit__(self, failure: object, *_: object) -> None:
        if failure:
            self._commit.abandon()
        elif not self._commit.is_ended:
            await self.commit()

    def __del__(self) -> None:
        if self._commit.mutations and not self._commit.is_ended:
            warnings.warn("atomic() was never committed", RuntimeWarning, stacklevel=2)
