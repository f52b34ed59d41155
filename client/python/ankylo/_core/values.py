"""Converts a program's values to and from those of the HTTP API."""

import base64
import dataclasses
import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from numbers import Number
from typing import Any
from uuid import UUID

from .errors import InvalidError
from .models import fields_of, is_model
from .wire import Json, filled, json_text, name_of, text, time_of

Condition = tuple[str, str, Any] | Mapping[str, Sequence[Any]]
"""Such as `("stock", ">=", 1)`, `("deleted", "is", None)`, `{"or": [...]}` or `{"and": [...]}`."""

Position = str | Sequence[Any]
"""The `after` of a page, or the sort values of an entry and then its key."""

_SIGNS = ("=", "!=", "<", "<=", ">", ">=", "^=", "*=")
ORDERED_SIGNS = ("<", "<=", ">", ">=")
_OPERATORS = {"==": "=", "in": ":"} | {one: one for one in _SIGNS}
_DEPTH_MAX = 200
_BYTES = (bytes, bytearray, memoryview)
_JSON_TYPES = (str, dict, list, tuple, int, float, type(None))
# Their text is the same for equal values, but has another order.
_UNORDERED_TYPES = (timedelta, IPv4Address, IPv4Network, IPv6Address, IPv6Network)


@dataclass(frozen=True)
class Entry:
    """A stored value. Later versions compare as greater."""

    key: str
    value: Any
    version: str
    expires_at: datetime | None = None


def to_json(value: Any) -> Any:
    """An `encode` function for times, decimals, UUIDs, enums, dataclasses and pydantic models."""
    # An enum can also be a Decimal, whose str() is then its name.
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, datetime):
        # With one zone and one length, the strings sort as the times do.
        uniform = value if value.utcoffset() is None else value.astimezone(timezone.utc)
        return uniform.isoformat(timespec="microseconds")
    if isinstance(value, time) and value.tzinfo and value.utcoffset() is None:
        raise ValueError("its time zone has no fixed offset. Store the zone in another field")
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, Decimal) and value.is_nan() and str(value).lstrip("-") != "NaN":
        raise ValueError('a signaling NaN or a payload looks like text. Use Decimal("NaN")')
    if isinstance(value, Decimal | UUID):
        return str(value)
    if not isinstance(value, type):
        if is_model(value):
            return fields_of(value)
        if dataclasses.is_dataclass(value):
            return {one.name: getattr(value, one.name) for one in dataclasses.fields(value)}
    if hasattr(value, "get_secret_value"):
        raise TypeError("it hides its value. To store that, convert it with get_secret_value()")
    raise TypeError("JSON cannot represent it")


def value_of(found: Json) -> Any:
    return base64.b64decode(found["valueBase64"]) if "valueBase64" in found else found.get("value")


