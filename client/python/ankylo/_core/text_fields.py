"""Refuses to compare a field whose text may stand for a type with another order.

Stored JSON names no types, so the server cannot tell `Decimal("9.90")` from the string "9.90". A
client with `encode` therefore reads texts of each field that a call compares, and judges by their
form. If the field has one type, any text shows it. Further reads cover mixed fields. They take the
texts that may be numbers, or those at the other end of the field's order.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from ipaddress import ip_interface
from itertools import chain, pairwise
from numbers import Number
from typing import Any, Literal

from .call import Limits, Request, send
from .connection import Connection
from .errors import InvalidError
from .failures import has_code
from .values import ORDERED_SIGNS, Codec, Condition, Position, compared_value
from .wire import Json, path_of, split_fields, time_of

Use = Literal["order", "number", "datetime", "date", "time"]
"""A sort or extreme; a sum or a condition with a number; a comparison with one of those types."""

_SAMPLE_COUNT = 20
_NUMERAL_PAGE_COUNT = 1000
_NUMBER = re.compile(r"-?([0-9]+([./][0-9]+)?(E[+-][0-9]+)?|Infinity|NaN)")
_DURATION = re.compile(r"-?P(?=.*[0-9])([0-9]+Y)?([0-9]+D)?(T([0-9.]+[HMS])+)?")
_CLOCK = r"\d\d:\d\d:\d\d(\.\d+)?"
_OFFSET = r"[+-]\d\d:?\d\d(:\d\d)?"
_DATETIME = re.compile(rf"\d{{4}}-\d\d-\d\d[T ]{_CLOCK}(Z|{_OFFSET})?")
_LOCAL_TIME = re.compile(rf"{_CLOCK}(Z|{_OFFSET})|[\d-]{{10}}[T ]{_CLOCK}(?!\+00:?00$){_OFFSET}")
_DATE_OR_CLOCK = re.compile(r"\d{4}-\d\d-\d\d|\d\d:\d\d")
_OTHER_FORMAT = "a datetime has another format or time zone. Write the values again"
# A key's segments and the results of nocase() are always text.
_TEXT_ONLY = ("/", "nocase(")


@dataclass(frozen=True)
class Selection:
    """The entries that a call compares."""

    connection: Connection
    # The parameters that give the range, and its version.
    bounds: Json
    where: Sequence[Condition]
    limits: Limits | None = None
    # The parameters `order` and `after` of a sorted page, and conditions that end it.
    position: Json | None = None
    extent: Sequence[Condition] = ()

    async def require(self, uses: Iterable[tuple[Use, str]], others: Iterable[str] = ()) -> None:
        """Raise InvalidError if the text of a field does not allow its use.

        `others` are further fields that may have text, which their conditions would hide.
        """
        codec = self.connection.codec
        pending = [one for one in dict.fromkeys(uses) if not one[1].startswith(_TEXT_ONLY)]
        while pending and codec.encode:
            use, field = pending.pop(0)
            # A field that has passed has no text that its conditions could hide.
            unchecked = {*others, *(name for _, name in pending)}
            widened = [_widened(one, field, unchecked, codec) for one in self.where]
            selection, texts = await replace(self, where=widened)._examined(use, field)
            for text, reason in _losses(use, texts, codec):
                if use == "order" and text.isdigit() and await selection._is_code(field):
                    break
                raise InvalidError(
                    f"Cannot compare {field!r}, which holds text such as {text!r}: {reason}. To "
                    "compare it as text, use a str operand, nocase(), or a client without encode"
                )

    async def _examined(self, use: Use, field: str) -> tuple["Selection", set[str]]:
        """Read the texts of this selection or, if that exceeds a limit, of its whole range."""
        with suppress(InvalidError):
            return self, await self._texts(use, field)
        whole = replace(self, where=(), position={}, extent=())
        try:
            return whole, await whole._texts(use, field)
        except InvalidError as error:
            if not has_code(error, "query_too_large"):
                raise
            raise InvalidError(
                f"Cannot check the text of {field!r}. Create an index that begins with that field, "
                f"or use a client without encode. The cause: {error}",
                error.problem,
            ) from error

    async def _texts(self, use: Use, field: str) -> set[str]:
        """Return the texts that decide whether a field allows a use."""
        any_text, sample = [(field, ">=", "")], {"limit": _SAMPLE_COUNT}
        position = {"order": f"-{field}"} if self.position is None else self.position
        texts, cursor = await self._page(field, any_text, position | sample)
        if not cursor or (use == "order" and len(_words_in(texts)) > 1):
            return texts
        if use != "number" and self.position is None:
            return texts | (await self._page(field, any_text, {"order": field} | sample))[0]
        if use != "number" and not _words_in(texts):
            return texts
        # This range has every finite numeral, but not the placeholders "", "-" and "n/a".
        numerals = [(field, ">=", "-0"), (field, "<", ":")]
        query = {**(self.position or {}), "limit": _NUMERAL_PAGE_COUNT}
        found, cursor = await self._page(field, numerals, query)
        # In an order, a page of words that begin with digits makes the field text.
        while use == "number" and cursor and not any(map(_order_loss, found)):
            found, cursor = await self._page(field, numerals, query | {"cursor": cursor})
        if use == "number":
            found |= (await self._page(field, [(field, "in", ["Infinity", "NaN"])], query))[0]
        return texts | found

    async def _page(
        self, field: str, where: Sequence[Condition], query: Json
    ) -> tuple[set[str], str | None]:
        page = await self._read(where, "entries", {**query, "select": field})
        return set(_texts_in([one.get("value") for one in page["entries"]])), page["cursor"]

    async def _is_code(self, field: str) -> bool:
        """Return whether digits sort alike as text and as numbers, as postal codes do."""
        try:
            found = await self._read([(field, "is not", None)], "groups", {"group": field})
        except InvalidError:
            return False
        values = [one["value"] for one in found["groups"]]
        if any(isinstance(one, str) and not _NUMBER.fullmatch(one) for one in values):
            return True
        are_digits = all(isinstance(one, str) and one.isdigit() for one in values)
        return are_digits and len(set(map(len, values))) == 1

    async def _read(self, where: Sequence[Condition], part: str, query: Json) -> Any:
        texts = self.connection.codec.conditions([*self.where, *self.extent, *where])
        path = path_of("kv", **self.bounds, where=list(dict.fromkeys(texts)), **query)
        request = Request("GET", path, part, hides_warnings=True)
        return await send(self.connection, request, self.limits)


def require_distinct(groups: Iterable[object]) -> None:
    """Raise InvalidError if text has split equal values, such as 9.9 and 9.90, into two groups."""
    seen: dict[object, object] = {}
    for group in groups:
        if (other := seen.setdefault(_meaning_of(group), group)) != group:
            raise InvalidError(
                f"Cannot group by {other!r} and {group!r}, which may be one value. Store integers "
                "and times in UTC. To group the text, use a client without encode"
            )


def uses_of(where: Iterable[Condition], codec: Codec) -> Iterator[tuple[Use, str]]:
    """Yield what valid conditions need of their fields. A `str` operand compares text."""
    for condition in where:
        if isinstance(condition, Mapping):
            yield from uses_of(chain(*condition.values()), codec)
            continue
        field, operator, operand = condition
        for one in operand if isinstance(operand, list | tuple | set | frozenset) else [operand]:
            encoded = codec.field([one])["value"][0]
            if isinstance(encoded, Number) and not isinstance(encoded, bool):
                yield "number", field
            elif use := _time_use(one, operator):
                yield use, field


def uses_in_position(order: str, after: Position | None) -> list[tuple[Use, str]]:
    """Return what the dates and times of a position need. The order's check covers numbers."""
    pairs = zip(split_fields(order), after or (), strict=False)
    return [(use, name.removeprefix("-")) for name, one in pairs if (use := _time_use(one, ">"))]


