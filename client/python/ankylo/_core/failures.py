"""The classification of failures, from which retries, workers, renewals and watches decide.

It matches client/core/failures.ts. The tests of both read tests/client/failure_cases.json.
"""

import re
from typing import Any, Literal, NamedTuple

from . import errors
from .clock import now
from .errors import AnkyloError


class Traits(NamedTuple):
    source: Literal["cluster", "path", "deadline", "caller"]
    scope: Literal["key", "shard", "cluster"]
    # What ends the failure: time or another node, free space, a repaired token or proxy, or
    # nothing. In the last case it is the request's result, and also settles earlier attempts.
    remedy: Literal["retry", "space", "access", "none"]
    # Whether a request can cause it on a healthy cluster, for example by being too slow.
    is_ambiguous: bool = False


KINDS = {
    "rejected": Traits("cluster", "key", "none"),
    "invalid": Traits("cluster", "key", "none"),
    "forbidden": Traits("cluster", "key", "access", is_ambiguous=True),
    "unauthorized": Traits("cluster", "cluster", "access", is_ambiguous=True),
    "quota": Traits("cluster", "key", "space"),
    "upgrading": Traits("cluster", "key", "retry"),
    "contended": Traits("cluster", "shard", "retry"),
    "noLeader": Traits("cluster", "shard", "retry"),
    "undecided": Traits("cluster", "shard", "retry", is_ambiguous=True),
    "notPrimary": Traits("cluster", "cluster", "retry"),
    "wrongScope": Traits("cluster", "cluster", "retry"),
    "overloaded": Traits("cluster", "cluster", "retry"),
    "diskFull": Traits("cluster", "cluster", "retry"),
    "unavailable": Traits("cluster", "cluster", "retry"),
    "serverError": Traits("cluster", "key", "retry", is_ambiguous=True),
    "unreachable": Traits("path", "cluster", "retry"),
    "blocked": Traits("path", "cluster", "access", is_ambiguous=True),
    "timeout": Traits("deadline", "key", "retry", is_ambiguous=True),
    "noToken": Traits("caller", "cluster", "access", is_ambiguous=True),
    "caller": Traits("caller", "key", "none"),
}

_KIND_BY_CODE = {
    "quota_exceeded": "quota",
    "lease_not_found": "rejected",
    "cancelled": "rejected",
    "upgrading": "upgrading",
    "contended": "contended",
    "no_leader": "noLeader",
    "outcome_unknown": "undecided",
    "standby": "notPrimary",
    "read_only": "notPrimary",
    "retry_scope_changed": "wrongScope",
}
# These statuses mean the same whoever sends them, and a gateway may have replaced the body.
_KIND_BY_STATUS = {
    408: "timeout",
    428: "wrongScope",
    429: "overloaded",
    500: "serverError",
    504: "timeout",
    507: "diskFull",
}
_ERROR_BY_CODE: dict[str, type[AnkyloError]] = {
    "not_unique": errors.NotUniqueError,
    "not_home": errors.NotHomeError,
    "conflicts_open": errors.ConflictsOpenError,
    "quota_exceeded": errors.QuotaExceededError,
    "cancelled": errors.RequestCancelledError,
    "key_not_found": errors.ConflictError,
    "lease_not_found": errors.GoneError,
    "delivery_lost": errors.GoneError,
    "lock_lost": errors.GoneError,
    "lease_limit_exceeded": errors.InvalidError,
}
# The exception for a refusal, and its kind if it comes from the cluster.
_REFUSAL_BY_STATUS: dict[int, tuple[type[AnkyloError], str]] = {
    401: (errors.DeniedError, "unauthorized"),
    403: (errors.DeniedError, "forbidden"),
    409: (errors.ConflictError, "rejected"),
    410: (errors.GoneError, "rejected"),
    412: (errors.ConflictError, "rejected"),
    428: (errors.UnavailableError, "wrongScope"),
}


def classified(error: AnkyloError, kind: str, urls: tuple[str, ...] = ()) -> AnkyloError:
    error._kind = kind
    error._urls = urls or error._urls
    return error


def kind_of(error: BaseException | None) -> str:
    return error._kind if isinstance(error, AnkyloError) else "caller"


def traits_of(error: BaseException | None) -> Traits:
    return KINDS[kind_of(error)]


def has_code(error: AnkyloError, *codes: str) -> bool:
    """Return whether the cluster itself, and not a gateway, has responded with one of the codes."""
    return error.problem.get("code") in codes and traits_of(error).source == "cluster"


def timed_out(message: str) -> AnkyloError:
    """Return the error for a request that was not sent, because its time had run out."""
    return classified(errors.UnavailableError(message), "timeout")


def is_cluster_problem(content_type: str, body: dict[str, Any]) -> bool:
    """Distinguish a node's error from a proxy's. The body is empty unless it was a JSON object."""
    has_problem_type = "problem+json" in content_type
    if not body:
        return has_problem_type
    if not re.fullmatch("[a-z_]+", str(body.get("code"))):
        return False
    # API gateways send JSON with codes too, but do not call their explanation `detail`.
    return has_problem_type or not re.search("(?i)message|msg|error|description", " ".join(body))


def error_of(
    problem: dict[str, Any], *, is_write: bool = False, is_from_cluster: bool = True
) -> AnkyloError:
    """Return the classified exception for an error response."""
    status, code = problem["status"], str(problem.get("code"))
    refusal, refusal_kind = _REFUSAL_BY_STATUS.get(status, (errors.InvalidError, "invalid"))
    if code in _ERROR_BY_CODE:
        create = _ERROR_BY_CODE[code]
    elif code == "refused" and "lease" in problem:
        create = errors.InvalidError
    elif status < 500 and status not in (408, 429):
        create = refusal
    elif is_write and not (problem.get("retryable") and is_from_cluster):
        create = errors.UnknownOutcomeError
    else:
        create = errors.ServerError if status == 500 else errors.UnavailableError

    kind = _KIND_BY_STATUS.get(status)
    if is_from_cluster:
        kind = _KIND_BY_CODE.get(code) or kind
        fallback = refusal_kind if status < 500 else "unavailable"
    else:
        fallback = "blocked" if status < 500 else "unreachable"
    return classified(create(problem.get("detail", f"Status {status}"), problem), kind or fallback)


class FaultTolerance:
    """The rule by which workers, renewals, lock waiters and watches continue after a failure."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._refused_since: float | None = None

    def reset(self) -> None:
        self._refused_since = None

    def tolerates(self, error: BaseException) -> bool:
        """Return False for a request's result, and once access was refused for a whole timeout."""
        remedy = traits_of(error).remedy
        if remedy != "access":
            self.reset()
            return remedy != "none"
        if self._refused_since is None:
            self._refused_since = now()
        return now() - self._refused_since <= self._timeout
