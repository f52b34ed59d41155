"""Keys, paths, times and bodies in the form of the HTTP API."""

import base64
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
# A quoted name may contain commas.
_FIELD = re.compile(r'(?:"(?:\\.|[^"\\])*"|[^,"])+')
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def json_bytes(value: object) -> bytes:
    # The replacement of an unpaired surrogate is its escape in JSON.
    return json_text(value).encode(errors="backslashreplace")


def json_text(value: object) -> str:
    try:
        return _ENCODER.encode(value)
    except (TypeError, ValueError) as error:
        raise InvalidError(f"Cannot send the request: {error}") from error


def batch_content(operations: Iterable[bytes]) -> bytes:
    return b'{"operations":[%b]}' % b",".join(operations)


def text(value: object, name: str = "key") -> str:
    if not isinstance(value, str):
        raise InvalidError(f"Invalid {name}: expected str, not {type(value).__name__}")
    if not is_utf8(value):
        raise InvalidError(f"Invalid {name}: it has an unpaired surrogate")
    return value


def is_utf8(value: str) -> bool:
    return value.isascii() or not _SURROGATE.search(value)


def filled(value: object, name: str) -> str:
    """Return text that selects or restricts something, so an unset variable must not pass."""
    if value is None or value == "":
        raise InvalidError(f"Invalid {name}: it is {value!r}. Pass a value, or omit it if optional")
    return text(value, name)


def flag(value: object, name: str) -> bool:
    if not isinstance(value, bool):
        raise InvalidError(f"Invalid {name}: expected True or False, not {type(value).__name__}")
    return value


def name_of(found: Json, field: str = "key") -> str:
    """Return a key or prefix. Bytes that are not UTF-8 become surrogates, as in file names."""
    if field in found:
        return str(found[field])
    return base64.b64decode(found[f"{field}Base64"]).decode(errors="surrogateescape")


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
    """A space becomes %20 and a plus sign %2B, so the server need not interpret a `+`."""
    pairs = [
        (name, str(one).lower() if isinstance(one, bool) else one)
        for name, given in query.items()
        for one in (given if isinstance(given, list | tuple) else [given])
    ]
    return urlencode(pairs, quote_via=quote)


def duration_text(duration: Duration | None) -> str | None:
    return None if duration is None else f"{math.ceil(round(seconds(duration) * 1000, 3))}ms"


def time_text(time: datetime) -> str:
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise InvalidError(f"Expected a datetime with a time zone: {time!r}")
    return time.astimezone(timezone.utc).isoformat().replace("+00:00", "Z")


def time_of(time: str) -> datetime:
    return datetime.fromisoformat(time.replace("Z", "+00:00"))


def moment_text(moment: Moment | None) -> str | None:
    if isinstance(moment, str):
        return filled(moment, "version")
    return None if moment is None else time_text(moment)


def fields_text(fields: Fields) -> str:
    names = fields if isinstance(fields, list | tuple) else [fields]
    return ",".join(filled(name, "field") for name in names or [None])


def split_fields(fields: str) -> list[str]:
    return _FIELD.findall(fields)
