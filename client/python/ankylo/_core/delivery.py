"""One delivery of a job, from its take to its acknowledgment or release.

Each extension changes the delivery's ID, so the requests that name it run one at a time. An
extension with an unknown outcome is repeated before the next request, which reveals the current ID.
"""

import math
import secrets
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

from .call import Limits, Request, batch_write, send
from .clock import Instant, now
from .connection import Connection
from .errors import AnkyloError, GoneError, InvalidError, UnavailableError
from .failures import classified, has_code, kind_of, timed_out, traits_of
from .renewal import Renewal
from .runtime import Semaphore
from .wire import duration_text, path_of, present, value_of

# An abandoned take may have leased a job, so a take gets more time than other requests.
_TAKE_PATIENCE_SECONDS = 4


class Delivery:
    def __init__(self, connection: Connection, queue: str, item_id: str) -> None:
        self.queue = queue
        self.id = item_id
        self.renewal: Renewal | None = None
        # Set once it is acknowledged or released.
        self.is_settled = False
        # Set once its worker has given it up.
        self.is_interrupted = False
        # Why the handler's work may be undone even if it returns, such as a commit in doubt.
        self.unfinished: BaseException | None = None
        # The loss of the job lease, if the handler has seen it and so may have returned early.
        self.seen_loss: Exception | None = None
        self._connection = connection
        self._turn = Semaphore(connection.runtime)
        self._extension: Request | None = None

    async def reserve(self, limits: Limits) -> ExitStack:
        """Return a context within which `id` is current and does not change."""
        if not await self._turn.acquire((limits.deadline or self._connection.deadline()) - now()):
            raise timed_out("The request timed out behind an earlier one for the same job")
        with ExitStack() as stack:
            stack.callback(self._turn.release)
            try:
                if self._extension:
                    await self._send_extension(self._extension, limits)
            except AnkyloError as cause:
                # After a rejection the ID is unchanged, and the next request finds it invalid.
                if self._extension:
                    error = UnavailableError(f"Cannot complete the job's last extension: {cause}")
                    raise classified(error, kind_of(cause), cause._urls) from cause
            return stack.pop_all()

    def settle(self) -> None:
        self.is_settled = True
        if self.renewal:
            self.renewal.stop()

    async def extend(self, lease: float, limits: Limits) -> None:
        with await self.reserve(limits):
            path = path_of("queue", self.queue, self.id, **{"for": duration_text(lease)})
            key = secrets.token_hex(16)
            await self._send_extension(
                Request("PUT", path, "id", is_write=True, idempotency_key=key), limits
            )

    async def ack(self, limits: Limits) -> bool:
        with await self.reserve(limits):
            request = batch_write(op="delete", key=f"{self.queue}/{self.id}")
            response = await send(self._connection, request, limits)
            self.settle()
            return bool(response["results"][0]["deleted"])

    async def release(self, limits: Limits, reason: str | None, **options: object) -> bool:
        if reason:
            reason = reason.encode(errors="replace")[:1000].decode(errors="ignore")
        with await self.reserve(limits):
            path = path_of("queues", self.queue, "release")
            body = present(id=self.id, reason=reason, **options)
            was_held = True
            try:
                await send(
                    self._connection, Request("POST", path, "id", body, is_write=True), limits
                )
            except AnkyloError as error:
                if not has_code(error, "not_found"):
                    raise
                was_held = False
            self.settle()
            return was_held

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
    """A job that was taken. `job_id` is the same in every attempt, and `tries` counts from 1."""

    job_id: str
    value: Any
    tries: int
    # Why the job was last released.
    reason: str | None
    _delivery: Delivery = field(repr=False)

    @property
    def lost(self) -> bool:
        """In a handler, true once the job is cancelled or another worker may get it."""
        delivery = self._delivery
        delivery.seen_loss = delivery.renewal.loss() if delivery.renewal else None
        return delivery.seen_loss is not None


class Take:
    """Tags the attempts to take one job, so that the server releases the jobs of lost responses.

    Use a new one after a success, since a further attempt would release that job too.
    """

    def __init__(self, connection: Connection, queue: str, lease: float) -> None:
        self.sent = Instant()
        self._connection = connection
        self._queue = queue
        self._lease = lease
        self._name = secrets.token_hex(12)
        self._attempt_count = 0
        self._first_lost: Instant | None = None

    async def run(self, wait: float, is_unwanted: Callable[[], bool] = lambda: False) -> Job | None:
        def gives_up(error: AnkyloError) -> bool:
            if kind_of(error) not in ("overloaded", "diskFull"):
                self._first_lost = self._first_lost or self.sent
            return is_unwanted()

        connection = self._connection
        query = {"for": duration_text(self._lease), "wait": duration_text(wait or None), "limit": 1}
        path = path_of("queue", self._queue, "take", **query)
        limits = Limits(
            connection.deadline() + wait,
            wait_seconds=wait + _TAKE_PATIENCE_SECONDS,
            is_background=wait > 0,
            gives_up=gives_up,
        )
        taken = await send(connection, Request("POST", path, "items", prefer=self._tag), limits)
        for item in taken["items"]:
            delivery = Delivery(connection, self._queue, item["id"])
            return Job(item["jobId"], value_of(item), item["tries"], item.get("reason"), delivery)
        return None

    def _tag(self) -> str:
        self.sent = Instant()
        tag = f"take={self._name}.{self._attempt_count}"
        self._attempt_count += 1
        if self._first_lost:
            tag += f"; lost-ms={math.ceil(self._first_lost.elapsed() * 1000)}"
        return tag


def delivery_of(job: Job) -> Delivery:
    if not isinstance(job, Job):
        raise InvalidError("Invalid job: expected a handler's argument or the result of take()")
    return job._delivery
