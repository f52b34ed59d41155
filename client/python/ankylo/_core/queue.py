"""The methods of a queue."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from .call import Limits, Request, send
from .clock import Duration, seconds
from .commit import AddedJob, Atomic, queue_name
from .connection import Connection
from .delivery import Job, Take, delivery_of
from .errors import AnkyloError, UnavailableError
from .failures import has_code
from .wire import addressable, duration_text, path_of
from .worker import ErrorHandler, Handler, Worker


@dataclass(frozen=True)
class QueueStats:
    """The number of jobs in each state."""

    ready: int
    delayed: int
    leased: int
    dead: int


class Queue:
    """A work queue with at-least-once delivery."""

    def __init__(self, connection: Connection, name: str) -> None:
        self.name = queue_name(name)
        self._connection = connection

    @property
    def dead(self) -> "Queue":
        """The queue of the jobs that have used all their attempts."""
        return Queue(self._connection, f"{self.name}/dead")

    async def add(
        self,
        value: object,
        *,
        job_id: str | None = None,
        replace: bool = False,
        delay: Duration | None = None,
        due: datetime | None = None,
        attempts: int | None = None,
        backoff: Duration | Sequence[Duration] | None = None,
    ) -> AddedJob:
        """Add a job. One with the same `job_id` that waits or runs is kept, unless `replace`."""
        atomic = Atomic(self._connection).enqueue(
            self,
            value,
            job_id=job_id,
            replace=replace,
            delay=delay,
            due=due,
            attempts=attempts,
            backoff=backoff,
        )
        return (await atomic.commit()).jobs[0]

    def work(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        lease: Duration = 30,
        on_error: ErrorHandler | None = None,
    ) -> Worker:
        """Start a worker. It acknowledges a job if the handler returns, and else releases it."""
        return Worker(self._connection, self.name, handler, concurrency, lease, on_error)

    async def take(self, *, lease: Duration = 30, wait: Duration = 0) -> Job | None:
        """Take the next job. It is delivered again unless it is settled or extended in time."""
        return await Take(self._connection, self.name, seconds(lease)).run(seconds(wait))

    async def ack(self, job: Job) -> bool:
        """Delete a finished job. Return False if its delivery had already ended."""
        return await delivery_of(job).ack(Limits(self._connection.deadline()))

    async def release(
        self,
        job: Job,
        *,
        reason: str | None = None,
        delay: Duration | None = None,
        dead: bool = False,
    ) -> bool:
        """Fail an attempt, or with `dead` all. Return False if the delivery had already ended."""
        delivery, limits = delivery_of(job), Limits(self._connection.deadline())
        delivery.unfinished = UnavailableError("The handler could not release its job")
        return await delivery.release(limits, reason, delay=duration_text(delay), dead=dead)

    async def extend(self, job: Job, lease: Duration = 30) -> None:
        """Renew the lease of a job from `take`, or raise GoneError."""
        await delivery_of(job).extend(seconds(lease), Limits(self._connection.deadline()))

    async def cancel(self, job_id: str, *, if_waiting: bool = False) -> bool:
        """Delete a job, and return whether it existed. `if_waiting` may raise ConflictError."""
        state = "waiting" if if_waiting else None
        path = path_of("queues", self.name, "jobs", addressable(job_id, "job ID"), state=state)
        try:
            await send(self._connection, Request("DELETE", path, "state", is_write=True))
        except AnkyloError as error:
            if has_code(error, "not_found"):
                return False
            raise
        return True

    async def stats(self) -> QueueStats:
        """Count the jobs. The server caches parts of counts above 10,000."""
        found = await send(self._connection, Request("GET", path_of("queue", self.name), "ready"))
        return QueueStats(found["ready"], found["delayed"], found["leased"], found["dead"])
