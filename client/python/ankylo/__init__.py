"""The blocking client for Ankylo. `ankylo.asyncio` has the same interface for asyncio."""

from ._blocking import Atomic, Client, Lease, Lock, Queue, Transaction, Watch, Worker
from ._core.clock import Duration
from ._core.commit import AddedJob, CommitResult, Fence
from ._core.delivery import Job
from ._core.errors import (
    AnkyloError,
    ConflictError,
    ConflictsOpenError,
    DeniedError,
    GoneError,
    InvalidError,
    NotHomeError,
    NotUniqueError,
    QuotaExceededError,
    ServerError,
    UnavailableError,
    UnknownOutcomeError,
)
from ._core.events import Change
from ._core.queue import QueueStats
from ._core.wire import Condition, Entry

__version__ = "0.5.0"

__all__ = [
    "AddedJob",
    "AnkyloError",
    "Atomic",
    "Change",
    "Client",
    "CommitResult",
    "Condition",
    "ConflictError",
    "ConflictsOpenError",
    "DeniedError",
    "Duration",
    "Entry",
    "Fence",
    "GoneError",
    "InvalidError",
    "Job",
    "Lease",
    "Lock",
    "NotHomeError",
    "NotUniqueError",
    "Queue",
    "QueueStats",
    "QuotaExceededError",
    "ServerError",
    "Transaction",
    "UnavailableError",
    "UnknownOutcomeError",
    "Watch",
    "Worker",
]
