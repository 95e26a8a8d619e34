"""Implements streams of JSON messages, which fail over between masters as single requests do."""

from __future__ import annotations

import contextlib
import json
import time
from typing import Any

from .._core.timeouts import deadline
from ..errors import Refused
from . import websocket
from .connection_pool import LOST
from .failover import Interrupted, Search
from .masters import ANSWER_TIME, Masters, encode
from .response import BadAnswer
from .version_check import TooOld
from .wire import Answer, Connection, Interrupt

# Seconds without a byte before a WebSocket is pinged. After the same time again, the WebSocket counts as lost. Behind a
# proxy, only the stream itself can show that its master is unresponsive, because other requests may reach other
# masters.
QUIET = 2.0
# The read timeout in seconds for a stream that cannot be pinged. A line-delimited HTTP response has no pings, and a
# master cannot answer a ping if it does not read while it works.
QUIET_WITHOUT_PINGS = 10.0
HANDSHAKE_TIMEOUT = 4.0  # In seconds. The timeout is short because a proxy may have chosen an unresponsive master.
RETRY_UPGRADE = 60.0  # seconds of polling after a failed WebSocket upgrade, before the next upgrade is tried
# A connection that lasts this many seconds counts as healthy. Its loss starts a new retry period, with the shortest
# backoff.
_HEALTHY_AFTER_SECONDS = 1.0


class NoStream(Exception):
    """The masters, or a proxy in front of them, do not offer the WebSocket. The caller has to poll instead."""


