"""Sends any request of the HTTP API with the client's token, session and retries."""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from .call import Call, Limits, Request
from .clock import Duration, seconds
from .connection import Connection
from .errors import AnkyloError, InvalidError, NotFoundError
from .failures import classified, has_code, kind_of
from .runtime import NetworkError, Response
from .values import value_of
from .wire import filled, json_bytes, query_text, text

_METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE")
_OWN_HEADERS = re.compile(
    "host|connection|content-length|transfer-encoding|authorization"
    "|ankylo-(session|timeout|retry-scope)"
)


async def send_raw(
    connection: Connection,
    method: str,
    path: str,
    *,
    query: Mapping[str, object] | None = None,
    body: object = None,
    headers: Mapping[str, str] | None = None,
    wait: Duration = 0,
) -> Any:
    if (method := text(method, "method").upper()) not in _METHODS:
        raise InvalidError(f"Invalid method: expected one of {', '.join(_METHODS)}")
    if not re.fullmatch('/[!"$-~]*', text(path, "path")):
        raise InvalidError("Invalid path: expected a percent-encoded one, such as /v1/kv/a%20b")
    if method == "GET" and body is not None:
        raise InvalidError("Cannot send a body with GET: pass its fields as query")
    if parameters := query_text(_checked_query({} if query is None else query)):
        path += ("&" if "?" in path else "?") + parameters
    fields = _checked_headers({} if headers is None else headers)
    if method == "GET" and "idempotency-key" in fields:
        raise InvalidError("Cannot send an Idempotency-Key with GET: omit it")
    request = Request(method, path, "", is_write=method != "GET", headers=fields)
    request.idempotency_key = fields.pop("idempotency-key", request.idempotency_key)
    if preference := fields.pop("prefer", ""):
        request.prefer = lambda: preference
    if body is not None:
        request.body, content_type = _content_of(value_of(connection.codec.field(body)))
        fields.setdefault("content-type", content_type)
    connection.runtime.require_open()
    limits = Limits(connection.deadline() + seconds(wait), wait_seconds=seconds(wait))
    if limits.wait_seconds:
        limits.lane = "none"
    token = await connection.token(limits.deadline)
    try:
        return await _RawCall(connection, request, limits, token).run()
    except AnkyloError as error:
        if has_code(error, "key_not_found", "not_found"):
            missing = NotFoundError(str(error), error.problem)
            raise classified(missing, kind_of(error), error._urls) from None
        raise


class _RawCall(Call):
    async def _read_body(self, response: Response, timeout: float) -> bytes:
        if "text/event-stream" in response.headers.get("content-type", ""):
            raise InvalidError("Cannot request an event stream: use watch()")
        return await super()._read_body(response, timeout)

    def _result_of(self, response: Response, content: bytes) -> Any:
        if response.status in (204, 304):
            return None
        if response.status >= 300:
            return super()._result_of(response, content)
        media_type = response.headers.get("content-type", "").partition(";")[0].strip().lower()
        is_page = media_type == "text/html" and "ankylo-session" not in response.headers
        if is_page and self._request.path.startswith("/v1/"):
            raise NetworkError("the response is not from a node")
        # A stored value need not be valid for its type.
        with suppress(ValueError):
            if media_type.endswith(("/json", "+json")):
                return json.loads(content)
            if media_type.startswith("text/"):
                return content.decode()
        return content


def _content_of(body: object) -> tuple[bytes, str]:
    if isinstance(body, bytes):
        return body, "application/octet-stream"
    if isinstance(body, str):
        return body.encode(), "text/plain"
    return json_bytes(body), "application/json"


def _checked_query(query: Mapping[str, object]) -> Mapping[str, object]:
    """A parameter that is left out could be the one that restricts a write."""
    for name, given in query.items():
        values = given if isinstance(given, list | tuple) else [given]
        if not values or not all(isinstance(one, str | bytes | int | float) for one in values):
            raise InvalidError(
                f"Invalid parameter {name!r}: pass text, a number, a boolean or a list of them, "
                "or omit it"
            )
    return query


def _checked_headers(headers: Mapping[str, str]) -> dict[str, str]:
    for name, value in headers.items():
        is_name = re.fullmatch("[-_0-9A-Za-z]+", text(name, "header"))
        if not is_name or not re.fullmatch("[ -~]*", filled(value, f"header {name}")):
            raise InvalidError(f"Invalid header {name!r}: expected one line of ASCII text")
        if _OWN_HEADERS.fullmatch(name.lower()):
            raise InvalidError(f"Cannot set the header {name}: the client sets it")
    fields = {name.lower(): value for name, value in headers.items()}
    if len(fields) < len(headers):
        raise InvalidError("Cannot send a header twice: join its values with commas")
    return fields
