"""Propagates the program's OpenTelemetry span to the node, in W3C's `traceparent` header.

The package is never imported here: a program that has not imported it has no span.
"""

import sys
from contextvars import ContextVar
from typing import Any

# The span that a background task has inherited from the call that started it.
_inherited: ContextVar[object] = ContextVar("ankylo_inherited_span", default=None)


def traceparent(*, only_sampled: bool = False) -> str | None:
    """Return the header for the current span, if there is one."""
    span = _current_span()
    if span is None or span is _inherited.get():
        return None
    context = span.get_span_context()
    if not context.is_valid or (only_sampled and not context.trace_flags.sampled):
        return None
    return f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"


def leave_trace() -> None:
    """Keep the requests of a long-lived task out of the trace in which it was started."""
    if (span := _current_span()) is not None:
        _inherited.set(span)


def _current_span() -> Any:
    module = sys.modules.get("opentelemetry.trace")
    # Another thread may still be importing it.
    get = module and getattr(module, "get_current_span", None)
    return get() if get else None
