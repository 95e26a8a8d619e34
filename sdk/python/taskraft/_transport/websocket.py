"""Implements a WebSocket client by running the sans-I/O protocol of the `websockets` library on a Connection."""

from __future__ import annotations

import base64
import collections
import contextlib
import logging
import os
import threading

# The imports are lazy, because they take longer than all the submits of a short-lived producer.
lazy from websockets.frames import Frame, Opcode
lazy from websockets.protocol import Protocol, Side, State

from .response import BadAnswer
from .wire import Connection

# At the level DEBUG the library would log every frame, with payloads and results. This logger
# is outside the application's hierarchy, so that no configuration turns that on.
_silent = logging.Logger("taskraft.websocket", logging.CRITICAL)


def upgrade_headers() -> dict[str, str]:
    """Returns the headers that ask for a WebSocket."""
    return {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
    }


class WebSocket:
    """Sends and receives messages on a connection that a master has upgraded. One caller may read while others post."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self._protocol = Protocol(Side.CLIENT, max_size=None, logger=_silent)
        self._lock = threading.Lock()  # guards the protocol, and keeps its output in order
        self._fragments: list[bytes | bytearray | memoryview] = []  # the received fragments of an incomplete message
        self._messages: collections.deque[bytes] = collections.deque()
        self._feed(connection.take_upgraded_bytes())

    def post(self, text: bytes) -> bool:
        """Sends a text message without waiting, as Connection.post does. Raises OSError after a close."""
        with self._lock:
            self._check_open()
            self._protocol.send_text(text)
            return self._post_output()

    async def read_message(self) -> bytes:
        """Returns the next message. Sends a ping after one read timeout, and raises TimeoutError after a second timeout."""
        pinged = False
        while not self._messages:
            self._check_open()
            try:
                data = await self.connection.receive()
            except TimeoutError:
                if pinged:
                    raise
                pinged = True
                self._ping()
                continue
            if not data:
                raise BadAnswer("the connection was closed")
            pinged = False
            self._feed(data)
        return self._messages.popleft()

    def _feed(self, data: bytes) -> None:
        with self._lock:
            self._protocol.receive_data(data)
            for frame in self._protocol.events_received():
                assert isinstance(frame, Frame)  # the HTTP handshake is already done, so every event is a frame
                if frame.opcode < Opcode.CLOSE:  # a data frame
                    self._fragments.append(frame.data)
                    if frame.fin:
                        self._messages.append(b"".join(self._fragments))
                        self._fragments.clear()
                elif frame.opcode is Opcode.PING:
                    self._post_pong()

    def _ping(self) -> None:
        with self._lock:
            self._protocol.send_ping(b"")
            self._post_output()

    def _post_pong(self) -> None:
        """Sends the protocol's reply to a ping. A failure must not hide the messages that have arrived with the ping."""
        with contextlib.suppress(OSError):
            self._post_output()

    def _post_output(self) -> bool:
        return self.connection.post(b"".join(self._protocol.data_to_send()))

    def _check_open(self) -> None:
        if self._protocol.state is not State.OPEN:
            raise BadAnswer(f"the stream was closed: {error}" if (error := self._protocol.parser_exc) else "the stream was closed")
