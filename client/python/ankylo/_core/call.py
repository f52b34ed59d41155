"""Sends a request to node after node, until one has a result or the time is over.

A write keeps its idempotency key, its token and its bytes over all attempts.
"""

import json
import math
import secrets
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from .._version import __version__
from .clock import Instant, backoff, jitter, now
from .connection import Connection, Lane
from .errors import AnkyloError, InvalidError, UnavailableError, UnknownOutcomeError
from .failures import classified, error_of, is_cluster_problem, kind_of, timed_out, traits_of
from .late_responses import LateResponses
from .redirects import exchange
from .retry_scope import ScopedWrite
from .runtime import HttpRequest, NetworkError, Response, Semaphore
from .tracing import traceparent
from .wire import Json, json_bytes

T = TypeVar("T")

_USER_AGENT = f"ankylo-python/{__version__}"
_PATH_LENGTH_MAX = 65536
# The cluster forgets an idempotency key after twice as long.
_RETRY_WINDOW_SECONDS = 300
# A retry that the deadline cuts short would turn a definite failure into an unknown outcome.
_RETRY_SECONDS_MIN = 0.1
# The node gives up before the client does, so that it can report that nothing was applied.
_SERVER_SHARE = 0.8
_CERTIFICATE_REMEDY = (
    "To trust the cluster's CA, set tls_ca or ANKYLO_TLS_CA to its ca.pem, or load that into your "
    "ssl_context or transport. The certificate must also be current, and name the URL's host"
)
_SESSION_LOST = {
    "status": 410,
    "code": "version_abandoned",
    "header": "Ankylo-Session",
    "detail": "The session has ended: the client has reached another site or a restored cluster, "
    "which may lack its writes",
}


@dataclass
class Limits:
    """The time that a request may take."""

    deadline: float
    # The time for the first attempt. It doubles if that proves too short.
    attempt_seconds: float = 1
    # Further time for each attempt, for a request that the server may hold.
    wait_seconds: float = 0
    lane: Lane = "calls"
    # Is told of each failed attempt, and ends the retries by returning True.
    gives_up: Callable[[AnkyloError], bool] = lambda _: False
    # Whether it releases something, which a closed client may still do.
    is_cleanup: bool = False


@dataclass
class Request:
    method: str
    path: str
    # A field that a node's response has, and a gateway's page lacks. None for an event stream.
    expects: str | None
    body: Json | bytes = b""
    is_write: bool = False
    # Whether the client has made up the query, so that its warnings would mislead.
    hides_warnings: bool = False
    # Whether any replica may respond, also that of a standby.
    is_stale: bool = False
    # Sending the same request again reveals the outcome of a write.
    idempotency_key: str = ""
    # Returns a part of each attempt's `Prefer` header.
    prefer: Callable[[], str] | None = None
    headers: Mapping[str, str] | None = None
    # Takes the results of a batch, and raises to retry it. By default, any failed operation does.
    settle: Callable[[list[Json]], None] | None = None
    # Whether an attempt has begun.
    is_attempted: bool = False

    def __post_init__(self) -> None:
        if len(self.path) > _PATH_LENGTH_MAX:
            raise InvalidError("Cannot send the request: its URL is too long")
        if self.is_write and not self.idempotency_key:
            self.idempotency_key = secrets.token_hex(16)


def batch_write(**operation: object) -> Request:
    return Request("POST", "/v1/batch", "results", {"operations": [operation]}, is_write=True)


async def send(connection: Connection, request: Request, limits: Limits | None = None) -> Any:
    """Return the response's JSON or, for an event stream, the node's URL and the open response."""
    limits = limits or Limits(connection.deadline())
    if not limits.is_cleanup:
        connection.runtime.require_open()
    return await Call(connection, request, limits, await connection.token(limits.deadline)).run()


def raise_failure(results: list[Json], *, is_write: bool) -> None:
    """Raise the error of the first operation that has failed, if any."""
    for result in results:
        if result["status"] != 200 and result.get("code") != "key_not_found":
            raise error_of(result, is_write=is_write)


def paired(operations: Sequence[T], results: list[Json]) -> list[tuple[T, Json]]:
    if len(results) != len(operations):
        raise NetworkError("the response has the wrong number of results")
    return list(zip(operations, results, strict=True))


