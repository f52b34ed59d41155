"""Turns SIGTERM and Ctrl-C into a shutdown, and passes them on to the program's own handlers."""

import signal
from collections.abc import Callable
from dataclasses import dataclass
from types import FrameType
from typing import Any

from .clock import now
from .errors import InvalidError
from .processes import per_process

_SIGNALS = (signal.SIGINT, signal.SIGTERM)


class Shutdown:
    """Handles signals during a `with` block. Blocks may overlap, and end in any order."""

    def __init__(self, grace: float, on_signal: Callable[[], object]) -> None:
        self._grace = grace
        self._on_signal = on_signal
        # The end of the grace period, once a signal has arrived.
        self.deadline: float | None = None
        # What the previous handler has raised. It is delayed until the end of the block, because
        # `sys.exit()` in that handler would otherwise cut the grace period short.
        self._raised: BaseException | None = None

    def __enter__(self) -> "Shutdown":
        _shutdowns().add(self)
        try:
            for number in _SIGNALS:
                signal.signal(number, _Handler(self, signal.getsignal(number)))
        except ValueError as error:
            _shutdowns().discard(self)
            message = "Cannot handle signals outside the main thread: use join() and stop()"
            raise InvalidError(message) from error
        return self

    def __exit__(self, *_: object) -> None:
        _shutdowns().discard(self)
        for number in _SIGNALS:
            # A handler that the program has installed since then stays.
            handler = signal.getsignal(number)
            while isinstance(handler, _Handler) and handler.shutdown not in _shutdowns():
                handler = signal.SIG_DFL if handler.previous is None else handler.previous
                signal.signal(number, handler)
        if self._raised:
            raise self._raised

    def _receive(self, pass_on: Callable[[], object]) -> None:
        grace = max(one._grace for one in _shutdowns().copy()) if self.deadline is None else 0
        self.deadline = now() + grace
        self._on_signal()
        try:
            pass_on()
        except BaseException as error:
            self._raised = self._raised or error


_shutdowns = per_process(set[Shutdown])


@dataclass(frozen=True, eq=False)
class _Handler:
    """A link in a chain of handlers. It outlives its block in a forked child, or below another."""

    shutdown: Shutdown
    previous: Any

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if self.shutdown in _shutdowns():
            self.shutdown._receive(lambda: self._pass_on(number, frame))
        else:
            self._pass_on(number, frame)

    def _pass_on(self, number: int, frame: FrameType | None) -> None:
        if _shutdowns() and _is_default(self.previous):
            return
        if callable(self.previous):
            self.previous(number, frame)
        elif self.previous != signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)


def _is_default(handler: object) -> bool:
    """Return whether a handler only ends the program at once, which a shutdown replaces."""
    # Since Python 3.11, `asyncio.run` installs one that cancels the main task.
    is_of_asyncio = getattr(getattr(handler, "func", None), "__module__", "") == "asyncio.runners"
    return is_of_asyncio or handler is signal.default_int_handler or not callable(handler)
