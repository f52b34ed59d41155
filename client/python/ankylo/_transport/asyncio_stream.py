"""A connection of the asyncio client. It awaits only futures, which swallow no cancellation."""

import asyncio
import os
import socket
import ssl
from contextlib import suppress
from typing import cast

from .._core.clock import now
from .addresses import in_order_of_attempts, numeric_addresses, stagger_seconds
from .event_loops import call_in, loop_resources, running_loop
from .http1 import Endpoint
from .socket_stream import SLICE_BYTES, is_ready


class AsyncioStream(asyncio.Protocol):
    _transport: asyncio.Transport
    _descriptor: int

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._resources = loop_resources()
        self._received = b""
        self._error: Exception | None = None
        self._is_connected = self._is_ended = self._is_full = False
        self._waiter: asyncio.Future[bool] | None = None

    @classmethod
    async def connect(
        cls, endpoint: Endpoint, context: ssl.SSLContext | None, timeout: float
    ) -> "AsyncioStream":
        stream = cls()
        opening = stream._resources.start(stream._open(endpoint, context, timeout))
        try:
            await asyncio.wait([opening], timeout=timeout)
            if not opening.done():
                raise TimeoutError("no connection in time")
            if opening.cancelled() or stream._is_ended:
                raise stream._error or ConnectionAbortedError("the connection was closed")
        except BaseException:
            opening.cancel()
            stream.close()
            raise
        return stream

    async def send(self, data: bytes, timeout: float) -> None:
        for position in range(0, len(data), SLICE_BYTES):
            if position > 0:
                # A failed write would discard an early response that the loop has not read yet.
                await asyncio.sleep(0)
            while self._is_full and not self._is_ended:
                await self._wait(timeout)
            if self._is_ended or self._transport.is_closing():
                raise BrokenPipeError("the connection was closed")
            self._transport.write(data[position : position + SLICE_BYTES])

    async def receive(self, timeout: float) -> bytes:
        while not self._received and not self._is_ended:
            await self._wait(timeout)
        data, self._received = self._received, b""
        if not data and self._error:
            raise ConnectionError(repr(self._error)) from self._error
        if len(data) > SLICE_BYTES and not self._is_ended:
            self._transport.resume_reading()
        return data

    def is_quiet(self) -> bool:
        if self._received or self._is_ended or self._transport.is_closing():
            return False
        # The loop may not have run since the last request.
        return not is_ready(self._descriptor, 0)

    def interrupt(self) -> None:
        self.close()

    def close(self) -> None:
        # A forked child shares the selector, and would unregister its parent's socket.
        if self._pid != os.getpid():
            return
        if running_loop() is not self._loop:
            call_in(self._loop, self.close)
            return
        self._is_ended = True
        if self._is_connected:
            self._is_connected = False
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport, self._is_connected = cast(asyncio.Transport, transport), True
        self._resources.streams.add(self)
        if self._is_ended:
            self._loop.call_soon(self.close)

    def connection_lost(self, exc: Exception | None) -> None:
        self._resources.streams.discard(self)
        self._is_connected, self._is_ended, self._error = False, True, self._error or exc
        self._wake()

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) > SLICE_BYTES and not self._is_ended:
            self._transport.pause_reading()
        self._wake()

    def eof_received(self) -> None:
        self._is_ended = True
        self._wake()

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        self._wake()

    async def _open(
        self, endpoint: Endpoint, context: ssl.SSLContext | None, timeout: float
    ) -> None:
        async def attach() -> None:
            try:
                await self._loop.create_connection(
                    lambda: self,
                    sock=connected,
                    ssl=context,
                    server_hostname=endpoint.host if context else None,
                    ssl_handshake_timeout=timeout + 5 if context else None,
                )
            except Exception as error:
                self._is_ended, self._error = True, error

        def break_handshake() -> None:
            with suppress(OSError):
                connected.shutdown(socket.SHUT_RDWR)

        try:
            connected = await _connect_first(endpoint, now() + timeout)
        except Exception as error:
            self._is_ended, self._error = True, error
            return
        self._descriptor = connected.fileno()
        # If it is cancelled, uvloop closes the descriptor although the socket still owns it.
        await self._resources.start(attach(), on_cancel=break_handshake)

    async def _wait(self, timeout: float) -> None:
        self._waiter = self._loop.create_future()
        timer = self._loop.call_later(timeout, self._wake, False)
        try:
            if not await self._waiter:
                raise TimeoutError("no response in time")
        finally:
            timer.cancel()

    def _wake(self, is_in_time: bool = True) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(is_in_time)


async def _connect_first(endpoint: Endpoint, deadline: float) -> socket.socket:
    """Connect to whichever address responds first.

    uvloop lacks asyncio's option for this, which in older versions also leaks when cancelled.
    """
    loop, target = asyncio.get_running_loop(), (endpoint.host, endpoint.port)
    found = in_order_of_attempts(
        numeric_addresses(*target) or await loop.getaddrinfo(*target, type=socket.SOCK_STREAM)
    )
    connected: list[socket.socket] = []
    errors = [OSError("no address is reachable")]

    async def attempt(family: int, address: tuple[object, ...]) -> None:
        own = None
        try:
            own = socket.socket(family, socket.SOCK_STREAM)
            own.setblocking(False)
            own.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await loop.sock_connect(own, address)
            connected.append(own)
        except OSError as error:
            errors.append(error)
        finally:
            if own and own not in connected:
                own.close()

    pending: set[asyncio.Task[None]] = set()
    try:
        while not connected and (found or pending):
            if found:
                family, _, _, _, address = found.pop(0)
                pending.add(loop_resources().start(attempt(family, address)))
            pause = stagger_seconds(len(found), deadline) if found else None
            _, pending = await asyncio.wait(
                pending, timeout=pause, return_when=asyncio.FIRST_COMPLETED
            )
        if not connected:
            raise errors[-1]
        return connected.pop(0)
    finally:
        for task in pending:
            task.cancel()
        for spare in connected:
            spare.close()
