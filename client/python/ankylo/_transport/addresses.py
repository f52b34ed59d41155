"""Resolves a host's name and connects to one of its addresses, in a thread and by a deadline."""

import errno
import os
import select
import socket
import threading
from collections.abc import Sequence
from typing import Any

from .._core.clock import now
from .._core.processes import per_process, require_process

# An element of the result of `getaddrinfo`.
Address = tuple[Any, ...]

# The time after which a host's next address is tried as well (RFC 8305).
_NEXT_ADDRESS_SECONDS = 0.25
# A lookup serves later attempts for this long after its start.
_LOOKUP_SECONDS_MAX = 30


class _Lookup:
    """Runs in a thread, because the system's resolver has no timeout."""

    def __init__(self, host: str, port: int) -> None:
        self.started = now()
        self.outcome: list[Address] | Exception | None = None
        self._thread = threading.Thread(
            target=self._run, args=(host, port), name="ankylo", daemon=True
        )
        try:
            self._thread.start()
        except RuntimeError:
            # An interpreter that is exiting starts no threads.
            self._run(host, port)

    def wait(self, deadline: float) -> None:
        if self.outcome is None:
            self._thread.join(max(0, deadline - now()))

    def _run(self, host: str, port: int) -> None:
        try:
            self.outcome = [*socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
        except Exception as error:
            self.outcome = error


# The lookups whose result no attempt has taken. A slow one would never succeed if each attempt
# began it again.
_lookups = per_process(dict[tuple[str, int], _Lookup])


def numeric_addresses(host: str, port: int) -> list[Address]:
    """Return the address that a host is, or none if it is a name."""
    try:
        return [
            *socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
        ]
    except socket.gaierror:
        return []


def in_order_of_attempts(found: Sequence[Address]) -> list[Address]:
    """If one address family is broken, the other gets the second attempt."""
    return [*found[:1], *sorted(found[1:], key=lambda one: one[0] == found[0][0])]


def stagger_seconds(untried_count: int, deadline: float) -> float:
    """Return the wait before the next address. Even a near deadline leaves time for each."""
    return max(0, min(_NEXT_ADDRESS_SECONDS, (deadline - now()) / (untried_count + 1)))


def resolve(host: str, port: int, deadline: float) -> list[Address]:
    if found := numeric_addresses(host, port):
        return found
    pid, lookups = os.getpid(), _lookups()
    lookup = lookups.get((host, port))
    if not lookup or now() - lookup.started > _LOOKUP_SECONDS_MAX:
        lookup = lookups[host, port] = _Lookup(host, port)
    lookup.wait(deadline)
    require_process(pid)
    if lookup.outcome is None:
        raise TimeoutError(f"the name {host} was not resolved in time")
    lookups.pop((host, port), None)
    if isinstance(lookup.outcome, Exception):
        raise lookup.outcome
    return lookup.outcome


def connect_first(found: Sequence[Address], deadline: float) -> socket.socket:
    """Return a non-blocking connection to whichever address responds first."""
    pid, untried = os.getpid(), in_order_of_attempts(found)
    pending: list[socket.socket] = []
    error = OSError("no address is reachable")
    try:
        while untried or pending:
            if untried:
                try:
                    pending.append(_begin(untried.pop(0)))
                except OSError as failure:
                    error = failure
                    continue
            pause = stagger_seconds(len(untried), deadline) if untried else max(0, deadline - now())
            settled = _settled(pending, pause)
            require_process(pid)
            for one in settled:
                code = one.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                pending.remove(one)
                if code == 0:
                    return one
                one.close()
                error = OSError(code, os.strerror(code))
            if not settled and now() >= deadline:
                raise TimeoutError("no connection in time")
        raise error
    finally:
        for one in pending:
            one.close()


def _begin(address: Address) -> socket.socket:
    own = socket.socket(address[0], socket.SOCK_STREAM)
    try:
        own.setblocking(False)
        own.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        code = own.connect_ex(address[4])
        if code not in (0, errno.EINPROGRESS, errno.EWOULDBLOCK):
            raise OSError(code, os.strerror(code))
    except BaseException:
        own.close()
        raise
    return own


def _settled(pending: list[socket.socket], timeout: float) -> list[socket.socket]:
    """Wait until some of the sockets have connected or failed, and return those."""
    if not hasattr(select, "poll"):
        _, connected, failed = select.select([], pending, pending, timeout)
        return [one for one in pending if one in connected or one in failed]
    poll = select.poll()
    for one in pending:
        poll.register(one, select.POLLOUT)
    ready = dict(poll.poll(timeout * 1000))
    return [one for one in pending if one.fileno() in ready]
