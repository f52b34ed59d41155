"""Durations, clocks and backoff."""

import math
import random
import sys
import time
from datetime import timedelta

from .errors import InvalidError

Duration = timedelta | float
"""A `timedelta`, or a number of seconds."""

# Independent of the program's seed, and different in each forked process.
jitter = random.SystemRandom().uniform
# A test that freezes time does not stop the server, so timeouts and renewals use the real clocks.
_FREEZEGUN = "freezegun.api"


def now() -> float:
    return time.monotonic() if time.monotonic.__module__ != _FREEZEGUN else _real("monotonic")


def wall_time() -> float:
    return time.time() if time.time.__module__ != _FREEZEGUN else _real("time")


def _real(clock: str) -> float:
    return float(getattr(sys.modules[_FREEZEGUN], f"real_{clock}")())


class Instant:
    """A moment on both clocks: the monotonic one may stand still while the machine is suspended."""

    def __init__(self) -> None:
        self._monotonic = now()
        self._wall = wall_time()

    def elapsed(self) -> float:
        return max(now() - self._monotonic, wall_time() - self._wall)


def seconds(duration: Duration, minimum: float = 0) -> float:
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    # A larger number is a timestamp that was mistaken for a duration.
    if isinstance(value, int | float) and not isinstance(value, bool) and minimum <= value < 1e9:
        return value
    raise InvalidError(f"Expected a timedelta or seconds, {minimum} s to 31 years: {duration!r}")


def seconds_or_forever(duration: Duration | None) -> float:
    return math.inf if duration is None else seconds(duration)


def backoff(failure_count: int = 4) -> float:
    """Return the pause before a retry. It stops growing after four failures."""
    return jitter(0, min(0.25, 0.02 * 2 ** min(failure_count, 4)))
