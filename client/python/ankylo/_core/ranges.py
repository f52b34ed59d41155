"""Lists and counts. All pages of one show the same version."""

import math
from collections import deque
from collections.abc import Sequence

from .call import DEFAULT_LIMITS, Limits, Request, send
from .connection import Connection
from .errors import InvalidError
from .wire import Entry, Json, entry_of, path_of, text


class Entries:
    """An asynchronous iterator that fetches the entries of a range page by page."""

    def __init__(
        self,
        connection: Connection,
        query: Json,
        limit: int | None,
        limits: Limits = DEFAULT_LIMITS,
    ) -> None:
        if limit is not None and (not isinstance(limit, int) or limit < 0):
            raise InvalidError(f"Invalid limit: {limit!r}")
        self.version = ""
        self._connection = connection
        self._query = query
        self._is_stale = "consistency" in query
        self._left = math.inf if limit is None else limit
        self._limits = limits
        self._buffer: deque[Entry] = deque()

    def __aiter__(self) -> "Entries":
        return self

    async def __anext__(self) -> Entry:
        while not self._buffer:
            page = await self.next_page()
            if page is None:
                raise StopAsyncIteration
            self._buffer.extend(page)
        return self._buffer.popleft()

    async def next_page(self) -> list[Entry] | None:
        """Return None after the last page. Keys that are not UTF-8 are left out."""
        if self._left <= 0:
            return None
        path = path_of("kv", **self._query, limit=min(self._left, 1000 if self.version else 100))
        request = Request("GET", path, "entries", is_stale=self._is_stale)
        page = await send(self._connection, request, self._limits)
        entries = [entry_of(found) for found in page["entries"] if "key" in found]
        self.version = page["versionstamp"]
        self._left = self._left - len(entries) if page["cursor"] else 0
        # With `renew`, a slow consumer can continue for as long as the version is retained.
        self._query = {"cursor": page["cursor"], "renew": True}
        return entries


async def count_range(
    connection: Connection, query: Json, limits: Limits = DEFAULT_LIMITS
) -> tuple[int, str]:
    """Return a count and its version. The server can count in pages only without conditions."""
    count, is_stale = 0, "consistency" in query
    while True:
        path = path_of("kv", **query, count_only=True, paged=not query.get("where"))
        page = await send(connection, Request("GET", path, "count", is_stale=is_stale), limits)
        count += page["count"]
        if not page.get("cursor"):
            return count, page["versionstamp"]
        query = {"cursor": page["cursor"]}


def field_list(fields: str | Sequence[str]) -> str | None:
    names = [fields] if isinstance(fields, str) else fields
    return ",".join(text(name, "field") for name in names) or None
