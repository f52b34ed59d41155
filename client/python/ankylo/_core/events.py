"""Parses the event stream of a watch, and gives each change a cursor.

The server resumes only between commits. After the last change of a commit, the cursor is its
version. Elsewhere it is VERSION.cCOUNT.HASH, or VERSION.iCOUNT.HASH within the initial entries:
the watch requests that commit again, and skips COUNT changes if they have that hash. The server's
order within a commit depends on its shards, so changes are sorted by key. Programs save cursors,
so these forms must stay readable.
"""

import hashlib
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

from .failures import error_of
from .wire import Entry, Json, entry_of, value_of

_CURSOR = re.compile(r"([0-9a-f]{20})\.([ci])\d+\.[0-9a-f]+")
_EVENT = re.compile(rb"event: (\w+)\n(?:id: (\w+)\n)?data: (.+)", re.DOTALL)


@dataclass(frozen=True)
class Change:
    """A change of a key. For a `drop`, `key` is a prefix whose keys are all gone."""

    type: Literal["set", "delete", "expire", "drop"]
    key: str
    value: Any
    version: str
    # Resumes a watch after this change. Unlike `version`, it also works within a commit.
    cursor: str
    previous: Entry | None = None


class CommitParser:
    """Reads one connection. A commit that is cut off arrives whole on the next."""

    def __init__(self) -> None:
        self._rest = b""
        self._events: list[Json] = []

    def feed(self, chunk: bytes) -> Iterator[tuple[str, list[Json]]]:
        """Yield the version and the events of each complete commit. Progress has no events."""
        *blocks, self._rest = (self._rest + chunk).split(b"\n\n")
        for match in filter(None, map(_EVENT.search, blocks)):
            event = {**json.loads(match[3]), "type": match[1].decode()}
            if event["type"] == "reset":
                status = 410 if event["reason"] == "vacuumed" else 503
                raise error_of({**event, "code": event["reason"], "status": status})
            if key := event.get("key") or event.get("prefix"):
                self._events.append({**event, "key": key})
            if match[2]:
                events, self._events = self._events, []
                yield match[2].decode(), events


def start_of(cursor: str | None) -> Json:
    """Return the parameters with which a stream includes everything after a cursor."""
    match = _CURSOR.fullmatch(cursor or "")
    if not match:
        return {"from": cursor}
    if match[2] == "i":
        return {"initial": True, "at": match[1]}
    return {"from": f"{max(0, int(match[1][:16], 16) - 1):016x}0000"}


def is_before(version: str, cursor: str | None) -> bool:
    """Return whether a resumed stream has yet to reach the commit that a cursor lies within."""
    match = _CURSOR.fullmatch(cursor or "")
    return match is not None and version < match[1]


def changes_of(
    version: str, events: list[Json], *, is_initial: bool, after: str | None
) -> list[Change]:
    """Return the changes of a commit, without those up to the cursor `after`."""
    changes: list[Change] = []
    digest = hashlib.blake2b(digest_size=8)
    for count, event in enumerate(sorted(events, key=lambda one: one["key"]), 1):
        kind, key = event["type"], event["key"]
        digest.update(f"{kind} {len(key)} {key}".encode())
        within = f"{version}.{'i' if is_initial else 'c'}{count}.{digest.hexdigest()}"
        cursor = version if count == len(events) else within
        previous = entry_of({**event["prev"], "key": key}) if event.get("prev") else None
        changes.append(Change(kind, key, value_of(event), event["versionstamp"], cursor, previous))
        if within == after:
            changes.clear()
    return changes
