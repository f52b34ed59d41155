"""Encodes HTTP/1.1 requests, and collects the responses that httptools parses. It has no I/O."""

import _thread
import functools
import sys
import zlib
from collections.abc import Callable
from typing import NamedTuple, NoReturn
from urllib.parse import quote, urlsplit

import httptools  # type: ignore[import-untyped, unused-ignore]

from .._core.errors import InvalidError
from .._core.runtime import HttpRequest

# httptools would buffer a header of any length.
_FRAMING_BYTES_MAX = 100 * 1024


class ProtocolError(OSError):
    """The peer has sent something other than a complete HTTP response."""


class Endpoint(NamedTuple):
    host: str
    port: int
    is_secure: bool
    authority: str
    base_path: str


@functools.lru_cache(256)
def endpoint_of(url: str) -> Endpoint:
    try:
        parts = urlsplit(url)
        host = _ascii_host(parts.hostname or "")
        default_port = 443 if parts.scheme == "https" else 80
        port = parts.port or default_port
    except ValueError as error:
        raise InvalidError(f"Invalid URL: {error}") from error
    name = f"[{host}]" if ":" in host else host
    authority = name if port == default_port else f"{name}:{port}"
    base_path = quote(parts.path, safe="/%:!$&'()*+,=")
    return Endpoint(host, port, parts.scheme == "https", authority, base_path)


def _ascii_host(host: str) -> str:
    if host.isascii():
        # This only checks the lengths of the labels.
        return host.encode("idna").decode()
    # Python's codec follows IDNA 2003, which turns some names into those of other hosts.
    import idna

    return str(idna.encode(host), "ascii")


def encode_request(endpoint: Endpoint, request: HttpRequest) -> bytes:
    fields = "".join([f"{name}: {value}\r\n" for name, value in request.headers.items()])
    content = request.content()
    if content or request.method in ("POST", "PUT", "PATCH"):
        fields += f"content-length: {len(content)}\r\n"
    line = f"{request.method} {endpoint.base_path}{request.path} HTTP/1.1"
    head = f"{line}\r\nhost: {endpoint.authority}\r\n{fields}\r\n"
    return head.encode("latin-1") + content


class ResponseReader:
    """Collects the response to one request other than HEAD. `status` is 0 until its headers end.

    httptools calls the methods whose names begin with `on_`.
    """

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self.is_done = False
        # Whether the connection can carry another request.
        self.is_reusable = False
        self._parts: list[bytes] = []
        self.on_body = self._parts.append
        # The bytes received since the last part of the body.
        self._framing_count = 0
        self._inflater: zlib._Decompress | None = None
        self._stop_reason: str | None = None
        self._parser = httptools.HttpResponseParser(self)
        # RFC 9112 lets a client accept these. nginx sends a header in several lines, with bare line
        # feeds, if its configuration has it so.
        self._parser.set_dangerous_leniencies(
            lenient_headers=True,
            lenient_optional_cr_before_lf=True,
            lenient_spaces_after_chunk_size=True,
        )

    def feed(self, data: bytes) -> bytes:
        """Take received bytes, or none at the connection's end. Return those of the body."""
        if self.is_done:
            self.is_reusable = False
            return b""
        if data:
            self._parse(data)
        elif self.status and not self.headers.keys() & {"content-length", "transfer-encoding"}:
            self.is_done = True
        else:
            raise ProtocolError("the connection closed before the end of the response")
        content = b"".join(self._parts)
        self._parts.clear()
        self._framing_count = 0 if content else self._framing_count + len(data)
        if self.is_done:
            # The two refer to each other, which would leave every response to the collector.
            del self._parser
        elif self._framing_count > _FRAMING_BYTES_MAX:
            raise ProtocolError("the response's headers are too long")
        return self._decompressed(self._inflater, content) if self._inflater else content

    def on_message_begin(self) -> None:
        if self.is_done:
            self._stop("the response is followed by another")

    def on_header(self, raw_name: bytes, raw_value: bytes) -> None:
        # Trailers arrive here as well.
        if not self.status:
            name = raw_name.lower().decode("latin-1")
            # The leniency allows it, and httptools would frame the body by such a header.
            if " " in name:
                self._stop("the name of a header has a space")
            value = raw_value.strip(b" \t").decode("latin-1")
            self.headers[name] = f"{self.headers[name]}, {value}" if name in self.headers else value

    def on_headers_complete(self) -> None:
        status, headers = self._parser.get_status_code(), self.headers
        if status < 100 or status == 101:
            self._stop(f"the response has the status {status}")
        if status < 200:
            headers.clear()
            return
        if status not in (204, 304):
            self._begin_body()
        self.status = status

    def on_message_complete(self) -> None:
        if self.status:
            # httptools overlooks the option before a tab.
            is_closing = "close" in self.headers.get("connection", "").lower()
            self.is_done = True
            self.is_reusable = self._parser.should_keep_alive() and not is_closing

    def _begin_body(self) -> None:
        headers = self.headers
        if (coding := headers.get("transfer-encoding")) is not None:
            if coding.lower() != "chunked":
                self._stop("the response has an unknown transfer coding")
            # Otherwise a chunk that lacks a byte would end with its carriage return.
            self._parser.set_dangerous_leniencies(
                lenient_headers=False, lenient_optional_cr_before_lf=False
            )
        is_compressed = headers.get("content-encoding", "").lower() in ("gzip", "deflate")
        if is_compressed and headers.get("content-length") != "0":
            # This window size accepts the header of either format.
            self._inflater = zlib.decompressobj(32 + zlib.MAX_WBITS)

    def _stop(self, reason: str) -> NoReturn:
        """End the parsing from within a callback."""
        self._stop_reason = reason
        raise ProtocolError(reason)

    def _parse(self, data: bytes) -> None:
        handled = sys.exc_info()[1]
        try:
            if handled is None:
                self._parser.feed_data(data)
            else:
                _call_in_thread(functools.partial(self._parser.feed_data, data))
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            self.is_reusable = False
            # What a signal handler raises during a callback becomes the error's context.
            raised = error.__context__
            if raised is not None and raised is not handled and not self._stop_reason:
                raise raised from None
            # Surplus bytes cost only the connection.
            if not self.is_done:
                advice = "" if self.status else ". Check the URL's scheme and port"
                raise ProtocolError(self._stop_reason or f"invalid HTTP: {error}{advice}") from None

    def _decompressed(self, inflater: "zlib._Decompress", content: bytes) -> bytes:
        try:
            body = inflater.decompress(content)
        except zlib.error as error:
            raise ProtocolError("the response cannot be decompressed") from error
        if self.is_done and not inflater.eof:
            raise ProtocolError("the compressed response is incomplete")
        return body


def _call_in_thread(function: Callable[[], object]) -> None:
    """Call a function where no exception is being handled.

    Python would make that exception the context of httptools' error, in place of the only reference
    to what a signal handler has raised in a callback. Ctrl-C in an `except` block would be lost.
    """
    errors: list[BaseException] = []
    done = _thread.allocate_lock()

    def run() -> None:
        try:
            function()
        except BaseException as error:
            errors.append(error)
        finally:
            done.release()

    done.acquire()
    try:
        # An interrupt would leave the locks of `threading.Thread` in disorder.
        _thread.start_new_thread(run, ())
    except RuntimeError as error:
        # Unless a signal handler has raised it, the process is exiting or has too many threads.
        if "new thread" not in str(error):
            raise
        run()
    done.acquire()
    if errors:
        context = errors[0].__context__
        try:
            raise errors[0]
        finally:
            errors.pop().__context__ = context
