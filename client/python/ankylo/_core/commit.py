"""Builds and sends one atomic commit."""

import warnings
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import datetime
from types import EllipsisType
from typing import NamedTuple, Protocol, TypeVar

from .call import Limits, Request, send
from .clock import Duration
from .connection import Connection
from .delivery import Delivery, Job, delivery_of
from .errors import AnkyloError, GoneError, InvalidError, UnavailableError
from .failures import kind_of, traits_of
from .renewal import Holding
from .wire import (
    Condition,
    Json,
    addressable,
    conditions_of,
    duration_text,
    moment_text,
    present,
    text,
    value_field,
)

Self = TypeVar("Self", bound="Writes")


class LeaseLike(Protocol):
    @property
    def id(self) -> str: ...


class QueueLike(Protocol):
    name: str


class Fence(NamedTuple):
    """The `key` and `token` of a lock that another process holds."""

    key: str
    token: str


@dataclass(frozen=True)
class AddedJob:
    """`added` is false if a job with this ID was already waiting or running."""

    job_id: str
    added: bool


@dataclass(frozen=True)
class CommitResult:
    """`results` has the number after each `add`, and whether each `touch` found its key."""

    version: str
    results: list[float]
    jobs: list[AddedJob]


class Commit:
    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.checks: list[Json] = []
        self.mutations: list[Json] = []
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

    async def send(
        self, limits: Limits, label: str | None, more_checks: Sequence[Json] = ()
    ) -> CommitResult:
        self.require_open()
        self.is_ended = True
        body = present(checks=[*self.checks, *more_checks], mutations=self.mutations, label=label)
        request = Request("POST", "/v1/txn", "versionstamp", body, is_write=bool(self.mutations))
        try:
            with ExitStack() as stack:
                # A fixed order keeps two commits from deadlocking.
                for delivery in sorted(self.acks, key=id):
                    stack.enter_context(await delivery.reserve(limits))
                    if delivery.is_interrupted:
                        raise GoneError("Cannot commit: the worker has aborted the job")
                    self.mutations[self.acks[delivery]]["id"] = delivery.id
                done = await send(self.connection, request, limits)
                for delivery in self.acks:
                    delivery.settle()
        except BaseException as error:
            self._note_failure(error)
            raise
        jobs = list(map(AddedJob, done.get("jobIds", ()), done.get("added", ())))
        return CommitResult(done["versionstamp"], done.get("results", []), jobs)

    def _note_failure(self, error: BaseException) -> None:
        is_result = traits_of(error).remedy == "none" or kind_of(error) == "forbidden"
        if not (isinstance(error, AnkyloError) and is_result):
            for delivery in self.acks:
                delivery.unfinished = error
            return
        # A handler may accept a result such as a conflict, and return.
        self.abandon()
        for delivery, position in self.acks.items():
            if delivery.renewal and position in error.problem.get("failedAcks", ()):
                delivery.renewal.stop(error)


