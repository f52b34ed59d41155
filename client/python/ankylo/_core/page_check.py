"""Applies the check of `text_fields.py` to the entries that can affect one page of a list.

A page's span lies between the end of the previous page and its own. An end is a key, or with an
order a position, and None at either end of the list.
"""

import json
from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile

from .text_fields import Selection, Use
from .values import Condition
from .wire import split_fields

Span = tuple[str | None, str | None]


async def require_in_key_order(
    whole: Selection, uses: Sequence[tuple[Use, str]], span: Span, *, reverse: bool
) -> None:
    start, end = (one and one.encode(errors="surrogateescape") for one in span)
    bounds = dict(whole.bounds)
    if start:
        # A cursor may come from a user, and must not widen the range.
        name, narrowest = ("end", min) if reverse else ("start", max)
        bounds[name] = narrowest(start, bounds[name].encode()) if name in bounds else start
    if end:
        bounds |= {"start": end} if reverse else {"end": end + b"\0"}
    await replace(whole, bounds=bounds).require(uses)


async def require_in_order(
    whole: Selection, uses: Sequence[tuple[Use, str]], span: Span, *, order: str, after: str | None
) -> None:
    """`after` is the position at which the whole list begins."""
    names, (start, end) = split_fields(order), span
    fields, last = [one.removeprefix("-") for one in names], sort_values(end)
    # The previous check has included the entries that tie with its end.
    if start and (previous := sort_values(start)) == last[: len(previous)]:
        return
    after, numbers = start or after, [one for one in uses if one[0] == "number"]
    page = replace(whole, position={"order": order, "after": after})
    hidden, first = [name for _, name in numbers], sort_values(after)
    for place, field in enumerate(fields[1:], 1):
        # Text in a field could belong anywhere among the entries that tie in the fields before it.
        needs: list[tuple[Use, str]] = [one for one in numbers if one[1] == field]
        needs.append(("order", field))
        await replace(page, extent=_until(names, last[:place])).require(needs, hidden)
        if after and not start and names[place].startswith("-"):
            # In descending order, text precedes the number in the caller's position.
            tie = [(name, "=", one) for name, one in zip(fields[:place], first, strict=False)]
            await replace(whole, position={"order": order}, extent=tie).require(needs, hidden)
    extent = _until(names, last)
    await replace(page, extent=extent).require(one for one in numbers if one[1] not in fields)
    # Every time is text, so reading them in the page's order could sort the whole range.
    for time in dict.fromkeys(one for one in uses if one[0] != "number"):
        since: list[Condition] = [(fields[0], _signs(names[0])[1] + "=", one) for one in first[:1]]
        if since and not last and time[1] != fields[0]:
            # Entries without the first field sort last, and meet no comparison.
            since = [{"or": [*since, (fields[0], "is", None)]}]
        await replace(whole, extent=[*extent, *since]).require([time])
    if not start:
        # If the page ends on text, the checks above have covered the other fields of such entries.
        is_text = bool(last) and isinstance(last[0], str)
        own = [one for one in uses if one[1] == fields[0]]
        await whole.require([*own, ("order", fields[0])], () if is_text else hidden)


def sort_values(position: str | None) -> list[object]:
    """Return the values of a position, up to the first that is missing or shortened."""
    parts = json.loads(position)[:-1] if position else []
    return list(takewhile(lambda one: isinstance(one, str | int | float), parts))


def _until(names: Sequence[str], values: Sequence[object]) -> list[Condition]:
    """Return conditions for the entries that sort before some values, or tie with them."""
    if not values:
        return []
    equal: list[Condition] = []
    earlier: list[Condition] = []
    for name, value in zip(names, values, strict=False):
        field = name.removeprefix("-")
        earlier.append({"and": [*equal, (field, _signs(name)[0], value)]})
        equal.append((field, "=", value))
    # The bound ends a walk of an index. With the alternatives, the server can skip most of a tie.
    bound = (names[0].removeprefix("-"), _signs(names[0])[0] + "=", values[0])
    return [bound, {"or": [*earlier, {"and": equal}]}] if len(names) > 1 else [bound]


def _signs(name: str) -> str:
    """Return the operators for earlier and for later values of a sort field."""
    return "><" if name.startswith("-") else "<>"
