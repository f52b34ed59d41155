"""Follows the redirects that keep a request's method and body."""

from dataclasses import replace
from urllib.parse import quote, urljoin, urlsplit

from .runtime import HttpRequest, Response, Runtime

_REDIRECT_COUNT_MAX = 5


async def exchange(runtime: Runtime, request: HttpRequest) -> Response:
    """Make one attempt. A redirect that cannot be followed is returned as it is."""
    response = await runtime.send(request)
    for _ in range(_REDIRECT_COUNT_MAX):
        location = response.status in (307, 308) and response.headers.get("location")
        if not location or not (redirected := _redirected(request, location)):
            break
        response.close()
        request, response = redirected, await runtime.send(redirected)
    return response


def _redirected(request: HttpRequest, location: str) -> HttpRequest | None:
    old = urlsplit(request.url)
    try:
        escaped = quote(location, safe="%/:?#[]@!$&'()*+,;=", encoding="latin-1")
        new = urlsplit(urljoin(request.url + request.path, escaped))
        is_same_port = new.port == old.port
    except ValueError:
        return None
    if new.scheme not in (old.scheme, "https") or not new.hostname or "@" in new.netloc:
        return None
    headers = request.headers.copy()
    # The token goes only to the same origin, or to the same host when TLS is added.
    if new.hostname != old.hostname or (new.scheme == old.scheme and not is_same_port):
        headers.pop("authorization", None)
    path = (new.path or "/") + (f"?{new.query}" if new.query else "")
    return replace(request, url=f"{new.scheme}://{new.netloc}", path=path, headers=headers)