class Call:
    """The attempts of one request."""

    def __init__(
        self, connection: Connection, request: Request, limits: Limits, token: str | None
    ) -> None:
        self._connection = connection
        self._request = request
        self._limits = limits
        self._attempt_seconds = limits.attempt_seconds
        # The node's time for an attempt that stays open. It does not depend on the number of URLs.
        self._node_seconds = limits.attempt_seconds
        scope = connection.scope_of(token)
        self._write = ScopedWrite(scope, len(connection.urls)) if request.is_write else None
        self._token = token
        self._traceparent = traceparent()
        # The first attempt that may have been applied: its failure, and when it was sent.
        self._doubt: AnkyloError | None = None
        self._applied_since: Instant | None = None
        self._failure_count = 0
        # The longest `Retry-After` in this round over the URLs.
        self._retry_after: float | None = None
        # Set after the first overdue attempt of a read, so that other calls need no thread.
        self._late: LateResponses | None = None
        # The lane in which it holds a slot.
        self._slots: Semaphore | None = None
        # From a refused certificate until a node responds: that failure, and the URLs tried since.
        self._distrust: tuple[AnkyloError, set[str]] | None = None
        # Whether an attempt may have arrived.
        self._is_sent = False

    async def run(self) -> Any:
        is_background = self._limits.lane in ("none", "renewals") or self._limits.is_cleanup
        if self._connection.is_loss_unreported and not is_background:
            self._connection.is_loss_unreported = False
            raise self._connection.end_session(error_of(_SESSION_LOST))
        slots = self._connection.lanes().get(self._limits.lane)
        if slots and not await slots.acquire(self._limits.deadline - now() - _RETRY_SECONDS_MIN):
            raise timed_out("The request timed out behind the client's earlier ones")
        self._slots = slots
        try:
            return await self._retry()
        finally:
            self._release_slot()
            if self._late:
                self._late.close()

    def _release_slot(self) -> None:
        slots, self._slots = self._slots, None
        if slots:
            slots.release()

    async def _retry(self) -> Any:
        connection = self._connection
        if self._seconds_left() <= 0:
            raise timed_out("The timeout ended before the request was sent")
        cost_by_kind: dict[str, float] = defaultdict(float)
        while True:
            url, sent = self._next_url(), Instant()
            try:
                return await self._attempt(url)
            except NetworkError as cause:
                self._is_sent |= not cause.is_unsent
                is_in_doubt = self._write and not cause.is_unsent
                create = UnknownOutcomeError if is_in_doubt else UnavailableError
                error: AnkyloError = create(f"Cannot reach {url}: {cause.message}")
                error.__cause__ = cause.__cause__
                classified(error, cause.kind, connection.urls)
                if cause.is_untrusted and not self._distrust:
                    self._distrust = error, set()
            except AnkyloError as refusal:
                error = classified(refusal, kind_of(refusal), connection.urls)
            except BaseException:
                # A program that cancels slow calls would otherwise never leave a frozen node.
                self._leave(url)
                raise
            if self._write and self._write.failed(error):
                if self._seconds_left() > 0:
                    continue
                # The response only asks for another attempt, so the call fails for lack of time.
                error = UnavailableError(f"The write timed out before {url} could accept it")
                classified(error, "timeout", connection.urls)
            self._note_failure(error, url, sent)
            # One unavailable shard must not hold up the renewals of others.
            if self._limits.lane == "renewals":
                self._release_slot()
            took = sent.elapsed()
            # Only contention predicts the next attempt. Otherwise another node may respond at once.
            needed = _RETRY_SECONDS_MIN + (min(1, 2 * took) if kind_of(error) == "contended" else 0)
            is_abandoned = self._limits.gives_up(error)
            if self._distrust:
                refused, tried = self._distrust
                tried.add(url)
                is_last = is_abandoned or self._seconds_left() < needed
                if is_last or len(tried) == len(connection.urls):
                    raise self._certificate_error(refused)
            elif not is_abandoned:
                await connection.runtime.wait(min(self._pause_after(error), self._seconds_left()))
            cost_by_kind[kind_of(error)] += sent.elapsed()
            if is_abandoned or self._seconds_left() < needed:
                # The last failure may be untypical, such as the one dead node of a slow cluster.
                costliest = max(cost_by_kind, key=lambda kind: cost_by_kind[kind])
                raise classified(self._doubt or error, costliest)

    def _next_url(self) -> str:
        connection = self._connection
        url = connection.url
        if self._distrust:
            return next(one for one in (url, *connection.urls) if one not in self._distrust[1])
        if self._request.is_stale and not self._request.is_attempted:
            return connection.nearest().beside(url, self._identity())
        return url

    def _leave(self, url: str) -> None:
        self._connection.leave(url)
        if self._request.is_stale:
            self._connection.nearest().avoid(url)

    def _certificate_error(self, refused: AnkyloError) -> AnkyloError:
        """Retrying would not help. Workers and renewals still outlast it, as any outage."""
        create, outcome = (
            (UnknownOutcomeError, "An earlier attempt may have been applied")
            if self._doubt
            else (UnavailableError, "Nothing was applied" if self._is_sent else "Nothing was sent")
        )
        error = create(f"{refused}. {outcome}. {_CERTIFICATE_REMEDY}")
        error.__cause__ = refused.__cause__
        return classified(error, "unreachable", self._connection.urls)

    def _seconds_left(self) -> float:
        in_doubt_for = self._applied_since.elapsed() if self._applied_since else 0
        window = _RETRY_WINDOW_SECONDS - in_doubt_for if self._write else math.inf
        return min(self._limits.deadline - now(), window)

    def _note_failure(self, error: AnkyloError, url: str, sent: Instant) -> None:
        """Prepare the next attempt, or raise the call's error if there is to be none."""
        remedy = traits_of(error).remedy
        if remedy == "retry" or kind_of(error) == "blocked":
            self._leave(url)
        if remedy != "retry":
            # A check of the token or a quota, or a proxy, refuses without seeing earlier attempts.
            raise self._doubt if self._doubt and remedy != "none" else error
        if self._write:
            own = error if isinstance(error, UnknownOutcomeError) else None
            self._doubt = self._write.outcome or self._doubt or own
            if self._doubt and not self._applied_since:
                self._applied_since = sent
        if sent.elapsed() > self._attempt_seconds / 2:
            # Silence may be the fault of one node, so it doubles the time only once in a round.
            self._attempt_seconds *= 2 ** (1 if error.problem else 1 / len(self._connection.urls))
            self._node_seconds *= 2
        is_stream = self._request.expects is None
        is_read = not self._write and (is_stream or self._limits.lane == "calls")
        if is_read and kind_of(error) == "timeout" and not error.problem:
            self._late = self._late or LateResponses(self._connection.runtime)

    def _pause_after(self, error: AnkyloError) -> float:
        """Try all URLs in quick succession, and back off between such rounds."""
        self._failure_count += 1
        round_count, position = divmod(self._failure_count, len(self._connection.urls))
        if kind_of(error) == "overloaded":
            self._retry_after = max(self._retry_after or 0, error.problem.get("retryAfter", 0))
        if position > 0:
            return backoff(0)
        retry_after, self._retry_after = self._retry_after, None
        if retry_after is None:
            return backoff(self._failure_count)
        spare = max(0, self._seconds_left() - retry_after)
        return retry_after + jitter(0, min(0.25 * 2 ** min(round_count, 5), spare / 2))

    async def _attempt(self, url: str) -> Any:
        connection, request = self._connection, self._request
        allowed = self._attempt_seconds + self._limits.wait_seconds
        longest = max(0.001, min(self._seconds_left(), 600))
        timeout = max(0.001, min(allowed, longest))
        request.is_attempted = True
        if self._late:
            node_timeout = min(self._node_seconds + self._limits.wait_seconds, longest)
            http = self._build(url, node_timeout)
            http.timeout = http.connect_timeout = longest
            url, response = await self._late.race(http, timeout)
            timeout = node_timeout
        else:
            response = await exchange(connection.runtime, self._build(url, timeout))
        is_kept_open, self._distrust, self._is_sent = False, None, True
        try:
            self._read_headers(url, response)
            is_stream = "text/event-stream" in response.headers.get("content-type", "")
            if request.expects is None and response.status == 200 and is_stream:
                is_kept_open = True
                return url, response
            return self._result_of(response, await self._read_body(response, timeout))
        finally:
            if not is_kept_open:
                response.close()

    def _content(self) -> bytes:
        """Return the body of the next attempt."""
        if not isinstance(self._request.body, bytes):
            self._request.body = json_bytes(self._request.body)
        return self._request.body

    def _identity(self) -> dict[str, str]:
        headers = {"user-agent": _USER_AGENT}
        if self._token:
            headers["authorization"] = f"Bearer {self._token}"
        return headers

    def _build(self, url: str, timeout: float) -> HttpRequest:
        request, content = self._request, self._content()
        headers = {"user-agent": _USER_AGENT, "ankylo-session": self._connection.session}
        if content:
            headers["content-type"] = "application/json"
        if self._traceparent:
            headers["traceparent"] = self._traceparent
        if request.headers:
            headers.update(request.headers)
        headers["ankylo-timeout"] = f"{math.ceil(timeout * _SERVER_SHARE * 1000)}ms"
        if self._token:
            headers["authorization"] = f"Bearer {self._token}"
        preferences = [request.prefer()] if request.prefer else []
        if self._write:
            headers["idempotency-key"] = request.idempotency_key
            self._write.begin_attempt(headers, preferences)
        if self._connection.primary_only and not self._request.is_stale:
            preferences.append("role=primary")
        if preferences:
            headers["prefer"] = ", ".join(preferences)
        connect = min(timeout, self._attempt_seconds)
        return HttpRequest(
            request.method,
            url,
            request.path,
            headers,
            self._content,
            timeout,
            connect,
            self._limits.deadline,
        )

    def _read_headers(self, url: str, response: Response) -> None:
        connection, headers = self._connection, response.headers
        role = headers.get("ankylo-role") if connection.primary_only else None
        if role and not self._accepts(role, response.status):
            # The body of a server error tells whether a write is in doubt.
            if self._write and response.status >= 500:
                return
            message = (
                f"Cannot reach the primary: {url} has the role {role}. "
                "To use that cluster, list only its nodes and pass primary_only=False"
            )
            raise classified(UnavailableError(message, {"role": role}), "notPrimary")
        if role == "former-primary":
            self._leave(url)
        if self._write:
            self._write.received(headers)
        connection.saw(headers.get("ankylo-session", ""))
        if "ankylo-warning" in headers and not self._request.hides_warnings:
            connection.warn(headers["ankylo-warning"])

    def _accepts(self, role: str, status: int) -> bool:
        """Return whether a response counts although its cluster is not the primary."""
        # The data of any other role, such as a rehearsal, is not a state of the primary.
        if role not in ("standby", "former-primary"):
            return False
        # A write may have been applied just before the role changed.
        return status < 300 if self._write else self._request.is_stale

    async def _read_body(self, response: Response, timeout: float) -> bytes:
        chunks: list[bytes] = []
        while chunk := await response.read(timeout):
            if chunks and now() > self._limits.deadline:
                raise NetworkError("the response is too slow", "timeout")
            chunks.append(chunk)
        return b"".join(chunks)

    def _result_of(self, response: Response, content: bytes) -> Any:
        request, status, body = self._request, response.status, _object_in(content)
        if status >= 300:
            problem = {**body, "status": status}
            if status < 400 and "location" in response.headers:
                target = response.headers["location"].partition("?")[0]
                problem["detail"] = f"Cannot follow the redirect ({status}) to {target}"
            if status == 429:
                delay = response.headers.get("retry-after", "")
                problem["retryAfter"] = int(delay) if delay.isdecimal() else 0
            is_from_cluster = is_cluster_problem(response.headers.get("content-type", ""), body)
            error = error_of(problem, is_write=request.is_write, is_from_cluster=is_from_cluster)
            # One call reports that the session is from before a restore, or from another site.
            is_refused = body.get("header") == "Ankylo-Session"
            if is_refused and not (self._write and self._write.is_stranded):
                raise self._connection.end_session(error)
            raise error
        if status == 204 and request.expects == "items":
            return {"items": []}
        if request.expects not in body:
            raise NetworkError("the response is unreadable, or not from a node")
        if request.settle:
            request.settle(body["results"])
        elif request.expects == "results":
            raise_failure(body["results"], is_write=request.is_write)
        return body


def _object_in(content: bytes) -> Json:
    try:
        body = json.loads(content.decode())
    except (ValueError, RecursionError):
        return {}
    return body if isinstance(body, dict) else {}
