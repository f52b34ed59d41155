"""The certificate authorities that the client's own connections trust."""

import functools
import os
import ssl
from dataclasses import dataclass
from pathlib import Path

from .._core.errors import InvalidError

_VARIABLE = "ANKYLO_TLS_CA"


@dataclass(frozen=True)
class Trust:
    # The program's own context, which replaces all else.
    given: ssl.SSLContext | None = None
    # Certificates in PEM format, which are trusted besides the default ones.
    ca: str | None = None
    # Why the variable is not in effect. Only a certificate error reports it, because the default
    # authorities may suffice.
    problem: str | None = None

    @classmethod
    def of(cls, context: ssl.SSLContext | None, tls_ca: object) -> "Trust":
        if context:
            return cls(context)
        if tls_ca is not None:
            try:
                return cls(ca=_certificates_in(tls_ca))
            except ValueError as error:
                raise InvalidError(f"Invalid tls_ca: {error}") from None
        if not (path := os.environ.get(_VARIABLE)):
            return cls()
        try:
            return cls(ca=_certificates_in(Path(path)))
        except ValueError as error:
            return cls(problem=f"{_VARIABLE} is not used: {error}")

    def context(self) -> ssl.SSLContext:
        return self.given or _default_context(os.getpid(), ssl.SSLContext, self.ca)


def _certificates_in(source: object) -> str:
    """No message quotes the source, which may be a secret that was passed by mistake."""
    if not isinstance(source, str | os.PathLike):
        raise ValueError("expected a path or PEM text")
    try:
        is_text = isinstance(source, str) and "-----BEGIN" in source
        content = str(source).encode() if is_text else Path(source).read_bytes()
    except OSError as error:
        raise ValueError(f"the file cannot be read ({error.strerror})") from None
    # OpenSSL skips the comments of a bundle, but Python accepts only ASCII. Dropping zero bytes
    # also converts UTF-16, which Windows PowerShell writes and the CLI reads.
    text = content.decode("ascii", "ignore").replace("\0", "")
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except (ssl.SSLError, ValueError):
        raise ValueError("it has no certificate in PEM format") from None
    return text


@functools.lru_cache(8)
def _default_context(_pid: int, _context_type: object, ca: str | None) -> ssl.SSLContext:
    """Trust what httpx does, and `ca`. A fork or gevent's patching needs a new context."""
    if file := os.environ.get("SSL_CERT_FILE"):
        context = ssl.create_default_context(cafile=file)
    elif directory := os.environ.get("SSL_CERT_DIR"):
        context = ssl.create_default_context(capath=directory)
    else:
        import certifi

        context = ssl.create_default_context(cafile=certifi.where())
    if ca:
        context.load_verify_locations(cadata=ca)
    return context
