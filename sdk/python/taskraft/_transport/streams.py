"""Streams of JSON messages, which fail over as single requests do."""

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

# Seconds without a byte before a WebSocket is pinged, and again before it counts as lost. Behind a
# proxy only the stream itself can show that its master has gone silent: other requests take other ways.
QUIET = 2.0
QUIET_WITHOUT_PINGS = 10.0  # for a response with lines, and for a master that reads nothing while it works
HANDSHAKE_TIME = 4.0  # seconds, because a proxy may have chosen a silent master
RETRY_UPGRADE = 60.0  # seconds of polling before the masters are asked for a WebSocket again
_HEALTHY = 1.0  # seconds that a connection must last for patience and backoff to start again


class NoStream(Exception):
    """The masters, or a proxy before them, do not offer the WebSocket: poll instead."""


class Stream:
    """One stream across its connections. Its owner calls open whenever is_open is false.

    One caller receives, and any number may send. A send never raises: if the connection is lost,
    the receiver finds out and repeats what it must after the next open.
    """

    def __init__(
        self, masters: Masters, patience: float | None = None, interrupt: Interrupt | None = None
    ) -> None:
        self._masters, self._patience, self._interrupt = masters, patience, interrupt
        self._connection: Connection | None = None
        self._socket: websocket.WebSocket | None = None  # on that connection, if it was upgraded
        self._search: Search | None = None  # since the last sign of health
        self._at = 0
        self._opened = 0.0
        self._lines = bytearray()  # of a response body

    @property
    def is_open(self) -> bool:
        """Whether there is a connection."""
        return self._connection is not None

    async def open_socket(self, path: str, quiet: float = QUIET) -> None:
        """Opens a WebSocket, at the leader if that is within reach."""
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
            status = await self._open(path, websocket.upgrade_headers(), HANDSHAKE_TIME, quiet)
            if status == 101 and pool.liveness.preferred != self._at:
                self.close()
                self._searching().at = pool.liveness.preferred
                status = await self._open(path, websocket.upgrade_headers(), HANDSHAKE_TIME, quiet)
        except Refused as e:
            if (e.status == 401 and e.reason) or isinstance(e, TooOld):
                raise
            status = e.status
        if status != 101:
            self.close()
            pool.no_stream_until[path] = time.monotonic() + RETRY_UPGRADE
            raise NoStream

    def release(self, path: str) -> None:
        """Keeps an idle WebSocket for the next open_socket in this process."""
        socket, self._socket, self._connection = self._socket, None, None
        if socket is not None:
            socket.connection.used = True  # if it is lost, the master may have closed it long ago
            idle = self._at, socket
            if self._masters.pool.streams.setdefault(path, idle) is not idle:
                socket.connection.close()

    async def open_lines(self, path: str) -> None:
        """Opens a response that has one message on each line."""
        await self._open(path, {}, ANSWER_TIME, QUIET_WITHOUT_PINGS)
        self._lines = bytearray()

    async def _open(self, path: str, headers: dict[str, str], answer_time: float, quiet: float) -> int:
        search = self._searching()
        search.deadline = deadline()
        try:
            answer = await self._masters.request("GET", path, search=search, stream=headers, answer_time=answer_time)
        except BaseException:
            self._search = None
            raise
        assert answer.connection is not None  # a refusal was raised
        answer.connection.used = False  # its loss is no longer that of a stale idle connection
        answer.connection.step_time = quiet
        if answer.status == 101:
            self._socket = websocket.WebSocket(answer.connection)
        self._connection, self._at, self._opened = answer.connection, search.at, time.monotonic()
        return answer.status

    def _searching(self) -> Search:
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
        """Ends the connection from another thread. The receiver finds it lost."""
        if (connection := self._connection) is not None:
            connection.shut_down()

    def post(self, message: dict[str, Any] | bytes) -> bool:
        """Sends a message without ever waiting. False: a part of it awaits the next flush."""
        if (socket := self._socket) is not None:
            with contextlib.suppress(OSError):
                return socket.post(message if isinstance(message, bytes) else encode(message))
        return True

    async def send(self, message: dict[str, Any] | bytes) -> None:
        """Sends a message, which may be encoded already."""
        if not self.post(message):
            await self.flush()

    async def flush(self) -> None:
        """Waits until what was posted is sent."""
        if (connection := self._connection) is not None:
            try:
                await connection.send(b"")
            except OSError:
                connection.shut_down()

    async def receive(self) -> dict[str, Any] | None:
        """Returns the next message. None: the connection is lost, and another master is chosen.

        Raises what a request would: Refused, NoMaster, CallTimeout and Interrupted.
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

    async def _fail_over(self, connection: Connection, why: dict[str, Any] | Exception, has_pings: bool) -> None:
        if time.monotonic() - self._opened > _HEALTHY:
            self._search = None
        search = self._searching()
        search.at, search.deadline = self._at, connection.end
        try:
            if isinstance(why, dict):
                problem = why["error"]
                if problem.get("reason") == "TOKEN_EXPIRED":
                    self._search = None
                    return  # the next open has the new JWT, or waits for it
                await search.refused(Answer(int(problem.get("status", 503)), {}, encode(problem)))
            else:
                # A response without keep-alives is merely quiet: ask the same master again.
                quiet = not has_pings and isinstance(why, TimeoutError)
                if not quiet or time.monotonic() >= connection.end:
                    await search.lost(connection, why)
        except BaseException:
            self._search = None
            raise
