"""Counts, totals and groups of a range."""

from dataclasses import dataclass
from typing import Any

from .call import Limits, Request, send
from .connection import Connection
from .errors import AnkyloError
from .ranges import Query
from .text_fields import Use, require_distinct
from .wire import Fields, Json, fields_text, path_of, split_fields


@dataclass(frozen=True)
class Totals:
    """The number of entries, and each requested total by its field."""

    count: int
    sum: dict[str, Any]
    avg: dict[str, Any]
    min: dict[str, Any]
    max: dict[str, Any]
    # What the entries of a group have in common: one value, or a list for a list of fields.
    value: Any = None


async def count_of(connection: Connection, query: Query) -> int:
    """Count in one request or, if a plain range is too large for that, in pages."""

    def is_late(error: AnkyloError) -> bool:
        return not query.where and error.problem.get("code") == "deadline_exceeded"

    parameters, count = query.parameters(), 0
    await query.require_types()
    request = Request("GET", path_of("kv", **parameters, count_only=True), "count")
    limits = Limits(connection.deadline(), gives_up=is_late)
    try:
        return int((await send(connection, request, limits))["count"])
    except AnkyloError as error:
        if not is_late(error):
            raise
    while True:
        path = path_of("kv", **parameters, keys_only=True, count_only=True, paged=True)
        page = await send(connection, Request("GET", path, "count"))
        count += int(page["count"])
        if not page["cursor"]:
            return count
        parameters["cursor"] = page["cursor"]


async def totals_of(connection: Connection, query: Query, **totals: Fields) -> Totals:
    path = path_of("kv", **query.parameters(), **_named(totals), count_only=True)
    found = _totals(await send(connection, Request("GET", path, "count")), None)
    await query.require_types(_uses(totals))
    return found


async def groups_of(
    connection: Connection, query: Query, by: Fields, **totals: Fields
) -> list[Totals]:
    path = path_of("kv", **query.parameters(), **_named(totals), group=fields_text(by))
    groups = (await send(connection, Request("GET", path, "groups")))["groups"]
    # The server returns the value of a single field as it is.
    is_wrapped = not isinstance(by, str) and len(by) == 1
    if connection.codec.encode:
        require_distinct(one["value"] for one in groups)
    await query.require_types(_uses(totals))
    return [_totals(one, [one["value"]] if is_wrapped else one["value"]) for one in groups]


def _named(totals: dict[str, Fields]) -> dict[str, str]:
    return {kind: fields_text(one) for kind, one in totals.items() if one not in ((), [])}


def _uses(totals: dict[str, Fields]) -> list[tuple[Use, str]]:
    return [
        ("number" if kind in ("sum", "avg") else "order", name)
        for kind, names in _named(totals).items()
        for name in split_fields(names)
    ]


def _totals(found: Json, value: Any) -> Totals:
    totals = {kind: found.get(kind, {}) for kind in ("sum", "avg", "min", "max")}
    return Totals(found["count"], value=value, **totals)
