"""The state of a job or a queue."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal

from .call import Request, send
from .connection import Connection
from .errors import AnkyloError
from .failures import has_code
from .values import value_of
from .wire import path_of, queue_name, text, time_of

JobState = Literal["ready", "delayed", "running", "dead"]


@dataclass(frozen=True)
class JobStatus:
    job_id: str
    value: Any
    state: JobState
    tries: int
    # When it is or was ready or, for a running job, when its lease ends.
    due: datetime
    # Why it was last released.
    reason: str | None = None


@dataclass(frozen=True)
class QueueStats:
    """The number of jobs in each state, and the age of the oldest ready one."""

    ready: int
    delayed: int
    running: int
    dead: int
    oldest_age: timedelta


async def status_of(connection: Connection, queue: str, job_id: str) -> JobStatus | None:
    path = path_of("queues", queue_name(queue), "jobs", text(job_id, "job ID"))
    try:
        found = await send(connection, Request("GET", path, "state"))
    except AnkyloError as error:
        if has_code(error, "not_found"):
            return None
        raise
    value, due = connection.codec.decoded(queue_name(queue), value_of(found)), time_of(found["due"])
    return JobStatus(job_id, value, found["state"], found["tries"], due, found.get("reason"))


async def stats_of(connection: Connection, queue: str) -> QueueStats:
    found = await send(connection, Request("GET", path_of("queue", queue_name(queue)), "ready"))
    age = timedelta(milliseconds=found["oldestAgeMs"] or 0)
    return QueueStats(found["ready"], found["delayed"], found["leased"], found["dead"], age)
