"""Keys, values and conditions in the form of the HTTP API."""

import base64
import json
import math
import re
from dataclasses import dataclass
from datetime import datetime
from typing import Any
from urllib.parse import quote, urlencode

from .clock import Duration, seconds
from .errors import InvalidError

Json = dict[str, Any]
Condition = tuple[str, str, Any]
"""Such as `("stock", ">=", 1)`."""

_OPERATORS = {"==": "=", "in": ":"} | {one: one for one in ("=", "!=", "<", "<=", ">", ">=", "^=")}
_SURROGATE = re.compile("[\ud800-\udfff]")
_DEPTH_MAX = 200


@dataclass(frozen=True)
class Entry:
    """A stored value. Later versions compare as greater."""

    key: str
    value: Any
    version: str
    expires_at: datetime | None = None


def entry_of(found: Json) -> Entry:
    expiry = found.get("expiresAt")
    expires_at = datetime.fromisoformat(expiry.replace("Z", "+00:00")) if expiry else None
    return Entry(found["key"], value_of(found), found["versionstamp"], expires_at)


def value_of(found: Json) -> Any:
    return base64.b64decode(found["valueBase64"]) if "valueBase64" in found else found.get("value")


def value_field(value: object) -> Json:
    """Return a copy of a value as the field of a write."""
    if isinstance(value, bytes | bytearray | memoryview):
        return {"valueBase64": base64.b64encode(value).decode()}
    return {"value": _json_copy(value, 0)}


def text(value: object, name: str = "key") -> str:
    if not isinstance(value, str):
        raise InvalidError(f"Invalid {name}: expected str, not {type(value).__name__}")
    if not value.isascii() and _SURROGATE.search(value):
        raise InvalidError(f"Invalid {name}: it has an unpaired surrogate")
    return value


def queue_name(name: str) -> str:
    """Return a name that can be a segment of a URL's path."""
    if text(name, "queue").rstrip("/") in ("", ".", ".."):
        raise InvalidError(f"Invalid queue: {name!r}")
    return name.rstrip("/")


def present(**fields: object) -> Json:
    """Return the fields that are neither None nor False."""
    return {name: one for name, one in fields.items() if one is not None and one is not False}


def path_of(*segments: str, **query: object) -> str:
    path = "/v1/" + "/".join(quote(segment, safe="") for segment in segments)
    fields = {name: "true" if one is True else one for name, one in present(**query).items()}
    return f"{path}?{urlencode(fields, doseq=True, quote_via=quote)}" if fields else path


def duration_text(duration: Duration | None) -> str | None:
    return None if duration is None else f"{math.ceil(round(seconds(duration) * 1000, 3))}ms"


def condition_text(condition: Condition) -> str:
    if isinstance(condition, list | tuple) and len(condition) == 3:
        field, operator, operand = condition
        is_many = operator == "in" and isinstance(operand, list | tuple | set | frozenset)
        values = _json_copy(list(operand) if is_many else [operand], 0)
        are_scalars = all(isinstance(value, str | int | float) for value in values)
        if operator in _OPERATORS and values and are_scalars:
            operands = ",".join(json.dumps(value, ensure_ascii=False) for value in values)
            return text(field, "field") + _OPERATORS[operator] + operands
    raise InvalidError(f'Invalid condition {condition!r}: expected a list like [("stock", ">", 0)]')


def _json_copy(value: object, depth: int) -> Any:
    if depth > _DEPTH_MAX:
        raise InvalidError(f"Cannot use a value that is circular or over {_DEPTH_MAX} levels deep")
    if isinstance(value, str):
        return text(value, "value")
    if isinstance(value, dict):
        return {text(name, "field name"): _json_copy(one, depth + 1) for name, one in value.items()}
    if isinstance(value, list | tuple):
        return [_json_copy(one, depth + 1) for one in value]
    if isinstance(value, int | None) or (isinstance(value, float) and math.isfinite(value)):
        return value
    shown = value if isinstance(value, float) else f"a value of type {type(value).__name__}"
    raise InvalidError(f"Cannot use {shown}: JSON cannot represent it")
