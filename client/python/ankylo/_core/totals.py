"""Counts, totals and groups of a range."""

from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from .call import Limits, Request, send
from .connection import Connection
from .errors import AnkyloError, InvalidError
from .ranges import Query
from .wire import Fields, Json, fields_text, path_of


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

    parameters, count = await query.parameters(), 0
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
    path = path_of("kv", **await _parameters(query, totals), count_only=True)
    found = _totals(await send(connection, Request("GET", path, "count")), None)
    await _require_no_text(connection, query, [found])
    return found


async def groups_of(
    connection: Connection, query: Query, by: Fields, **totals: Fields
) -> list[Totals]:
    path = path_of("kv", **await _parameters(query, totals), group=fields_text(by))
    await query.require_order(fields_text(by))
    groups = (await send(connection, Request("GET", path, "groups")))["groups"]
    # The server returns the value of a single field as it is.
    is_wrapped = not isinstance(by, str) and len(by) == 1
    found = [_totals(one, [one["value"]] if is_wrapped else one["value"]) for one in groups]
    await _require_no_text(connection, query, found)
    return found


async def _require_no_text(connection: Connection, query: Query, found: list[Totals]) -> None:
    """If a field has no numbers, let `decode` show whether its text stands for another type."""
    codec = connection.codec
    if not (codec.encode and codec.decode):
        return
    fields = {
        field
        for one in found
        for totals in (one.sum, one.avg, one.min, one.max)
        for field, total in totals.items()
        if one.count and (total is None or isinstance(total, str))
    }
    for field in fields:
        sample = replace(query, where=[*query.where, (field, ">=", "")], limit=1)
        # The further condition may exceed a limit of queries.
        with suppress(InvalidError):
            for entry in (await sample.page(None)).entries:
                codec.note_types(entry.key, entry.value)
        await query.require_order(field)


async def _parameters(query: Query, totals: dict[str, Fields]) -> Json:
    named = {kind: fields_text(one) for kind, one in totals.items() if one not in ((), [])}
    await query.require_order(",".join(named.values()))
    return await query.parameters() | named


def _totals(found: Json, value: Any) -> Totals:
    totals = {kind: found.get(kind, {}) for kind in ("sum", "avg", "min", "max")}
    return Totals(found["count"], value=value, **totals)
