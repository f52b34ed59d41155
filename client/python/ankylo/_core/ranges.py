"""Lists, queries and deletions of ranges. All pages of a list show the same version."""

import json
import math
from collections.abc import AsyncGenerator, Iterator, Sequence
from dataclasses import dataclass, field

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
    is_utf8,
    moment_text,
    path_of,
    present,
    split_fields,
    text,
)

_DELETE_COUNT_MAX = 10_000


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
        page: Page | None = None,
    ) -> None:
        """Refuse a result that has compared the text of a type. Read no further than a page has."""
        codec = self._connection.codec
        if not codec.encode:
            return
        bounds, where = self.bounds() | present(at=moment_text(self.at)), list(self.where)
        uses, names = [*uses_of(where, codec), *uses], split_fields(self.order or "")
        last = page.entries[-1].key if page and page.cursor and page.entries else ""
        extent: list[Condition] = []
        leading: list[tuple[Use, str]] = []
        if names:
            first, *others = [name.removeprefix("-") for name in names]
            leading = [one for one in uses if one[1] == first] + [("order", first)]
            uses += [("order", one) for one in others]
            signs = (">=", "<=") if names[0] == first else ("<=", ">=")
            start = None if self.after is None else codec.position(self.after)
            ends = (start, page.after if page and last else None)
            for sign, position in zip(signs, ends, strict=True):
                # An accepted position is a JSON array, in which a long string is an object.
                if position and isinstance(value := json.loads(position)[0], str | int | float):
                    extent.append((first, sign, value))
        elif last and is_utf8(last):
            bounds |= {"start": last} if self.reverse else {"end": last + "\0"}
        await Selection(self._connection, bounds, where, limits, extent).require(uses)
        # Text anywhere in the first field of the order could belong on this page.
        await Selection(self._connection, bounds, where, limits).require(leading)

    async def page(self, cursor: str | None) -> Page:
        """A cursor may come from a user, so the server compares it with the range."""
        position = None if cursor is None else filled(cursor, "cursor")
        page = await self._read({**self.parameters(), "limit": self.limit, "cursor": position})
        if not (cursor and page.cursor):
            await self.require_types(page=page)
        return page

    async def run(
        self, limits: Limits | None = None, codec: Codec | None = None
    ) -> AsyncGenerator[Entry, None]:
        left, query = math.inf if self.limit is None else self.limit, self.parameters()
        size = 100
        while left != 0:
            query["limit"] = min(left, size)
            # Without an index, every page of a sorted list reads all matches again.
            size = min(10 * size, 10_000 if self.order else 1000)
            page = await self._read(query, limits, codec)
            # A check covers all pages so far, so one for each page would take quadratic time.
            if "cursor" not in query or not page.cursor or len(page.entries) == left:
                await self.require_types((), limits, page)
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
