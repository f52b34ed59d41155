"""The exceptions, one for each error code."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, ClassVar
from weakref import WeakKeyDictionary


class AnkyloError(Exception):
    """The base of all errors. `problem` is the server's response, with a more specific `code`."""

    code: ClassVar[str] = "failed"
    # The classification in `failures.py`, and the URLs of the client that met the failure.
    _kind = "caller"
    _urls: tuple[str, ...] = ()

    def __init_subclass__(cls, code: str = "") -> None:
        cls.code = code or cls.code

    def __init__(self, message: str, problem: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.problem = problem or {}


class ConflictError(AnkyloError, code="conflict"):
    """A condition did not hold."""


class NotUniqueError(AnkyloError, code="not_unique"):
    """Another key has the value in a unique index."""


class NotHomeError(AnkyloError, code="not_home"):
    """A linked cluster takes the writes of this key."""


class ConflictsOpenError(AnkyloError, code="conflicts_open"):
    """The key has too many unresolved conflicts between linked clusters."""


class InvalidError(AnkyloError, code="invalid"):
    """The call can never succeed as it is."""


class NotFoundError(InvalidError, code="not_found"):
    """The key, or whatever else the path of a `request` names, does not exist."""


class DeniedError(AnkyloError, code="denied"):
    """The token is missing, has expired or lacks a permission."""


class QuotaExceededError(AnkyloError, code="quota_exceeded"):
    """The keys under a prefix have reached their quota."""


class GoneError(AnkyloError, code="gone"):
    """A version is no longer retained, or a lease, a lock or the delivery of a job has ended."""


class RequestCancelledError(AnkyloError, code="cancelled"):
    """An administrator has cancelled the call. Nothing was applied."""


class UnavailableError(AnkyloError, code="unavailable"):
    """Nothing was applied, and every attempt until the timeout failed."""


class UnknownOutcomeError(AnkyloError, code="unknown"):
    """The write may have been applied. Read the data before you repeat it."""


class ServerError(AnkyloError, code="failed"):
    """The server is at fault."""


# For a failure that has ended a session, the function that leaves its report to the next call.
on_ignored: WeakKeyDictionary[AnkyloError, Callable[[], None]] = WeakKeyDictionary()


def ignore_failure(error: AnkyloError) -> None:
    """Drop a failure that the program never sees. If it ended the session, a later call says so."""
    if defer := on_ignored.get(error):
        defer()


@contextmanager
def ignoring_failure() -> Iterator[None]:
    try:
        yield
    except AnkyloError as error:
        ignore_failure(error)