class Writes:
    """The checks and writes of a commit. Writes apply in order, after all checks."""

    _commit: Commit

    def check(
        self: Self,
        key: str,
        version: str | EllipsisType | None = ...,
        *,
        where: Sequence[Condition] | None = None,
        or_absent: bool = False,
    ) -> Self:
        """Require a version (None: the key is absent), or a value that meets conditions."""
        if where is None and (version is ... or or_absent):
            raise InvalidError("Invalid check: expected a version, None or where")
        if version is not ...:
            self._check(key=text(key), versionstamp=version and text(version, "version"))
        if where is not None:
            self._check(**present(key=text(key), where=conditions_of(where), orAbsent=or_absent))
        return self

    def fence(self: Self, held: Holding | Fence) -> Self:
        """Require that a lock or a lease is still held. Otherwise the commit raises GoneError."""
        if hasattr(held, "key") and hasattr(held, "token"):
            return self._check(key=text(held.key), token=text(held.token, "token"))
        if hasattr(held, "id"):
            return self._check(lease=held.id)
        raise InvalidError("Invalid fence: expected a lock, a lease or a Fence")

    def set(
        self: Self,
        key: str,
        value: object,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        lease: LeaseLike | str | None = None,
    ) -> Self:
        """Store a string, bytes or a JSON value."""
        lease_id = None if lease is None else text(getattr(lease, "id", lease), "lease")
        return self._write("set", key, ttl, value_field(value), keepTtl=keep_ttl, lease=lease_id)

    def delete(self: Self, key: str) -> Self:
        return self._write("delete", key, None, {})

    def add(
        self: Self,
        key: str,
        amount: float = 1,
        *,
        field: str | None = None,
        ttl: Duration | None = None,
        window: Duration | None = None,
    ) -> Self:
        """Add to a number or a field. `window` is a TTL that applies only to a new key."""
        value = value_field(amount)
        return self._write("add", key, ttl, value, field=field, window=duration_text(window))

    def touch(self: Self, key: str, ttl: Duration) -> Self:
        """Replace the TTL of a key, if it exists."""
        return self._write("touch", key, ttl, {})

    def merge(
        self: Self, key: str, fields: Json, *, upsert: bool = False, ttl: Duration | None = None
    ) -> Self:
        """Change fields of a document, and remove those that are None (RFC 7396)."""
        return self._write("merge", key, ttl, value_field(fields), upsert=upsert)

    def patch(self: Self, key: str, operations: Sequence[Json]) -> Self:
        """Apply a JSON Patch (RFC 6902)."""
        return self._write("patch", key, None, value_field(operations))

    def enqueue(
        self: Self,
        queue: QueueLike | str,
        value: object,
        *,
        job_id: str | None = None,
        replace: bool = False,
        delay: Duration | None = None,
        due: datetime | None = None,
        attempts: int | None = None,
        backoff: Duration | Sequence[Duration] | None = None,
    ) -> Self:
        """Add a job, with the options of `Queue.add`."""
        delays = backoff if isinstance(backoff, Sequence | None) else [backoff]
        options = present(
            jobId=None if job_id is None else addressable(job_id, "job ID"),
            replace=replace,
            delay=duration_text(delay),
            due=moment_text(due),
            attempts=attempts,
            backoff=None if delays is None else [duration_text(one) for one in delays],
        )
        return self._mutate(op="enqueue", queue=queue_name(queue), **value_field(value), **options)

    def ack(self: Self, job: Job) -> Self:
        """Acknowledge a job, so that the commit's effects happen exactly once."""
        delivery, commit = delivery_of(job), self._commit
        if delivery not in commit.acks:
            self._mutate(op="ack", queue=delivery.queue)
            commit.acks[delivery] = len(commit.mutations) - 1
            delivery.unfinished = commit.unsent
        return self

    def _write(
        self: Self, op: str, key: str, ttl: Duration | None, value: Json, **options: object
    ) -> Self:
        options = present(ttl=duration_text(ttl), **options)
        return self._mutate(op=op, key=text(key), **value, **options)

    def _mutate(self: Self, **mutation: object) -> Self:
        self._commit.require_open()
        self._commit.mutations.append(mutation)
        return self

    def _check(self: Self, **check: object) -> Self:
        self._commit.require_open()
        self._commit.checks.append(check)
        return self


class Atomic(Writes):
    """Checks and writes that apply together, on `commit()` or at the end of `async with`."""

    def __init__(self, connection: Connection) -> None:
        self._commit = Commit(connection)

    async def commit(self, *, label: str | None = None) -> CommitResult:
        """Apply everything, or raise ConflictError if a check fails. `label` appears in history."""
        return await self._commit.send(Limits(self._commit.connection.deadline()), label)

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


def queue_name(queue: QueueLike | str) -> str:
    name = queue if isinstance(queue, str) else getattr(queue, "name", queue)
    return addressable(text(name, "queue").rstrip("/"), "queue")