def _time_use(operand: object, operator: str) -> Use | None:
    value = compared_value(operand, is_ordered=operator in ORDERED_SIGNS)
    if isinstance(value, datetime):
        return "datetime"
    # A date or a time can be sought as a part of any text.
    if operator in ("^=", "*=") or not isinstance(value, date | time):
        return None
    return "date" if isinstance(value, date) else "time"


def holds_wrongly(where: Iterable[Condition], codec: Codec) -> bool:
    """Return whether text could meet conditions that its type would not. It equals no number."""
    return any(
        holds_wrongly(chain(*one.values()), codec)
        if isinstance(one, Mapping)
        else any(use != "number" or one[1] == "!=" for use, _ in uses_of([one], codec))
        for one in where
    )


def _widened(condition: Condition, field: str, others: set[str], codec: Codec) -> Condition:
    """Return a condition that also matches text in a field, and in others that meet a number."""
    if isinstance(condition, Mapping):
        [(word, parts)] = condition.items()
        return {word: [_widened(one, field, others, codec) for one in parts]}
    uses, name = {use for use, _ in uses_of([condition], codec)}, condition[0]
    if uses and name == field:
        return name, "is not", None
    hides_text = "number" in uses and name in others
    return {"or": [condition, (name, ">=", "")]} if hides_text else condition