class Stream:
    """A stream of messages that outlasts its connections.

    The owner calls `open_socket` or `open_lines` whenever `is_open` is False. One caller receives, and any number of
    callers may send. Sending never raises. If the connection is lost, `receive` returns None, and the owner has to
    reopen the stream and resend the messages that still matter.
    """

    def __init__(
        self, masters: Masters, patience: float | None = None, interrupt: Interrupt | None = None
    ) -> None:
        self._masters, self._patience, self._interrupt = masters, patience, interrupt
        self._connection: Connection | None = None
        # The WebSocket on the connection, if the connection was upgraded.
        self._socket: websocket.WebSocket | None = None
        self._search: Search | None = None  # the failover state since the last healthy connection
        self._at = 0
        self._opened = 0.0
        self._lines = bytearray()  # the received bytes of a line-delimited response that are not parsed yet

    @property
    def is_open(self) -> bool:
        """Whether there is a connection."""
        return self._connection is not None

    async def open_socket(self, path: str, quiet: float = QUIET) -> None:
        """Opens a WebSocket, to the leader if the leader is reachable. Raises NoStream if the upgrade is rejected.

        `quiet` is the number of seconds without data before a ping is sent.
        """
        pool = self._masters.pool
        if time.monotonic() < pool.no_stream_until.get(path, 0.0):
            raise NoStream
        if (idle := pool.streams.pop(path, None)) is not None:
            if idle[0] == pool.liveness.preferred:
                self._at, self._socket = idle
                self._connection = self._socket.connection
                return
            idle[1].connection.close()
        try:
            status = await self._open(path, websocket.upgrade_headers(), HANDSHAKE_TIMEOUT, quiet)
            if status == 101 and pool.liveness.preferred != self._at:
                self.close()
                self._current_search().at = pool.liveness.preferred
                status = await self._open(path, websocket.upgrade_headers(), HANDSHAKE_TIMEOUT, quiet)
        except Refused as e:
            if (e.status == 401 and e.reason) or isinstance(e, TooOld):
                raise
            status = e.status
        if status != 101:
            self.close()
            pool.no_stream_until[path] = time.monotonic() + RETRY_UPGRADE
            raise NoStream

    def release(self, path: str) -> None:
        """Returns the idle WebSocket to the pool, for the next `open_socket` with this path in this process."""
        socket, self._socket, self._connection = self._socket, None, None
        if socket is not None:
            # If this connection fails later, the master may simply have closed it while it was idle.
            socket.connection.used = True
            idle = self._at, socket
            if self._masters.pool.streams.setdefault(path, idle) is not idle:
                socket.connection.close()

    async def open_lines(self, path: str) -> None:
        """Opens a response that has one message on each line."""
        await self._open(path, {}, ANSWER_TIME, QUIET_WITHOUT_PINGS)
        self._lines = bytearray()

    async def _open(self, path: str, headers: dict[str, str], answer_time: float, quiet: float) -> int:
        search = self._current_search()
        search.deadline = deadline()
        try:
            answer = await self._masters.request("GET", path, search=search, stream=headers, answer_time=answer_time)
        except BaseException:
            self._search = None
            raise
        assert answer.connection is not None  # a rejected request has already raised
        # The connection has just worked, so a later failure is not caused by a stale idle connection.
        answer.connection.used = False
        answer.connection.step_time = quiet
        if answer.status == 101:
            self._socket = websocket.WebSocket(answer.connection)
        self._connection, self._at, self._opened = answer.connection, search.at, time.monotonic()
        return answer.status

    def _current_search(self) -> Search:
        if self._search is None:
            self._search = self._masters.search(self._patience, self._interrupt)
        return self._search

    def close(self) -> None:
        """Closes the connection."""
        connection, self._connection, self._socket = self._connection, None, None
        if connection is not None:
            connection.shut_down()  # wakes a thread that sends
            connection.close()

    def shut_down(self) -> None:
        """Shuts the connection down from another thread. The receiver then sees a lost connection."""
        if (connection := self._connection) is not None:
            connection.shut_down()

    def post(self, message: dict[str, Any] | bytes) -> bool:
        """Sends a message without waiting. Returns False if some bytes are still buffered, so that `flush` is needed."""
        if (socket := self._socket) is not None:
            with contextlib.suppress(OSError):
                return socket.post(message if isinstance(message, bytes) else encode(message))
        return True

    async def send(self, message: dict[str, Any] | bytes) -> None:
        """Sends a message, which may be encoded already."""
        if not self.post(message):
            await self.flush()

    async def flush(self) -> None:
        """Waits until all buffered messages are sent."""
        if (connection := self._connection) is not None:
            try:
                await connection.send(b"")
            except OSError:
                connection.shut_down()

    async def receive(self) -> dict[str, Any] | None:
        """Returns the next message.

        Returns None if the connection is lost. The master to try next has then been chosen, and the caller has to
        reopen the stream. Raises the same errors as a request: Refused, NoMaster, CallTimeout and Interrupted.
        """
        connection, socket, interrupt = self._connection, self._socket, self._interrupt
        liveness = self._masters.pool.liveness
        assert connection is not None
        if interrupt is not None and not interrupt.watch(connection):
            self.close()
            raise Interrupted
        connection.waiting, connection.end = liveness.begin(self._at, connection, True), deadline()
        message: dict[str, Any] | Exception | None = None
        try:
            message = await self._read(connection, socket)
        except LOST as e:
            message = e
        finally:
            liveness.end(self._at, connection, answered=isinstance(message, dict))
            if not isinstance(message, dict) or "error" in message:
                self.close()
        if isinstance(message, dict) and "error" not in message:
            return message
        await self._fail_over(connection, message, has_pings=socket is not None)
        return None

    async def _read(self, connection: Connection, socket: websocket.WebSocket | None) -> dict[str, Any]:
        if socket is not None:
            data = await socket.read_message()
        else:
            lines = self._lines
            while (end := lines.find(b"\n")) < 0:
                if not (part := await connection.body_part()):
                    raise BadAnswer("the stream was closed")
                lines += part
            data = bytes(lines[:end])
            del lines[: end + 1]
        with contextlib.suppress(ValueError):
            if isinstance(message := json.loads(data.decode()), dict):
                return message
        raise BadAnswer("a message is no JSON object")

    async def _fail_over(self, connection: Connection, cause: dict[str, Any] | Exception, has_pings: bool) -> None:
        if time.monotonic() - self._opened > _HEALTHY_AFTER_SECONDS:
            self._search = None
        search = self._current_search()
        search.at, search.deadline = self._at, connection.end
        try:
            if isinstance(cause, dict):
                problem = cause["error"]
                if problem.get("reason") == "TOKEN_EXPIRED":
                    self._search = None
                    return  # the next connection uses the new JWT, or waits for a new JWT
                await search.refused(Answer(int(problem.get("status", 503)), {}, encode(problem)))
            else:
                # Without pings, a timeout only means that there were no messages, so reconnect to the same master.
                quiet = not has_pings and isinstance(cause, TimeoutError)
                if not quiet or time.monotonic() >= connection.end:
                    await search.lost(connection, cause)
        except BaseException:
            self._search = None
            raise
