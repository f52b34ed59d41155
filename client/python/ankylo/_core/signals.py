"""Tells every worker in `run` of SIGTERM and Ctrl-C."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .errors import InvalidError
from .processes import per_process
from .runtime import Event

_listeners = per_process(list[tuple[Event, Event]])
_previous_handlers: dict[int, Any] = {}


@contextmanager
def stop_signals() -> Iterator[tuple[Event, Event]]:
    """Return events for the first and the second signal, and restore the handlers afterwards."""
    events, listeners = (Event(), Event()), _listeners()
    for number in (signal.SIGINT, signal.SIGTERM):
        try:
            previous = signal.signal(number, _handle)
        except ValueError as error:
            message = "Cannot handle signals outside the main thread: use join() and stop()"
            raise InvalidError(message) from error
        if previous is not _handle:
            _previous_handlers[number] = signal.SIG_DFL if previous is None else previous
    listeners.append(events)
    try:
        yield events
    finally:
        listeners.remove(events)
        if not _listeners():
            _restore()


def _handle(number: int, _frame: object) -> None:
    for first, second in _listeners():
        (second if first.is_set else first).set()
    if not _listeners():
        # A forked child has inherited this handler, but no worker.
        _restore()
        os.kill(os.getpid(), number)


def _restore() -> None:
    for number, handler in _previous_handlers.items():
        signal.signal(number, handler)
