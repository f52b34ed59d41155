"""Lists, queries and deletions of ranges. All pages of a list show the same version."""

import base64
import math
from collections.abc import AsyncGenerator, Iterator, Sequence
from dataclasses import dataclass, field, replace

from .call import Limits, Request, send
from .connection import Connection
from .errors import GoneError, InvalidError
from .page_check import require_in_key_order, require_in_order, sort_values
from .text_fields import Selection, Use, uses_in_position, uses_of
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

    async def require_types(self, uses: Sequence[tuple[Use, str]] = ()) -> None:
        """Refuse a count or a total that has compared the text of a type."""
        if self._connection.codec.encode:
            await self._selection(moment_text(self.at), None).require([*self._uses(), *uses])

    async def page(self, cursor: str | None) -> Page:
        """A cursor may come from a user, so the server compares it with the range."""
        position, start = (None, None) if cursor is None else self._parts_of(cursor)
        page = await self._read({**self.parameters(), "limit": self.limit, "cursor": position})
        await self._require_page(page, start, None)
        if (end := self._end_of(page)) and self._is_checked_by_page():
            # The next page's check begins here, in whichever process reads it.
            encoded = base64.urlsafe_b64encode(end.encode(errors="surrogateescape")).decode()
            return replace(page, cursor=f"{page.cursor}~{encoded.rstrip('=')}")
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
            await self._require_page(page, start, limits)
            start = self._end_of(page)
            self.version = page.version
            for entry in page.entries:
                yield entry
            left = left - len(page.entries) if page.cursor else 0
            query["cursor"] = page.cursor

    __aiter__ = run

    def _parts_of(self, cursor: str) -> tuple[str, str | None]:
        """Return the server's cursor, and the end of the previous page if `page` has added it."""
        position, _, encoded = filled(cursor, "cursor").partition("~")
        try:
            start = base64.urlsafe_b64decode(f"{encoded}==").decode(errors="surrogateescape")
            if self.order:
                sort_values(text(start, "cursor"))
        except (ValueError, TypeError, KeyError, RecursionError) as error:
            raise InvalidError("Invalid cursor: it is not from a page of this query") from error
        return filled(position, "cursor"), start or None

    def _end_of(self, page: Page) -> str | None:
        """Return the position or key of a page's last entry, or None if the range ends with it."""
        if not page.cursor or not page.entries:
            return None
        # Release 0.6.0 sends no position. With an empty one, the first check covers all pages.
        return (page.after or "[]") if self.order else page.entries[-1].key

    def _uses(self) -> list[tuple[Use, str]]:
        return list(uses_of(self.where, self._connection.codec))

    def _is_checked_by_page(self) -> bool:
        is_nested = len(split_fields(self.order or "")) > 1
        return bool(self._connection.codec.encode and (is_nested or self._uses()))

    def _selection(self, at: str | None, limits: Limits | None) -> Selection:
        return Selection(self._connection, self.bounds() | present(at=at), self.where, limits)

    async def _require_page(self, page: Page, start: str | None, limits: Limits | None) -> None:
        async def require(at: str | None) -> None:
            whole, uses = self._selection(at, limits), self._uses()
            span = start, self._end_of(page)
            if self.order:
                after = None if self.after is None else codec.position(self.after)
                await require_in_order(whole, uses, span, order=self.order, after=after)
                if not start:
                    # A position in another format would hide the entries that it has skipped.
                    await whole.require(uses_in_position(self.order, self.after))
            else:
                await require_in_key_order(whole, uses, span, reverse=self.reverse)

        if (codec := self._connection.codec).encode:
            try:
                await require(page.version)
            except GoneError:
                # After the last page, nothing retains its version.
                await require(None)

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
