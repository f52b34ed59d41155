"""Chooses the node for reads that any replica may serve: the one that answers a probe fastest.

Only nodes in the cluster of the current URL count. A linked site would end the session, and a
standby would wait for it. Two nodes are in one cluster if their shard maps name a common leader.

Reads trigger the probes but never wait for them, so an idle client sends nothing. The rule matches
client/connection/nearest_node.ts.
"""

import json
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from .clock import now
from .runtime import HttpRequest, NetworkError, Runtime, Task

# A short program does not need a measurement.
_FIRST_DELAY_SECONDS = 1
_INTERVAL_SECONDS = 10
_PROBE_SECONDS_MAX = 1
# A node may be ready and still fail reads, for example because it lags.
_AVOIDED_SECONDS = 10


class _Measurement(NamedTuple):
    # The process IDs in the node's shard map.
    leaders: frozenset[str]
    # Infinite if it should serve no reads.
    round_trip_seconds: float


class _Probe(NamedTuple):
    is_healthy: bool
    body: bytes
    seconds: float


_UNREACHED = _Measurement(frozenset(), math.inf)


class NearestNode:
    """The distances from one client to its URLs. Threads share it without a mutex."""

    def __init__(self, runtime: Runtime, urls: Sequence[str]) -> None:
        self._runtime = runtime
        self._measurements = dict.fromkeys(urls, _UNREACHED)
        self._avoided_until = dict.fromkeys(urls, -math.inf)
        self._measure_at = now() + _FIRST_DELAY_SECONDS if len(urls) > 1 else math.inf
        self._tasks: list[Task] = []

    def beside(self, current: str, headers: Mapping[str, str]) -> str:
        """Return the nearest healthy URL in the cluster of another, or else that one.

        If a measurement is due, start it. `headers` identify the client to the nodes.
        """
        time = now()
        if time > self._measure_at:
            self._measure_at = time + _INTERVAL_SECONDS
            self._start(headers)
        own = self._measurements[current].leaders
        healthy = {
            url: seconds
            for url, (leaders, seconds) in self._measurements.items()
            if seconds < math.inf and time >= self._avoided_until[url] and leaders & own
        }
        # Among nodes that are about equally near, the order of the URLs decides, and not jitter.
        limit = 1.25 * min(healthy.values(), default=0) + 0.001
        return next((url for url, seconds in healthy.items() if seconds <= limit), current)

    def avoid(self, url: str) -> None:
        """Leave out a node for a while, because it has failed a request."""
        self._avoided_until[url] = now() + _AVOIDED_SECONDS

    def cancel(self) -> None:
        while self._tasks:
            self._tasks.pop().cancel()

    def _start(self, headers: Mapping[str, str]) -> None:
        self._tasks = []
        for url in self._measurements:
            measuring = self._measure(url, headers)
            try:
                self._tasks.append(self._runtime.spawn(measuring))
            except RuntimeError:
                # An interpreter that is exiting starts no threads.
                measuring.close()

    async def _measure(self, url: str, headers: Mapping[str, str]) -> None:
        found = _UNREACHED
        # A proxy may return any page, and a program's transport may raise anything.
        with suppress(Exception):
            shard_map = await self._probe(url, "/v1/shards/map", headers)
            body = json.loads(shard_map.body)
            leaders = frozenset(node["id"] for node in body["nodes"])
            # The first request may have had to open a connection.
            ready = await self._probe(url, "/readyz", headers)
            # A router has no data, so its distance says nothing about that of a read.
            is_usable = ready.is_healthy and body.get("shards") != []
            seconds = min(shard_map.seconds, ready.seconds) if is_usable else math.inf
            found = _Measurement(leaders, seconds)
        self._measurements[url] = found

    async def _probe(self, url: str, path: str, headers: Mapping[str, str]) -> _Probe:
        self._runtime.require_open()
        sent, limit = now(), _PROBE_SECONDS_MAX
        request = HttpRequest("GET", url, path, dict(headers), bytes, limit, limit, sent + limit)
        response = await self._runtime.send(request)
        try:
            chunks = []
            while chunk := await response.read(limit):
                if now() > request.deadline:
                    raise NetworkError("the response is too slow", "timeout")
                chunks.append(chunk)
        finally:
            response.close()
        # The data of a former primary or a rehearsal does not follow the primary's.
        follows = response.headers.get("ankylo-role") in (None, "standby")
        return _Probe(response.status == 200 and follows, b"".join(chunks), now() - sent)
