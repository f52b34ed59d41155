"""The exceptions, one for each error code."""

from typing import Any, ClassVar


class AnkyloError(Exception):
    """The base of all errors. `problem` is the server's response, with a more specific `code`."""

    code: ClassVar[str]
    # The classification in `failures.py`, and the URLs of the client that met the failure.
    _kind = "caller"
    _urls: tuple[str, ...] = ()

    def __init__(self, message: str, problem: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.problem = problem or {}


class ConflictError(AnkyloError):
    """A condition did not hold."""

    code = "conflict"


class NotUniqueError(AnkyloError):
    """Another key has the value in a unique index."""

    code = "not_unique"


class NotHomeError(AnkyloError):
    """A linked cluster takes the writes of this key."""

    code = "not_home"


class ConflictsOpenError(AnkyloError):
    """The key has too many unresolved conflicts between linked clusters."""

    code = "conflicts_open"


class InvalidError(AnkyloError):
    """The call can never succeed as it is."""

    code = "invalid"


class DeniedError(AnkyloError):
    """The token is missing, has expired or lacks a permission."""

    code = "denied"


class QuotaExceededError(AnkyloError):
    """The keys under a prefix have reached their quota."""

    code = "quota_exceeded"


class GoneError(AnkyloError):
    """A version is no longer retained, or a lease, a lock or the delivery of a job has ended."""

    code = "gone"


class UnavailableError(AnkyloError):
    """Nothing was applied, and every attempt until the timeout failed."""

    code = "unavailable"


class UnknownOutcomeError(AnkyloError):
    """The write may have been applied. Read the data before you repeat it."""

    code = "unknown"


class ServerError(AnkyloError):
    """The server is at fault."""

    code = "failed"
