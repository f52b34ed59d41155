"""Keeps sockets, mutexes and work in progress with the process that began them.

Threads end at a fork, but gevent's greenlets continue in the child. So the blocking runtime checks
the process around everything that can switch greenlets.
"""

import os
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


class Forked(BaseException):
    """Ends the child's copy of a call or of background work. It must release nothing."""


def require_process(pid: int) -> None:
    if pid != os.getpid():
        raise Forked("This call began before a fork, and continues only in the parent")


def after_fork(callback: Callable[[], object]) -> None:
    """Call a function in each child, in the thread or greenlet that has forked."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=callback)


def per_process(create: Callable[[], T]) -> Callable[[], T]:
    """Give a forked child its own value. It keeps its parent's, so that no finalizer runs."""
    values: dict[int, T] = {}

    def own() -> T:
        pid = os.getpid()
        return values[pid] if pid in values else values.setdefault(pid, create())

    return own