@dataclass(frozen=True)
class Codec:
    """A client's functions `encode` and `decode`."""

    encode: Callable[[Any], Any] | None = None
    decode: Callable[[str, Any], Any] | None = None

    def field(self, value: object) -> Json:
        """Return a copy of a value as the field of a write."""
        if not isinstance(value, _JSON_TYPES + _BYTES):
            value = self._encoded(value, [])
        if not isinstance(value, _BYTES):
            value = self._copy(value, [])
        if isinstance(value, _BYTES):
            return {"valueBase64": base64.b64encode(value).decode()}
        # Text is stored as UTF-8. Only within a document can an unpaired surrogate be escaped.
        return {"value": text(value, "value") if isinstance(value, str) else value}

    def decoded(self, key: str, value: Any) -> Any:
        return self.decode(key, value) if self.decode else value

    def entry(self, found: Json) -> Entry:
        key, expiry = name_of(found), found.get("expiresAt")
        value = self.decoded(key, value_of(found))
        return Entry(key, value, found["versionstamp"], expiry and time_of(expiry))

    def conditions(self, where: Sequence[Condition]) -> list[str]:
        if not isinstance(where, Iterable) or isinstance(where, str | bytes | Mapping):
            raise InvalidError('Invalid where: expected a list like [("stock", ">", 0)]')
        return [text(self._condition(one), "condition") for one in where]

    def position(self, after: Position) -> str:
        if not isinstance(after, list | tuple):
            return filled(after, "after")
        parts = [self._operand(one, "after", is_ordered=True) for one in after]
        return text(json_text(parts), "after")

    def _condition(self, condition: Condition) -> str:
        expected = 'a list like [("stock", ">", 0)]'
        if isinstance(condition, Mapping) and list(condition) in (["or"], ["and"]):
            [(word, parts)] = condition.items()
            if texts := self.conditions(parts):
                return "(" + f" {word} ".join(texts) + ")"
            expected = "at least one condition"
        if isinstance(condition, list | tuple) and len(condition) == 3:
            field, operator, operand = condition
            if operand is None:
                if operator in ("is", "is not"):
                    return ("!" if operator == "is" else "") + filled(field, "field")
                expected = 'the operator "is" or "is not" with None'
            is_many = operator == "in" and isinstance(operand, list | tuple | set | frozenset)
            given, is_ordered = operand if is_many else [operand], operator in ORDERED_SIGNS
            values = [self._operand(one, field, is_ordered=is_ordered) for one in given]
            are_scalars = all(isinstance(value, str | int | float) for value in values)
            if operator in _OPERATORS and values and are_scalars:
                name = filled(field, "field")
                return name + _OPERATORS[operator] + ",".join(map(json_text, values))
        raise InvalidError(f"Invalid condition {condition!r}: expected {expected}")

    def _operand(self, value: object, field: str, *, is_ordered: bool) -> Any:
        """Encode an operand, unless the server would then compare it differently than Python."""
        encoded = self._copy(value, [field])
        if not isinstance(encoded, str):
            return encoded
        value = compared_value(value, is_ordered=is_ordered)
        if isinstance(value, datetime) and value.utcoffset() is None:
            reason = "it has no time zone. Add one"
        elif isinstance(value, time) and value.tzinfo:
            reason = "as text, it does not sort by its time zone. Remove that"
        elif (loss := _order_loss(value, encoded)) and (
            is_ordered or not isinstance(value, _UNORDERED_TYPES)
        ):
            reason = loss
        else:
            return encoded
        raise InvalidError(
            f"Cannot compare {field!r} with a {type(value).__name__}: {reason}, "
            f"or pass {encoded!r} to compare text"
        )

    def _copy(self, value: object, path: list[object], depth: int = 0) -> Any:
        """Return plain JSON. `path` leads to the value, and has the same content afterwards."""
        if depth > _DEPTH_MAX:
            raise InvalidError(f"Cannot use a value that is circular or over {_DEPTH_MAX} deep")
        if isinstance(value, str | int) or value is None:
            return value
        if isinstance(value, float) and math.isfinite(value):
            return value
        if not isinstance(value, dict | list | tuple):
            return self._copy(self._encoded(value, path), path, depth + 1)
        members = {}
        for name, member in value.items() if isinstance(value, dict) else enumerate(value):
            if isinstance(value, dict) and not isinstance(name, str):
                raise _rejection(
                    f"a field name of type {type(name).__name__}", path, "convert it to str"
                )
            path.append(name)
            members[name] = self._copy(member, path, depth + 1)
            path.pop()
        return members if isinstance(value, dict) else list(members.values())

    def _encoded(self, value: object, path: list[object]) -> object:
        if isinstance(value, float):
            raise _rejection(str(value), path, "JSON cannot represent it")
        shown = f"a value of type {type(value).__name__}"
        if not self.encode:
            reason = "JSON cannot represent it. Pass encode=ankylo.to_json, or your own function"
            raise _rejection(shown, path, reason)
        try:
            encoded = self.encode(value)
        except (TypeError, ValueError, OverflowError) as error:
            raise _rejection(shown, path, str(error)) from error
        # A function without a case for the type returns None, which would lose the value.
        if encoded is None or encoded is value:
            raise _rejection(shown, path, "the encode function has not converted it")
        is_masked = hasattr(value, "get_secret_value") and encoded in (str(value), repr(value))
        if is_masked and encoded != "":
            raise _rejection(shown, path, "the encode function must call get_secret_value()")
        return encoded


def compared_value(operand: object, *, is_ordered: bool) -> object:
    """Return what an operand stands for. Members of an enum are equal only to themselves."""
    if is_ordered and isinstance(operand, Enum):
        return operand.value
    is_root = getattr(operand, "__pydantic_root_model__", False)
    return vars(operand)["root"] if is_root else operand


def _order_loss(value: object, text: str) -> str | None:
    """Return why an object's text does not sort as the object does, and the remedy."""
    if isinstance(value, Number):
        return "as text, 9.90 is above 100 and differs from 9.9. Store integers, such as cents"
    if isinstance(value, _UNORDERED_TYPES):
        return "as text, 9 is above 10. Store a number"
    is_local = isinstance(value, datetime | time) and value.utcoffset()
    if is_local and re.search(r"[+-](?!00:?00)\d\d:?\d\d(:\d\d)?$", text):
        return "as text, it does not sort by its time zone. Store it in UTC"
    return None


def _rejection(subject: str, path: list[object], reason: str) -> InvalidError:
    place = f" in the field {'.'.join(map(str, path))!r}" if path else ""
    return InvalidError(f"Cannot use {subject}{place}: {reason}")
