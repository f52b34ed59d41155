"""Lists, queries and deletions of ranges. All pages of a list show the same version."""

import json
import math
from collections.abc import AsyncGenerator, Iterator, Sequence
from dataclasses import dataclass, field, replace

from .call import Limits, Request, send
from .connection import Connection
from .errors import InvalidError
from .text_fields import Selection, Use, uses_of
from .values import Codec, Condition, Entry, Position
from .wire import (
    Json,
    Moment,
    filled,
    flag,
    moment_text,
    path_of,
    present,
    split_fields,
    text,
)

_DELETE_COUNT_MAX = 10_000
_PAGE_END_COUNT_MAX = 256


@dataclass(frozen=True)
class Page:
    """A part of a range. `cursor` leads to the next page, and is None on the last.

    With an order, `after` is the position of the last entry. Unlike a cursor, it never expires.
    """

    entries: list[Entry]
    cursor: str | None
    version: str
    after: str | None = None


@dataclass
class Query:
    """Iterates over one snapshot of a range, which includes `start` and excludes `end`."""

    _connection: Connection
    prefix: str = ""
    start: str | None = None
    end: str | None = None
    where: Sequence[Condition] = ()
    order: str | None = None
    reverse: bool = False
    limit: int | None = None
    at: Moment | None = None
    after: Position | None = None
    # The version of the entries, once a page was read.
    version: str = field(default="", init=False)

    def __post_init__(self) -> None:
        if isinstance(self.where, Iterator):
            self.where = list(self.where)

    def bounds(self) -> Json:
        bounds = {"prefix": self.prefix, **present(start=self.start, end=self.end)}
        # Every key is at or after an empty prefix or start, but none is before an empty end.
        return {
            name: (filled if name == "end" else text)(one, name) for name, one in bounds.items()
        }

    def parameters(self) -> Json:
        where = self._connection.codec.conditions(self.where)
        order = None if self.order is None else filled(self.order, "order")
        reverse, at = flag(self.reverse, "reverse"), moment_text(self.at)
        after = None if self.after is None else self._connection.codec.position(self.after)
        return self.bounds() | present(
            where=where, order=order, reverse=reverse, at=at, after=after
        )

    async def require_types(
        self,
        uses: Sequence[tuple[Use, str]] = (),
        limits: Limits | None = None,
        span: tuple[str | None, str | None] = (None, None),
    ) -> None:
        """Refuse a result that has compared the text of a type.

        `span` limits the check to a page. It has the ends of the previous page and of this one.
        """
        codec, (start, end) = self._connection.codec, span
        if not codec.encode:
            return
        bounds, where = self.bounds() | present(at=moment_text(self.at)), list(self.where)
        uses, names = [*uses_of(where, codec), *uses], split_fields(self.order or "")
        if not names:
            if start:
                bounds["end" if self.reverse else "start"] = start.encode(errors="surrogateescape")
            if end:
                key = end.encode(errors="surrogateescape")
                bounds |= {"start": key} if self.reverse else {"end": key + b"\0"}
            await Selection(self._connection, bounds, where, limits).require(uses)
            return
        first, *others = [name.removeprefix("-") for name in names]
        # A check includes the entries that tie with the page's last one in the first field.
        last = _first_value(end)
        if start and _first_value(start) in (None, last):
            return
        whole = Selection(self._connection, bounds, where, limits)
        after = start or (None if self.after is None else codec.position(self.after))
        since, until = (">=", "<=") if names[0] == first else ("<=", ">=")
        extent = [] if last is None else [(first, until, last)]
        times = [one for one in uses if one[0] == "time"]
        await replace(whole, position={"order": self.order, "after": after}, extent=extent).require(
            [*(one for one in uses if one not in times), *(("order", one) for one in others)]
        )
        # Every time is text, so the page's order could mean sorting the whole range.
        if (value := _first_value(after)) is not None:
            extent = [*extent, (first, since, value)]
        await replace(whole, extent=extent).require(times)
        if not start:
            # Text anywhere in the first field could belong on this page. Unless the page ends on
            # text, the check above has left those entries out.
            hidden = [] if isinstance(last, str) else [name for _, name in uses]
            leading = [one for one in uses if one[1] == first]
            await whole.require([*leading, ("order", first)], hidden)

    async def page(self, cursor: str | None) -> Page:
        """A cursor may come from a user, so the server compares it with the range."""
        position = None if cursor is None else filled(cursor, "cursor")
        page = await self._read({**self.parameters(), "limit": self.limit, "cursor": position})
        ends, end = self._connection.page_ends, _end_of(page)
        # After an unknown cursor, the check begins where the query does.
        await self.require_types(span=(ends.get(position), end))
        if end and self._connection.codec.encode:
            ends[page.cursor] = end
            if len(ends) > _PAGE_END_COUNT_MAX:
                ends.popitem(last=False)
        return page

    async def run(
        self, limits: Limits | None = None, codec: Codec | None = None
    ) -> AsyncGenerator[Entry, None]:
        left, query = math.inf if self.limit is None else self.limit, self.parameters()
        size, start = 100, None
        while left != 0:
            query["limit"] = min(left, size)
            # Without an index, every page of a sorted list reads all matches again.
            size = min(10 * size, 10_000 if self.order else 1000)
            page = await self._read(query, limits, codec)
            await self.require_types((), limits, (start, _end_of(page)))
            start = _end_of(page)
            self.version = page.version
            for entry in page.entries:
                yield entry
            left = left - len(page.entries) if page.cursor else 0
            query["cursor"] = page.cursor

    __aiter__ = run

    async def _read(
        self, query: Json, limits: Limits | None = None, codec: Codec | None = None
    ) -> Page:
        request = Request("GET", path_of("kv", **query), "entries")
        page, codec = await send(self._connection, request, limits), codec or self._connection.codec
        entries = [codec.entry(found) for found in page["entries"]]
        return Page(entries, page["cursor"], page["versionstamp"], page.get("after"))


def _end_of(page: Page) -> str | None:
    """Return the position or key of a page's last entry, or None if the range ends with it."""
    return page.after or page.entries[-1].key if page.cursor and page.entries else None


def _first_value(position: str | None) -> str | float | None:
    # A position is a JSON array, in which a long string is an object.
    value = json.loads(position)[0] if position else None
    return value if isinstance(value, str | int | float) else None


async def delete_range(connection: Connection, is_all: bool, **given: object) -> int:
    bounds = {name: one for name, one in given.items() if one is not ...}
    if flag(is_all, "all") == bool(bounds) or not all(bounds.values()):
        raise InvalidError(
            "Invalid range: pass a prefix, start or end that is not empty, or only all=True"
        )
    query = {name: text(one, name) for name, one in bounds.items()}
    path, count = path_of("kv", **query, all=is_all, limit=_DELETE_COUNT_MAX), 0
    while True:
        done = await send(connection, Request("DELETE", path, "deleted", is_write=True))
        count += int(done["deleted"])
        if not done["more"]:
            return count
