"""HTTP/1.1 messages (RFC 9112), without I/O. A response with ambiguous framing is an error."""

import functools
import re
import zlib
from typing import Literal, NamedTuple
from urllib.parse import quote, urlsplit

from .._core.errors import InvalidError
from .._core.runtime import HttpRequest

_HEAD_BYTES_MAX = 100 * 1024
_FIELD = r"[-!#$%&'*+.^_`|~0-9A-Za-z]+:[^\0\r\n]*"
_HEAD = re.compile(rf"HTTP/1\.[01] [1-9][0-9][0-9](?: [\t -~\x80-\xff]*)?(?:\r\n{_FIELD})*")
# nginx sends a header in several lines if its configuration has it so.
_FOLD = re.compile(r"\r?\n[ \t]+")
_TRAILER = re.compile(_FIELD)
_CHUNK_SIZE = re.compile(r"([0-9A-Fa-f]{1,15})[ \t]*(?:;[^\r\n]*)?")

_State = Literal["head", "body", "until close", "size", "chunk", "chunk end", "trailer", "done"]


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


class ResponseParser:
    """Parses the response to one request other than HEAD. `status` is 0 until its headers end."""

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self._state: _State = "head"
        self._buffer = b""
        self._position = 0
        # The bytes that the body or the chunk still lacks.
        self._missing_count = 0
        self._is_persistent = False
        self._inflater: zlib._Decompress | None = None

    @property
    def is_done(self) -> bool:
        return self._state == "done"

    @property
    def is_reusable(self) -> bool:
        """Whether the connection can carry another request."""
        return self.is_done and self._is_persistent and self._position == len(self._buffer)

    def feed(self, data: bytes) -> bytes:
        """Take received bytes, or none at the connection's end. Return those of the body."""
        if not data:
            if self._state not in ("until close", "done"):
                raise ProtocolError("the connection closed before the end of the response")
            self._state, self._is_persistent = "done", False
        self._buffer, self._position = self._buffer[self._position :] + data, 0
        parts = []
        while self._state != "done" and self._position < len(self._buffer):
            if self._state in ("body", "chunk", "until close"):
                parts.append(self._take_content())
            elif (text := self._take_text()) is None:
                break
            elif self._state == "head":
                self._parse_head(text)
            else:
                self._parse_chunk_line(text)
        return self._decompressed(b"".join(parts))

    def _decompressed(self, content: bytes) -> bytes:
        if not self._inflater:
            return content
        try:
            body = self._inflater.decompress(content)
        except zlib.error as error:
            raise ProtocolError("the response cannot be decompressed") from error
        if self.is_done and not self._inflater.eof:
            raise ProtocolError("the compressed response is incomplete")
        return body

    def _take_content(self) -> bytes:
        if self._state == "until close":
            part = self._buffer[self._position :]
        else:
            part = self._buffer[self._position : self._position + self._missing_count]
            self._missing_count -= len(part)
            if self._missing_count == 0:
                self._state = "done" if self._state == "body" else "chunk end"
        self._position += len(part)
        return part

    def _take_text(self) -> str | None:
        """Return the head, or a line between chunks, once it is complete."""
        start, ending = self._position, b"\r\n\r\n" if self._state == "head" else b"\r\n"
        end = self._buffer.find(ending, start, start + _HEAD_BYTES_MAX)
        if end >= 0:
            self._position = end + len(ending)
            return self._buffer[start:end].decode("latin-1")
        if len(self._buffer) - start >= _HEAD_BYTES_MAX:
            raise ProtocolError("the response's headers are too long")
        if self._state == "head" and not b"HTTP/".startswith(self._buffer[start : start + 5]):
            raise ProtocolError("the response is not HTTP: check the URL's scheme and port")
        return None

    def _parse_head(self, head: str) -> None:
        if "\n " in head or "\n\t" in head:
            status_line, ending, fields = head.partition("\n")
            head = status_line + ending + _FOLD.sub(" ", fields)
        if not _HEAD.fullmatch(head) or (status := int(head[9:12])) == 101:
            raise ProtocolError("the response's headers are malformed")
        if status < 200:
            return
        headers = self.headers
        for line in head.split("\r\n")[1:]:
            name, _, value = line.partition(":")
            name, value = name.lower(), value.strip(" \t")
            headers[name] = f"{headers[name]}, {value}" if name in headers else value
        is_closing = "close" in headers.get("connection", "").lower()
        self._is_persistent = head.startswith("HTTP/1.1") and not is_closing
        self._state = "done" if status in (204, 304) else self._begin_body()
        if not self.is_done and headers.get("content-encoding", "").lower() in ("gzip", "deflate"):
            # This window size accepts the header of either format.
            self._inflater = zlib.decompressobj(32 + zlib.MAX_WBITS)
        self.status = status

    def _begin_body(self) -> _State:
        length, coding = self.headers.get("content-length"), self.headers.get("transfer-encoding")
        if coding is not None:
            if coding.lower() != "chunked":
                raise ProtocolError("the response has an unknown transfer coding")
            self._is_persistent &= length is None
            return "size"
        if length is None:
            return "until close"
        length, *others = set(length.split(", "))
        if others or not length.isdecimal() or len(length) > 18:
            raise ProtocolError("the response has an invalid length")
        self._missing_count = int(length)
        return "body" if self._missing_count else "done"

    def _parse_chunk_line(self, line: str) -> None:
        if self._state == "size" and (size := _CHUNK_SIZE.fullmatch(line)):
            self._missing_count = int(size[1], 16)
            self._state = "chunk" if self._missing_count else "trailer"
        elif self._state != "size" and not line:
            self._state = "done" if self._state == "trailer" else "size"
        elif self._state != "trailer" or not _TRAILER.fullmatch(line):
            raise ProtocolError("the response has a malformed chunk")
