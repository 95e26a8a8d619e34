"""Parses one HTTP response from the bytes of a connection, with httptools."""

from __future__ import annotations

import httptools

MAX_HEAD_BYTES = 64 << 10  # the size limit for the status line with the headers, and for the framing between two chunks


class BadAnswer(OSError):
    """The peer has closed the connection early, or has violated the protocol."""


class Response:
    """Collects the head and the body of a response. It does no I/O: the connection feeds it.

    The methods whose names begin with on_ are the parser's callbacks.
    """

    def __init__(self) -> None:
        self.status = 0  # the status is 0 until the head of the final response has arrived
        self.headers: dict[str, str] = {}  # the header names are in title case
        self.is_complete = False
        self.keeps_connection = False  # whether the connection can be reused for another request
        self._raw_headers: dict[bytes, bytes] = {}
        self._parts: list[bytes] = []
        self._head_bytes = 0  # bytes received since the body last grew
        self.on_header = self._raw_headers.__setitem__
        self.on_body = self._parts.append
        self._parser = httptools.HttpResponseParser(self)

    def feed(self, data: bytes) -> None:
        """Parses the next bytes. Empty data means that the peer has closed the connection.

        Raises BadAnswer for anything but HTTP, and for a response that is cut short.
        """
        if not data:
            self._end_of_input()
            return
        parts_before = len(self._parts)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as e:
            self._parts.append(data[e.args[0] :])  # the first bytes of the WebSocket
        except httptools.HttpParserError as e:
            if self.is_complete:  # more bytes follow the response
                self.keeps_connection = False
            elif isinstance(e, httptools.HttpParserCallbackError):
                # A signal handler has raised inside a callback, as it does for Ctrl-C.
                raise e.__context__ or e from None
            else:
                raise BadAnswer("the answer is not HTTP") from None
        if self.is_complete:
            del self._parser  # this breaks the reference cycle between the parser and this object
        elif len(self._parts) > parts_before:
            self._head_bytes = 0
        else:
            self._head_bytes += len(data)
            if self._head_bytes > MAX_HEAD_BYTES:
                raise BadAnswer("the answer is not HTTP")

    def take_body(self) -> bytes:
        """Removes and returns the bytes of the body that have arrived."""
        body = b"".join(self._parts)
        self._parts.clear()
        return body

    def _end_of_input(self) -> None:
        """Completes a body without a declared length. httptools has no call for the end of its input."""
        has_length = "Content-Length" in self.headers or "chunked" in self.headers.get("Transfer-Encoding", "").lower()
        if not self.status or has_length:
            raise BadAnswer("the connection was closed")
        self.is_complete = True

    def on_message_begin(self) -> None:
        if self.is_complete:
            # The exception stops the parser before it adds data to the first response.
            raise BadAnswer("a second response")

    def on_headers_complete(self) -> None:
        status = self._parser.get_status_code()
        if status >= 200 or status == 101:
            self.status = status
            self.headers = {name.decode("latin-1").title(): value.decode("latin-1").strip() for name, value in self._raw_headers.items()}
            self.keeps_connection = self._parser.should_keep_alive()
        self._raw_headers.clear()

    def on_message_complete(self) -> None:
        self.is_complete = self.status != 0
