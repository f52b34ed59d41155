"""One delivery of a job, from its take to its acknowledgment or release.

Each extension changes the delivery's ID, so the requests that name it run one at a time. An
extension with an unknown outcome is repeated before the next request, which reveals the current ID.
"""

import math
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from .call import Limits, Request, batch_write, send
from .clock import Instant, now
from .connection import Connection
from .errors import AnkyloError, GoneError, UnavailableError
from .failures import classified, has_code, kind_of, traits_of
from .renewal import Renewal
from .runtime import Semaphore
from .values import value_of
from .wire import duration_text, path_of, present

# An abandoned take may have leased a job, so a take gets more time than other requests.
_TAKE_PATIENCE_SECONDS = 4


class Delivery:
    def __init__(
        self, connection: Connection, queue: str, item_id: str, lease: float, since: Instant
    ) -> None:
        self.queue = queue
        self.id = item_id
        self.renewal = Renewal(connection, self.extend, lease, since)
        # Set once it is acknowledged or released.
        self.is_settled = False
        # Set once its worker has given it up.
        self.is_interrupted = False
        # Why the handler's work may be undone even if it returns, such as a commit in doubt.
        self.unfinished: BaseException | None = None
        # The loss of the job lease, if the handler has seen it and so may have returned early.
        self.seen_loss: Exception | None = None
        self._connection = connection
        self._lease = lease
        self._mutex = Semaphore(connection.runtime)
        self._extension: Request | None = None

    @asynccontextmanager
    async def reserve(self, limits: Limits) -> AsyncIterator[None]:
        """Return a context within which `id` is current and does not change."""
        async with self._mutex.turn(limits.deadline - now()):
            try:
                if self._extension:
                    await self._send_extension(self._extension, limits)
            except AnkyloError as cause:
                # After a rejection the ID is unchanged, and the next request finds it invalid.
                if self._extension:
                    error = UnavailableError(f"Cannot complete the job's last extension: {cause}")
                    raise classified(error, kind_of(cause), cause._urls) from cause
            yield

    def settle(self) -> None:
        self.is_settled = True
        self.renewal.stop()

    async def extend(self, limits: Limits) -> None:
        async with self.reserve(limits):
            path = path_of("queue", self.queue, self.id, **{"for": duration_text(self._lease)})
            await self._send_extension(Request("PUT", path, "id", is_write=True), limits)

    async def ack(self, limits: Limits) -> bool:
        async with self.reserve(limits):
            request = batch_write(op="delete", key=f"{self.queue}/{self.id}")
            response = await send(self._connection, request, limits)
            self.settle()
            return bool(response["results"][0]["deleted"])

    async def release(self, limits: Limits, reason: str | None, **options: object) -> None:
        if reason:
            reason = reason.encode(errors="replace")[:1000].decode(errors="ignore")
        async with self.reserve(limits):
            path = path_of("queues", self.queue, "release")
            body = present(id=self.id, reason=reason, **options)
            request = Request("POST", path, "id", body, is_write=True)
            try:
                await send(self._connection, request, limits)
            except AnkyloError as error:
                if not has_code(error, "not_found"):
                    raise
            self.settle()

    async def _send_extension(self, request: Request, limits: Limits) -> None:
        is_repeated, self._extension = self._extension is request, request
        try:
            self.id = (await send(self._connection, request, limits))["id"]
            self._extension = None
        except AnkyloError as error:
            # A refusal of access says nothing about an earlier request.
            remedy = traits_of(error).remedy
            if remedy != "retry" and not (is_repeated and remedy == "access"):
                self._extension = None
            if has_code(error, "not_found"):
                raise GoneError(str(error), error.problem) from None
            raise


@dataclass(frozen=True, eq=False)
class Job:
    """A job that was taken. `job_id` is the same in every attempt, and `tries` counts from 1.

    A test can construct one to call a handler. Acknowledging such a job does nothing.
    """

    job_id: str = "test"
    value: Any = None
    tries: int = 1
    # Why the job was last released.
    reason: str | None = None
    _delivery: Delivery | None = field(default=None, repr=False)
    # Set if it was pickled, which leaves its delivery with the worker.
    _is_detached: bool = field(default=False, repr=False)

    def __reduce__(self) -> tuple[object, ...]:
        is_detached = self._is_detached or self._delivery is not None
        return Job, (self.job_id, self.value, self.tries, self.reason, None, is_detached)

    def __copy__(self) -> "Job":
        return replace(self)

    @property
    def lost(self) -> bool:
        """True once the job is cancelled or another worker may get it."""
        if not self._delivery:
            return False
        self._delivery.seen_loss = self._delivery.renewal.loss()
        return self._delivery.seen_loss is not None


class Take:
    """Tags the attempts to take one job, so that the server releases the jobs of lost responses.

    Use a new one after a success, since a further attempt would release that job too.
    """

    def __init__(self, is_unwanted: Callable[[], bool]) -> None:
        self._is_unwanted = is_unwanted
        self._sent = Instant()
        self._name = secrets.token_hex(12)
        self._attempt_count = 0
        self._first_lost: Instant | None = None

    async def run(self, connection: Connection, queue: str, lease: float) -> Job | None:
        wait = min(1, lease / 4)
        query = {"for": duration_text(lease), "wait": duration_text(wait), "limit": 1}
        path = path_of("queue", queue, "take", **query)
        deadline, longest = connection.deadline() + wait, wait + _TAKE_PATIENCE_SECONDS
        limits = Limits(deadline, wait_seconds=longest, lane="none", gives_up=self._gives_up)
        taken = await send(connection, Request("POST", path, "items", prefer=self._tag), limits)
        for item in taken["items"]:
            delivery = Delivery(connection, queue, item["id"], lease, self._sent)
            return Job(item["jobId"], value_of(item), item["tries"], item.get("reason"), delivery)
        return None

    def _gives_up(self, error: AnkyloError) -> bool:
        if kind_of(error) not in ("overloaded", "diskFull"):
            self._first_lost = self._first_lost or self._sent
        return self._is_unwanted()

    def _tag(self) -> str:
        self._sent = Instant()
        tag = f"take={self._name}.{self._attempt_count}"
        self._attempt_count += 1
        if self._first_lost:
            tag += f"; lost-ms={math.ceil(self._first_lost.elapsed() * 1000)}"
        return tag
