"""The fields whose stored text the server would compare differently than Python its values.

Stored JSON names no types, so the server cannot tell `Decimal("9.90")` from the string "9.90". A
client can, once it has encoded or decoded such a value, and then refuses to compare that field.
"""

import json
import re
from collections.abc import Iterable
from datetime import datetime, time, timedelta
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from numbers import Number
from os.path import commonprefix
from typing import Literal, NamedTuple

from .errors import InvalidError

# Their text is the same for equal values, but has another order.
UNORDERED_TYPES = (timedelta, IPv4Address, IPv4Network, IPv6Address, IPv6Network)
_EXAMPLE_COUNT_MAX = 3000
_SEGMENT = re.compile(r'"(?:\\.|[^"\\])*"|[^."]+')

Use = Literal["order", "equality", "comparison"]
"""Sorting and totals, a test for equality with an encoded object, or any other typed condition."""


class Scope(NamedTuple):
    """The keys that a call compares."""

    prefix: str
    start: str | None = None
    end: str | None = None

    def has(self, key: str) -> bool:
        is_before_end = self.end is None or key < self.end
        return key.startswith(self.prefix) and key >= (self.start or "") and is_before_end

    def is_beside(self, key: str) -> bool:
        """Return whether its keys are in the folder of this one, and so probably of one kind."""
        folder = _folder_of(self.prefix or commonprefix([self.start or "", self.end or ""]))
        return folder != "" and folder == _folder_of(key)


def order_loss(value: object, text: str) -> str | None:
    """Return why an object's text does not sort as the object does, and the remedy."""
    if isinstance(value, Number):
        return "as text, 9.90 is above 100 and differs from 9.9. Store integers, such as cents"
    if isinstance(value, UNORDERED_TYPES):
        return "as text, 9 is above 10. Store a number"
    is_local = isinstance(value, datetime | time) and value.utcoffset()
    if is_local and re.search(r"[+-](?!00:?00)\d\d:?\d\d(:\d\d)?$", text):
        return "as text, it does not sort by its time zone. Store it in UTC"
    return None


class TextFields:
    """Keeps one example for each field, folder and use. Any thread may call it."""

    def __init__(self) -> None:
        # A key and an explanation, by the path, the use that is lost, and the key's folder.
        self._examples: dict[tuple[tuple[str, ...], Use, str], tuple[str, str]] = {}

    def add(self, key: str, path: Iterable[object], lost: Iterable[Use], explanation: str) -> None:
        if len(self._examples) >= _EXAMPLE_COUNT_MAX:
            self._examples = dict(list(self._examples.copy().items())[_EXAMPLE_COUNT_MAX // 2 :])
        names, folder = _without_positions(map(str, path)), _folder_of(key)
        for use in lost:
            self._examples[names, use, folder] = key, explanation

    def refusal(self, use: Use, field: str, scope: Scope) -> InvalidError | None:
        """Return the error for a use of a field, if an example shows that it is lost."""
        if not self._examples:
            return None
        wanted = _path_of(field)
        for (path, lost, _), (key, explanation) in self._examples.copy().items():
            # The whole values of a folder often differ in type, as those of settings do.
            if (path, lost) == (wanted, use) and (
                scope.has(key) or (path and scope.is_beside(key))
            ):
                verb = "sort or total" if use == "order" else "compare"
                return InvalidError(f"Cannot {verb} {field!r}, which is {explanation}")
        return None

    def forget(self, field: str, scope: Scope) -> None:
        """Drop the examples of a field that no longer has text."""
        wanted = _path_of(field)
        for name, (key, _) in self._examples.copy().items():
            if name[0] == wanted and scope.has(key):
                self._examples.pop(name, None)


def _path_of(field: str) -> tuple[str, ...]:
    segments = _SEGMENT.findall(field)
    return _without_positions(map(_unquoted, segments))


def _unquoted(segment: str) -> str:
    try:
        return str(json.loads(segment)) if segment[0] == '"' else segment
    except ValueError:
        return segment


def _folder_of(key: str) -> str:
    return key[: max(key.rfind("/"), key.rfind(":")) + 1]


def _without_positions(segments: Iterable[str]) -> tuple[str, ...]:
    """A path covers all elements of an array, whether or not it selects one."""
    return tuple(one for one in segments if not one.isdecimal())