def _texts_in(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for one in value.values() if isinstance(value, dict) else value:
            yield from _texts_in(one)


def _losses(use: Use, texts: set[str], codec: Codec) -> Iterator[tuple[str, str]]:
    """Yield each text that does not allow a use, with the reason. Plain digits come last."""
    ranked = sorted(texts, key=lambda one: (one.isdigit(), one))
    if use == "order":
        # One word may stand for a missing value. With more, the field is text.
        if len(words := _words_in(texts)) > 1:
            return
        ranked = [one for one in ranked if not (words and one.isdigit())]
    for text in ranked:
        reason = _order_loss(text) if use in ("order", "number") else _time_loss(use, text, codec)
        if reason:
            yield text, reason
    if use == "order":
        times = [(one, at) for one in ranked if isinstance(at := _meaning_of(one), datetime)]
        for (_, earlier), (text, later) in pairwise(times):
            if bool(earlier.tzinfo) != bool(later.tzinfo) or earlier >= later:
                yield text, _OTHER_FORMAT


def _words_in(texts: set[str]) -> list[str]:
    return [one for one in texts if not _order_loss(one) and not _DATETIME.fullmatch(one)]


def _meaning_of(value: object) -> object:
    """Return the number or time that stored JSON may stand for, or else a key for that JSON."""
    if isinstance(value, list):
        return tuple(map(_meaning_of, value))
    if not isinstance(value, str):
        return (repr(value),) if isinstance(value, bool | dict) else value
    # Python writes no leading zeros in a number, and no nanoseconds in a time.
    with suppress(ValueError, ArithmeticError):
        if _NUMBER.fullmatch(value) and str(number := Decimal(value)) == value:
            return number
        if _DATETIME.fullmatch(value) and not re.search(r"\.\d{7}", value):
            return time_of(value)
        if _LOCAL_TIME.fullmatch(value):
            return time.fromisoformat(value.replace("Z", "+00:00"))
    return value


def _order_loss(text: str) -> str | None:
    if _NUMBER.fullmatch(text):
        return "as text, 9.90 is above 100 and differs from 9.9. Store integers, such as cents"
    if _DURATION.fullmatch(text) or _is_address(text):
        return "as text, 9 is above 10. Store a number"
    if _LOCAL_TIME.fullmatch(text):
        return "as text, it does not sort by its time zone. Store a datetime in UTC"
    return None


def _is_address(text: str) -> bool:
    with suppress(ValueError):
        return bool(ip_interface(text))
    return False


def _time_loss(use: Use, text: str, codec: Codec) -> str | None:
    """Accept a date or a time only as the text that an operand of that type could have."""
    if not _DATE_OR_CLOCK.match(text):
        return None
    with suppress(ValueError, InvalidError):
        operand: date | time
        if use == "date":
            operand, has_right_zone = date.fromisoformat(text[:10]), True
        else:
            operand = time_of(text) if use == "datetime" else time.fromisoformat(text)
            has_right_zone = operand.utcoffset() == (timedelta(0) if use == "datetime" else None)
        if has_right_zone and codec.field([operand])["value"] == [text]:
            return None
    return f"a {use} has another format or time zone. Pass the field's type, or write it again"
