"""A connection of the blocking client.

The socket is non-blocking, so that the process is checked between each wait and the next read.
Under gevent, a blocking read would continue in a forked child, and take the parent's bytes.
"""

import os
import select
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from .._core.clock import now
from .._core.processes import require_process
from .addresses import connect_first, resolve
from .http1 import Endpoint

T = TypeVar("T")

# More than a TLS record, so a read leaves no decrypted bytes that a wait would overlook.
SLICE_BYTES = 65536


class SocketStream:
    def __init__(self, connected: socket.socket, pid: int) -> None:
        self._socket = connected
        self._pid = pid

    @classmethod
    async def connect(
        cls, endpoint: Endpoint, context: ssl.SSLContext | None, timeout: float
    ) -> "SocketStream":
        pid, deadline = os.getpid(), now() + timeout
        stream = cls(connect_first(resolve(endpoint.host, endpoint.port, deadline), deadline), pid)
        try:
            if context:
                stream._start_tls(context, endpoint.host, deadline)
        except BaseException:
            stream.close()
            raise
        return stream

    async def send(self, data: bytes, timeout: float) -> None:
        position = 0
        while position < len(data):
            part = data[position : position + SLICE_BYTES]
            count = self._complete(now() + timeout, self._socket.send, part, is_write=True)
            # gevent reports a full buffer this way.
            if count == 0:
                self._wait(timeout, is_write=True)
            position += count

    async def receive(self, timeout: float) -> bytes:
        deadline = now() + timeout
        self._wait(timeout, is_write=False)
        return self._complete(deadline, self._socket.recv, SLICE_BYTES)

    def is_quiet(self) -> bool:
        has_input = is_ready(self._socket.fileno(), 0)
        require_process(self._pid)
        return not has_input

    def interrupt(self) -> None:
        if self._pid == os.getpid():
            with suppress(OSError):
                # SSLSocket's own method would discard state that the reading thread is using.
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self._socket.close()

    def _start_tls(self, context: ssl.SSLContext, host: str, deadline: float) -> None:
        if context.wrap_socket.__module__ in ("ssl", "gevent.ssl"):
            self._socket = secure = context.wrap_socket(
                self._socket, server_hostname=host, do_handshake_on_connect=False
            )
            self._complete(deadline, secure.do_handshake)
            return
        # Another context, such as truststore's, may verify the certificate within this call.
        try:
            self._socket.settimeout(max(0.001, deadline - now()))
            self._socket = context.wrap_socket(self._socket, server_hostname=host)
            self._socket.setblocking(False)
        finally:
            require_process(self._pid)

    def _complete(
        self, deadline: float, operation: Callable[..., T], *args: Any, is_write: bool = False
    ) -> T:
        while True:
            try:
                return operation(*args)
            except BlockingIOError:
                needs_space = is_write
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
                needs_space = isinstance(error, ssl.SSLWantWriteError)
            self._wait(deadline - now(), is_write=needs_space)

    def _wait(self, timeout: float, *, is_write: bool) -> None:
        is_in_time = is_ready(self._socket.fileno(), max(0, timeout), is_write=is_write)
        require_process(self._pid)
        if not is_in_time:
            raise TimeoutError("no response in time")


def is_ready(descriptor: int, timeout: float, *, is_write: bool = False) -> bool:
    """Wait for a socket. Windows has no `poll`, and elsewhere `select` rejects high descriptors."""
    if not hasattr(select, "poll"):
        one = [descriptor]
        return any(select.select([] if is_write else one, one if is_write else [], one, timeout))
    poll = select.poll()
    poll.register(descriptor, select.POLLOUT if is_write else select.POLLIN)
    return bool(poll.poll(timeout * 1000))
