"""Lists and queries. All pages of one show the same version."""

import math
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from .call import Limits, Request, send
from .connection import Connection
from .wire import Condition, Entry, Json, condition_text, entry_of, path_of, present, text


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
    # The version of the entries, once a page was read.
    version: str = field(default="", init=False)

    def bounds(self) -> Json:
        bounds = {"prefix": self.prefix, **present(start=self.start, end=self.end)}
        return {name: text(bound, name) for name, bound in bounds.items()}

    async def run(self, limits: Limits | None = None) -> AsyncIterator[Entry]:
        """Fetch page after page. Keys that are not UTF-8 are left out."""
        left = math.inf if self.limit is None else self.limit
        query = self.bounds() | present(order=self.order and text(self.order, "order"))
        query.update(where=list(map(condition_text, self.where)), reverse=self.reverse)
        while left != 0:
            path = path_of("kv", **query, limit=min(left, 1000 if self.version else 100))
            page = await send(self._connection, Request("GET", path, "entries"), limits)
            self.version = page["versionstamp"]
            entries = [entry_of(found) for found in page["entries"] if "key" in found]
            for entry in entries:
                yield entry
            left = left - len(entries) if page["cursor"] else 0
            # With `renew`, a slow consumer can continue for as long as the version is retained.
            query = {"cursor": page["cursor"], "renew": True}

    __aiter__ = run
