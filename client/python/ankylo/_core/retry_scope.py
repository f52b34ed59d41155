"""Keeps the retries of a write from being applied by a second cluster.

Each attempt names a retry scope. A cluster in another scope returns the recorded result if it has
one, and otherwise refuses. The write then moves to that scope only if no earlier attempt is in
doubt. A write that knows no scope asks for one, and is not executed until it names it.
"""

import logging
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass

from .clock import now
from .errors import AnkyloError, UnknownOutcomeError
from .failures import classified, kind_of, traits_of

_HEADER = "ankylo-retry-scope"
# A proxy may first have sent an attempt elsewhere, if a promotion overtakes it by more than this.
_TRANSIT_SECONDS_MAX = 1
_HIDDEN_SECONDS = 60
_MOVE_COUNT_MAX = 4


@dataclass
class KnownScope:
    """The scope in which the new writes of a token begin."""

    id: str | None = None
    # Until then, writes do not ask for a scope, because a proxy has removed it from a response.
    hidden_until: float = -math.inf


class ScopedWrite:
    """The attempts of one write."""

    def __init__(self, known: KnownScope, url_count: int) -> None:
        # The error with which the write ends, once a cluster has refused it while in doubt.
        self.outcome: AnkyloError | None = None
        self._known = known
        self.scope = known.id
        # The scope that the last response has named.
        self._stated: str | None = None
        self._sent_at = 0.0
        self._is_asking = False
        self._is_in_doubt = False
        self._move_count = 0
        self._refusals_left = url_count

    @property
    def is_stranded(self) -> bool:
        """Whether the last response came from a cluster that cannot know an attempt in doubt."""
        return self._stated is not None and self._is_in_doubt

    def begin_attempt(self, headers: dict[str, str], preferences: list[str]) -> None:
        self._sent_at = now()
        self._stated = None
        self._is_asking = not self.scope and self._sent_at >= self._known.hidden_until
        if self.scope:
            headers[_HEADER] = self.scope
        elif self._is_asking:
            preferences.append("retry-scope")

    def received(self, headers: Mapping[str, str]) -> None:
        if text := headers.get(_HEADER):
            age = re.search(r"; age=(\d+)", text)
            began_at = now() - int(age[1]) / 1000 if age else -math.inf
            self._known.id = self._stated = text.split(";")[0]
            if self.scope and began_at > self._sent_at + _TRANSIT_SECONDS_MAX:
                self._is_in_doubt = True

    def failed(self, error: AnkyloError) -> bool:
        """Return True if the write has changed its scope, and should be sent again at once."""
        if isinstance(error, UnknownOutcomeError):
            self._is_in_doubt |= not self._is_asking
            # The cluster may be gone. Writes that only ask for its scope can move to a successor.
            if not error.problem.get("code"):
                self._known.id = None
            # Without a scope, another cluster would execute a retry.
            if self._is_in_doubt and self.scope is None:
                raise _unknown_outcome(error)
        if self._stated is None:
            if error.problem.get("status") != 428:
                return False
            self._known.hidden_until = now() + _HIDDEN_SECONDS
            logging.getLogger("ankylo").warning(
                "retry_scope_hidden: A proxy hides the response header Ankylo-Retry-Scope, "
                "so a write whose outcome is unknown is not retried"
            )
        elif kind_of(error) != "wrongScope":
            # Such a failure says nothing about an attempt on another cluster.
            if traits_of(error).remedy != "retry" and self.is_stranded:
                raise _unknown_outcome(error)
            return False
        elif self._is_in_doubt:
            # Another URL may still lead to the original cluster.
            self.outcome = _unknown_outcome(error)
            self._refusals_left -= 1
            if self._refusals_left < 0:
                raise self.outcome
            return False
        self.scope = self._stated or self.scope
        self._move_count += 1
        return self._move_count <= _MOVE_COUNT_MAX


def _unknown_outcome(cause: AnkyloError) -> AnkyloError:
    error = UnknownOutcomeError(
        "The write may or may not have been applied: an attempt got no response, and the cluster "
        "that responds now may not know its outcome. Read the data before you repeat the write",
        {"status": 504, "code": "outcome_unknown"},
    )
    return classified(error, "unreachable", cause._urls)
