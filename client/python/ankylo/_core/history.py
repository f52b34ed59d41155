"""The earlier versions of a key."""

import math
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from .call import Request, send
from .connection import Connection
from .errors import AnkyloError
from .failures import has_code
from .values import Entry, value_of
from .wire import path_of, text, time_of


@dataclass(frozen=True)
class Revision:
    """One version of a key. Only a `set` has a value."""

    type: Literal["set", "delete", "expire", "drop"]
    value: Any
    version: str
    time: datetime
    # The name of the access token that wrote it, and the label of its transaction.
    token: str | None = None
    label: str | None = None


async def history_of(
    connection: Connection, key: str, limit: int | None
) -> AsyncIterator[Revision]:
    left, cursor = math.inf if limit is None else limit, None
    while left != 0:
        path = path_of("history", text(key), cursor=cursor, limit=min(left, 100))
        try:
            page = await send(connection, Request("GET", path, "versions"))
        except AnkyloError as error:
            if has_code(error, "key_not_found"):
                return
            raise
        for one in page["versions"]:
            value = connection.codec.decoded(key, value_of(one)) if one["op"] == "set" else None
            version, time = one["versionstamp"], time_of(one["time"])
            yield Revision(one["op"], value, version, time, one.get("token"), one.get("label"))
        cursor = page["cursor"]
        left = left - len(page["versions"]) if cursor else 0


async def listed_entry(connection: Connection, key: str, version: object) -> Entry | None:
    """Find a version in a key's history, which has values from before the retention period."""
    if not isinstance(version, str) or not re.fullmatch("[0-9a-f]{16}0000", version):
        return None
    if key in (".", ".."):
        return None
    # Old versions never change, so any replica will do.
    cursor = f"{int(version, 16) + 0x10000:020x}"
    path = path_of("history", text(key), cursor=cursor, limit=1, consistency="eventual")
    page = await send(connection, Request("GET", path, "versions"))
    for one in page["versions"]:
        if one["op"] == "set" and one["versionstamp"] == version:
            return connection.codec.entry({**one, "key": key})
    return None
