"""The constructor that both clients share."""

import ipaddress
import os
import re
import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Generic, TypeVar
from urllib.parse import urlsplit

from .clock import Duration
from .connection import Connection
from .errors import InvalidError
from .runtime import Runtime
from .values import Codec
from .wire import flag, text

Transport = TypeVar("Transport")


class BaseClient(Generic[Transport]):
    _runtime_type: Callable[..., Runtime]

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
        plaintext_tokens: bool | None = None,
        timeout: Duration = 10,
        session: str | None = None,
        primary_only: bool | None = None,
        tls_ca: str | os.PathLike[str] | None = None,
        ssl_context: ssl.SSLContext | None = None,
        transport: Transport | None = None,
        encode: Callable[[Any], Any] | None = None,
        decode: Callable[[str, Any], Any] | None = None,
    ) -> None:
        """Create a client, which connects with its first call.

        Args:
            urls: The nodes of a cluster and of its standbys, as a list or separated by commas.
            token: The access token, or a function that returns the current one.
            plaintext_tokens: Whether the token may go to an http:// URL beyond loopback, because
                a proxy or service mesh encrypts it. By default `$ANKYLO_PLAINTEXT_TOKENS`.
            timeout: The time for a call with all its retries.
            session: Another client's `session`, so that even stale reads include its writes.
            primary_only: Whether to skip clusters that are not the primary. On with several URLs.
            tls_ca: A certificate authority to trust besides the default ones, as a path or as PEM
                text. By default `$ANKYLO_TLS_CA`.
            ssl_context: Replaces all TLS settings, for example to send a client certificate.
            transport: Replaces the client's own connections, for example to use a proxy.
            encode: Converts each object that JSON cannot represent, as `ankylo.to_json` does.
            decode: Gets the key or queue and the value of everything that is read, and converts it.
        """
        if session is not None and not re.fullmatch("[0-9a-f]{20}", text(session, "session")):
            raise InvalidError("Invalid session: expected 20 hexadecimal digits")
        if not all(hook is None or callable(hook) for hook in (encode, decode)):
            raise InvalidError("Invalid encode or decode: expected a function")
        if ssl_context and transport:
            raise InvalidError(
                "Cannot combine ssl_context with transport: pass it to that as verify"
            )
        if tls_ca is not None and (ssl_context or transport):
            raise InvalidError("Cannot combine tls_ca with ssl_context or transport: load it there")
        runtime = self._runtime_type(ssl_context, transport, tls_ca)
        self._connection = connection = Connection(runtime, urls, token, timeout)
        if not _allows_plaintext(plaintext_tokens) and token:
            _require_tls(connection.urls)
        connection.codec = Codec(encode, decode)
        connection.saw(session or "")
        if primary_only is not None:
            connection.primary_only = flag(primary_only, "primary_only")
        self._arguments = {
            "urls": connection.urls,
            "token": token,
            "plaintext_tokens": plaintext_tokens,
            "timeout": timeout,
            "primary_only": primary_only,
            "tls_ca": tls_ca,
            "ssl_context": ssl_context,
            "transport": transport,
            "encode": encode,
            "decode": decode,
        }

    def __getstate__(self) -> tuple[dict[str, Any], str]:
        """A pickled client keeps its settings and its session, and connects by itself."""
        local = ("_connection", "_core", "_key_calls")
        return {name: one for name, one in vars(self).items() if name not in local}, self.session

    def __setstate__(self, state: tuple[dict[str, Any], str]) -> None:
        attributes, session = state
        vars(self).update(attributes)
        BaseClient.__init__(self, **attributes["_arguments"], session=session)

    @property
    def session(self) -> str:
        """The highest version that this client has seen."""
        return self._connection.session


def _allows_plaintext(setting: bool | None) -> bool:
    if setting is not None:
        return flag(setting, "plaintext_tokens")
    # The spellings are those of the node's settings.
    variable = os.environ.get("ANKYLO_PLAINTEXT_TOKENS", "").strip().lower()
    return variable in ("true", "t", "yes", "y", "on", "1")


def _require_tls(urls: Sequence[str]) -> None:
    for url in map(urlsplit, urls):
        if url.scheme == "http" and not _is_loopback(url.hostname or ""):
            raise InvalidError(
                f"Cannot send a token to {url.netloc} without TLS. Use https://, or if a proxy or "
                "service mesh encrypts the connection, pass plaintext_tokens=True or set "
                "ANKYLO_PLAINTEXT_TOKENS=true",
                {"code": "plaintext_token"},
            )


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
