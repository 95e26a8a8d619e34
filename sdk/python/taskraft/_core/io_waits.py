"""Implements the waits of a call: for a socket, a sleep and a DNS lookup.

These functions are the only code that differs between asyncio and blocking callers.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import select
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

from .sync_bridge import is_blocking

_THREAD_POLL_SECONDS = 0.25  # seconds that a thread waits in place of an event loop


async def ready(
    sock: socket.socket, write: bool, seconds: float, before_close: set[Callable[[], None]]
) -> bool:
    """Waits until a socket is readable, or writable if `write` is true. Returns False if the wait times out.

    While an event loop watches the descriptor, `before_close` holds a function that stops the watch. Call that function
    before closing the socket.
    """
    fd = sock.fileno()
    if fd < 0:
        raise ConnectionAbortedError("the connection is closed")
    if is_blocking():
        return _poll(fd, write, seconds)
    loop = asyncio.get_running_loop()
    woken: asyncio.Future[bool] = loop.create_future()
    try:
        (loop.add_writer if write else loop.add_reader)(fd, settle, woken, True)
    except NotImplementedError:  # the default loop of Windows cannot watch sockets
        return await loop.run_in_executor(None, _poll, fd, write, min(seconds, _THREAD_POLL_SECONDS))
    timer = loop.call_later(seconds, settle, woken, False)

    def unwatch() -> None:
        if unwatch in before_close:
            before_close.remove(unwatch)
            timer.cancel()
            if not loop.is_closed():
                (loop.remove_writer if write else loop.remove_reader)(fd)
                settle(woken, True)

    before_close.add(unwatch)
    try:
        return await woken
    finally:
        unwatch()


def settle(future: asyncio.Future[Any], value: Any) -> None:
    """Completes a future with a result or an exception, unless the future is already done or cancelled."""
    if not future.done():
        future.set_exception(value) if isinstance(value, Exception) else future.set_result(value)


def _poll(fd: int, write: bool, seconds: float) -> bool:
    # Looked up on each call: gevent replaces poll, and eventlet and Windows have none.
    if (create := getattr(select, "poll", None)) is None:
        fds = [fd]
        return any(select.select([] if write else fds, fds if write else [], fds, seconds))
    poll = create()
    poll.register(fd, select.POLLOUT if write else select.POLLIN)
    return bool(poll.poll(math.ceil(1000 * seconds)))


async def pause(seconds: float, unless: threading.Event | None = None) -> None:
    """Sleeps for `seconds`. Another thread can interrupt a blocking sleep by setting the event `unless`."""
    if not is_blocking():
        await asyncio.sleep(seconds)
    elif unless is not None:
        unless.wait(seconds)
    else:
        time.sleep(seconds)  # noqa: ASYNC251 (there is no event loop)


async def resolve(host: str, port: int, seconds: float) -> list[Any]:
    """Returns the addresses of a host, as getaddrinfo does."""
    if is_blocking():
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    with contextlib.suppress(socket.gaierror):
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    lookup = asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    try:
        return await asyncio.wait_for(lookup, seconds)
    except TimeoutError:
        raise TimeoutError(f"no address for {host}") from None
