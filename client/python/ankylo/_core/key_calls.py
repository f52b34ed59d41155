"""Gets, plain sets and deletes. Those that tasks begin in one turn of a loop share a request.

No call waits for another's response, so a slow request holds up no later ones. A call that is alone
in its turn, or that its batch could not serve, sends its own request.
"""

import asyncio
from dataclasses import dataclass, field

from .call import Call, Limits, Request, paired, raise_failure, send
from .clock import now
from .connection import Connection
from .errors import AnkyloError
from .failures import kind_of, traits_of
from .tracing import traceparent
from .wire import Json, batch_content, json_bytes, path_of
from .write_batch import Member, WriteBatch

_MEMBER_COUNT_MAX = 64
_BATCH_BYTES_MAX = 65536
# A call may end this much earlier, or a tenth of its timeout, to share the deadline of a batch.
_SLACK_SECONDS_MAX = 0.1
_BULK_KEY_COUNT_MAX = 1000


@dataclass
class _Batch:
    max_staleness: str | None
    is_write: bool
    token: str | None = field(repr=False)
    deadline: float
    members: list[Member] = field(default_factory=list)
    size_bytes: int = 0


class KeyCalls:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._slack = min(_SLACK_SECONDS_MAX, connection.timeout / 10)
        # The batches that calls can still join.
        self._open: dict[object, _Batch] = {}

    async def run(self, operation: Json, max_staleness: str | None = None) -> Json:
        """Return the result of an operation without conditions."""
        connection, encoded = self._connection, json_bytes(operation)
        connection.runtime.require_open()
        deadline, is_write = connection.deadline(), operation["op"] != "get"
        token = await connection.token(deadline)
        if connection.runtime.is_async:
            shared = await self._share(encoded, _Batch(max_staleness, is_write, token, deadline))
            if shared is not None:
                return shared
        if operation["op"] == "set":
            body = b'{"mutations":[%b]}' % encoded
            request = Request("POST", "/v1/txn", "versionstamp", body, is_write=True)
        else:
            request = _batch_request(max_staleness, batch_content([encoded]), is_write=is_write)
        response = await Call(connection, request, Limits(deadline), token).run()
        result: Json = response if operation["op"] == "set" else response["results"][0]
        return result

    async def get_many(self, keys: list[str], max_staleness: str | None) -> dict[str, Json]:
        """Return the result for each key. A response that is full leaves the rest for the next."""
        found: dict[str, Json] = {}
        asked: list[str] = []

        def settle(results: list[Json]) -> None:
            served = {key: one for key, one in paired(asked, results) if _is_served(one)}
            found.update(served)
            if not served:
                raise_failure(results, is_write=False)

        for start in range(0, len(keys), _BULK_KEY_COUNT_MAX):
            limits = Limits(self._connection.deadline())
            asked = keys[start : start + _BULK_KEY_COUNT_MAX]
            while asked := [key for key in asked if key not in found]:
                body = json_bytes({"operations": [{"op": "get", "key": key} for key in asked]})
                request = _batch_request(max_staleness, body)
                request.settle = settle
                await send(self._connection, request, limits)
        return found

    async def _share(self, operation: bytes, own: _Batch) -> Json | None:
        """Join the open batch of the same kind, or else open `own` for one turn."""
        loop = asyncio.get_running_loop()
        kind = (
            loop,
            own.max_staleness,
            own.is_write,
            own.token,
            # A request has one parent span.
            traceparent(only_sampled=True),
            self._connection.runtime.caller_state(),
        )
        member, batch = Member(operation, loop.create_future()), self._open.get(kind)
        if not (
            batch
            and len(batch.members) < _MEMBER_COUNT_MAX
            and batch.size_bytes + len(operation) <= _BATCH_BYTES_MAX
            and 0 <= own.deadline - batch.deadline <= self._slack
        ):
            batch = self._open[kind] = own
        batch.members.append(member)
        batch.size_bytes += len(operation)
        if batch is own:
            try:
                await asyncio.sleep(0)
            except BaseException:
                member.outcome.cancel()
                raise
            finally:
                if self._open.get(kind) is own:
                    del self._open[kind]
                self._start(own)
        return await member.outcome

    def _start(self, batch: _Batch) -> None:
        members = batch.members = [one for one in batch.members if not one.outcome.done()]
        if len(members) < 2:
            for member in members:
                member.resolve(None)
            return

        def end_if_unwanted(_: object) -> None:
            """Wait for one open member after the other, which is cheaper than a callback each."""
            if waiting := next((one for one in members if not one.outcome.done()), None):
                waiting.outcome.add_done_callback(end_if_unwanted)
            elif any(one.outcome.cancelled() for one in members):
                task.cancel()

        def cancel_members() -> None:
            for member in members:
                member.outcome.cancel()

        task = self._connection.runtime.spawn(self._send(batch))
        # Members are still open at the task's end only if the program has cancelled it.
        task.done.add_listener(cancel_members)
        end_if_unwanted(None)

    async def _send(self, batch: _Batch) -> None:
        try:
            if batch.is_write:
                limits = Limits(batch.deadline)
                await WriteBatch(self._connection, batch.members, limits, batch.token).settle_all()
            else:
                await self._read(batch)
        except Exception as error:
            for member in batch.members:
                member.reject(error)

    async def _read(self, batch: _Batch) -> None:
        def settle(results: list[Json]) -> None:
            for member, result in paired(batch.members, results):
                member.resolve(result if _is_served(result) else None)

        is_split = False

        def splits(error: AnkyloError) -> bool:
            """The gets of a batch read one version, so one key or shard can fail them all."""
            nonlocal is_split
            is_partial = bool(error.problem) and traits_of(error).scope != "cluster"
            # Without a network error, one value may be too much for a gateway or Python's parser.
            is_unusable = kind_of(error) == "unreachable" and not error.__cause__
            is_split = (is_partial or is_unusable) and now() < batch.deadline
            return is_split

        request = _batch_request(
            batch.max_staleness, batch_content(one.operation for one in batch.members)
        )
        request.settle = settle
        limits = Limits(batch.deadline, gives_up=splits)
        try:
            await Call(self._connection, request, limits, batch.token).run()
        except AnkyloError as error:
            if not is_split and kind_of(error) not in ("invalid", "blocked"):
                raise
            for member in batch.members:
                member.resolve(None)


def _batch_request(max_staleness: str | None, body: bytes, *, is_write: bool = False) -> Request:
    if max_staleness is None:
        return Request("POST", "/v1/batch", "results", body, is_write)
    path = path_of("batch", consistency="bounded", max_staleness=max_staleness)
    return Request("POST", path, "results", body, is_stale=True)


def _is_served(result: Json) -> bool:
    return bool(result["status"] == 200 or result.get("code") == "key_not_found")
