"""Lists, queries and deletions of ranges. All pages of a list show the same version."""

import math
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass, field

from .call import Limits, Request, send
from .connection import Connection
from .errors import InvalidError
from .text_fields import Scope, Use
from .values import Codec, Condition, Entry, Position
from .wire import Json, Moment, filled, flag, moment_text, path_of, present, split_fields, text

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

    def bounds(self) -> Json:
        bounds = {"prefix": self.prefix, **present(start=self.start, end=self.end)}
        # Every key is at or after an empty prefix or start, but none is before an empty end.
        return {
            name: (filled if name == "end" else text)(one, name) for name, one in bounds.items()
        }

    async def parameters(self, limits: Limits | None = None) -> Json:
        uses: list[tuple[Use, str]] = []
        where = self._connection.codec.conditions(self.where, uses)
        order = None if self.order is None else filled(self.order, "order")
        reverse, at = flag(self.reverse, "reverse"), moment_text(self.at)
        after = None if self.after is None else self._connection.codec.position(self.after)
        for use, name in uses:
            await self._require(use, name, limits)
        await self.require_order(order or "", limits)
        return self.bounds() | present(
            where=where, order=order, reverse=reverse, at=at, after=after
        )

    async def require_order(self, fields: str, limits: Limits | None = None) -> None:
        for name in split_fields(fields):
            await self._require("order", name.removeprefix("-"), limits)

    async def _require(self, use: Use, name: str, limits: Limits | None) -> None:
        """Refuse a use that a field's text has lost, unless the range no longer has such text."""
        known, scope = self._connection.codec.text_fields, Scope(**self.bounds())
        if not (refusal := known.refusal(use, name, scope)):
            return
        query = self.bounds() | {"where": f'{name}>=""', "at": moment_text(self.at)}
        request = Request("GET", path_of("kv", **query, keys_only=True, limit=1), "entries")
        try:
            found = await send(self._connection, request, limits)
        except InvalidError as error:
            raise refusal from error
        if found["entries"] or found["cursor"]:
            raise refusal
        if self.at is None:
            known.forget(name, scope)

    async def page(self, cursor: str | None) -> Page:
        """A cursor may come from a user, so the server compares it with the range."""
        position = None if cursor is None else filled(cursor, "cursor")
        query = await self.parameters()
        return await self._read({**query, "limit": self.limit, "cursor": position})

    async def run(
        self, limits: Limits | None = None, codec: Codec | None = None
    ) -> AsyncGenerator[Entry, None]:
        left, query = math.inf if self.limit is None else self.limit, await self.parameters(limits)
        size = 100
        while left != 0:
            query["limit"] = min(left, size)
            # Without an index, every page of a sorted list reads all matches again.
            size = min(10 * size, 10_000 if self.order else 1000)
            page = await self._read(query, limits, codec)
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
        if self.order and codec.decode:
            # Text sorts after numbers, so a page with both has some at one of its ends.
            for entry in entries[:1] + entries[-1:]:
                codec.note_types(entry.key, entry.value)
            await self.require_order(self.order, limits)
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
