"""Keys, paths, times and bodies in the form of the HTTP API."""

import json
import math
import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timezone
from typing import Any
from urllib.parse import quote, urlencode

from .clock import Duration, seconds
from .errors import InvalidError

Json = dict[str, Any]
Fields = str | Sequence[str]
"""The name of a field, or a list of names."""
Moment = str | datetime
"""A version, or a time with a time zone."""

_SURROGATE = re.compile("[\ud800-\udfff]")
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def json_bytes(value: object) -> bytes:
    try:
        # The replacement of an unpaired surrogate is its escape in JSON.
        return _ENCODER.encode(value).encode(errors="backslashreplace")
    except (TypeError, ValueError) as error:
        raise InvalidError(f"Cannot send the request: {error}") from error


def batch_content(operations: Iterable[bytes]) -> bytes:
    return b'{"operations":[%b]}' % b",".join(operations)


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
    for segment in segments:
        if segment in ("", ".", ".."):
            raise InvalidError(f"Cannot use {segment!r} in a URL")
    path = "/v1/" + "/".join(quote(segment, safe="") for segment in segments)
    parameters = query_text(present(**query))
    return f"{path}?{parameters}" if parameters else path


def query_text(query: Mapping[str, object]) -> str:
    fields = {
        name: str(one).lower() if isinstance(one, bool) else one
        for name, one in query.items()
        if one is not None
    }
    return urlencode(fields, doseq=True, quote_via=quote)


def duration_text(duration: Duration | None) -> str | None:
    return None if duration is None else f"{math.ceil(round(seconds(duration) * 1000, 3))}ms"


def time_text(time: datetime) -> str:
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise InvalidError(f"Expected a datetime with a time zone: {time!r}")
    return time.astimezone(timezone.utc).isoformat().replace("+00:00", "Z")


def time_of(time: str) -> datetime:
    return datetime.fromisoformat(time.replace("Z", "+00:00"))


def moment_text(moment: Moment | None) -> str | None:
    return moment if isinstance(moment, str | None) else time_text(moment)


def fields_text(fields: Fields) -> str:
    names = fields if isinstance(fields, list | tuple) else [fields]
    return ",".join(text(name, "field") for name in names)
