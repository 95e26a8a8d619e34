"""One HTTP/1.1 connection to one master.

The socket never blocks and belongs to no event loop, so threads and loops share one pool.
"""

from __future__ import annotations

import collections
import contextlib
import json
import math
import os
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .._core.io_waits import ready, resolve
from .._core.sync_bridge import block
from ..errors import Refused
from .response import Response
from .settings import Address
from .trust import Trust

CONNECT_TIME = 5.0  # seconds for a connection, which nobody may answer
_CONNECT_LOOK = 0.05  # seconds between checks for an abort while there is no socket to shut down
_NOT_IN_PATH = re.compile(r"[^!-~]")
_LATER = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class NotJson(Refused, ValueError):
    """A proxy has answered with a page of its own, such as one for maintenance."""


@dataclass
class Answer:
    """What a master has said. The names of the headers are in title case."""

    status: int
    headers: dict[str, str]
    data: bytes = b""
    connection: Connection | None = None  # of a stream, whose body is still to be read

    def json(self) -> dict[str, Any]:
        """The body as an object; NotJson if it is none."""
        with contextlib.suppress(ValueError):
            if isinstance(body := json.loads(self.data.decode() or "{}"), dict):
                return body
        raise NotJson(self.status, {"detail": f"a proxy or another server has answered: HTTP status {self.status}, and no JSON object"})


class Connection:
    """A connection that is opened when it is first used, with TLS if the address says so.

    It waits in short periods. Before each it calls waiting, which can check whether the master is
    alive, and returns the seconds until it is called again. One caller may read while others send.
    """

    def __init__(self, address: Address, trust: Trust | None) -> None:
        self.address = address
        self.sock: socket.socket | None = None
        self.used = False  # it has had an answer before
        self.want_cluster = ""  # the id that a learned address must report before it gets a request
        self._cluster = ""  # the id that it has reported on this socket
        self.sent = False  # the master may have the present request
        self.cut = False  # nobody waits for its answer any more
        self.moved = -math.inf  # when a long body last made progress
        self.waiting: Callable[[], float] | None = None
        self.step_time = CONNECT_TIME  # seconds for each wait
        self.end = math.inf  # the deadline of all waits
        self.trust = trust
        self._host = address.authority
        self._lock = threading.Lock()  # TLS allows one operation at a time
        self._unsent: collections.deque[memoryview] = collections.deque()
        self._flushing = threading.Lock()
        self._before_close: set[Callable[[], None]] = set()
        self._streaming: Response | None = None  # the response whose body is still to be read

    def close(self) -> None:
        """Closes the socket."""
        for unwatch in list(self._before_close):
            unwatch()
        with self._lock:
            sock, self.sock = self.sock, None
            self._unsent.clear()
            if sock is not None:
                sock.close()

    def __del__(self) -> None:
        if self.sock is not None:  # of a client that was dropped without close
            self.sock.close()

    def abort(self) -> None:
        """Ends the exchange that another thread is waiting in."""
        self.cut = True
        self.shut_down()

    def shut_down(self) -> None:
        """Makes every wait on the socket return."""
        with self._lock, contextlib.suppress(OSError):
            if self.sock is not None:
                # Not the method of an SSLSocket, after which it would write plaintext.
                socket.socket.shutdown(self.sock, socket.SHUT_RDWR)

    def exchange(
        self,
        method: str,
        path: str,
        headers: dict[str, str],
        body: bytes | None,
        timeout: float,
        waiting: Callable[[], float] | None = None,
    ) -> Answer:
        """Sends a request and reads the answer, blocking, each step of it within the timeout."""
        self.waiting, self.end = waiting, math.inf
        return block(self.request(method, path, headers, body, timeout))

    async def request(
        self,
        method: str,
        path: str,
        headers: dict[str, str],
        body: bytes | None,
        timeout: float,
        stream: bool = False,
    ) -> Answer:
        """Sends a request and reads the answer. Of a stream that opens it reads only the head."""
        if _NOT_IN_PATH.search(path):
            raise ValueError(f"{path!r} is no path of a URL")
        self.sent, self.moved = False, -math.inf
        if self.sock is None:
            self.step_time = min(timeout, CONNECT_TIME)
            self._cluster = ""
            await self._connect()
        self.step_time = timeout
        if self.want_cluster and self.want_cluster != self._cluster:
            rejection = await self._check_cluster(headers)
            if rejection is not None:
                return rejection
        self.sent = True
        answer = await self._round_trip(method, path, headers, body, stream)
        self.used = self.used or answer.connection is None
        return answer

    async def _check_cluster(self, headers: dict[str, str]) -> Answer | None:
        """Raises unless a member of the wanted cluster answers. Returns a rejection of the token."""
        credentials = {name: value for name, value in headers.items() if name == "Authorization"}
        answer = await self._round_trip("GET", "/v1/cluster/status", credentials, None, stream=False)
        if answer.status == 401 and credentials:
            return answer
        if answer.headers.get("Taskraft-Cluster") != self.want_cluster:
            raise OSError("is not a member of this cluster")
        self._cluster = self.want_cluster
        self.moved = -math.inf
        return None

    async def _round_trip(self, method: str, path: str, headers: dict[str, str], body: bytes | None, stream: bool) -> Answer:
        lines = [f"{method} {self.address.prefix}{path} HTTP/1.1\r\nHost: {self._host}"]
        lines += [f"{name}: {value}" for name, value in headers.items()]
        if body is not None or method != "GET":
            lines.append(f"Content-Length: {len(body or b'')}")
        with contextlib.suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):  # a rejection may have come first
            await self.send("\r\n".join([*lines, "\r\n"]).encode() + (body or b""))
        response = Response()
        while not response.status:
            response.feed(await self.receive())
        if stream and response.status < 300:
            self._streaming = response
            return Answer(response.status, response.headers, connection=self)
        while not response.is_complete:
            response.feed(await self.receive())
            self.moved = time.monotonic()
        if not response.keeps_connection or self._unsent:
            self.close()
        return Answer(response.status, response.headers, response.take_body())

    async def body_part(self) -> bytes:
        """Returns the next bytes of a stream's body, and nothing at its end."""
        response = self._streaming
        assert response is not None
        while not (part := response.take_body()) and not response.is_complete:
            response.feed(await self.receive())
        return part

    def take_upgraded_bytes(self) -> bytes:
        """Returns the bytes that have arrived behind a response with status 101. receive returns all later ones."""
        assert self._streaming is not None
        return self._streaming.take_body()

    async def receive(self) -> bytes:
        """Returns the bytes that arrive next, and nothing if the other end has closed the connection."""
        write, until = False, time.monotonic() + self.step_time
        while True:
            sock = self._open()
            await self._wait(sock, write, until)
            try:
                with self._lock:
                    return sock.recv(1 << 16)  # more than a TLS record, so none stays half read
            except _LATER as e:
                write = isinstance(e, ssl.SSLWantWriteError)

    def post(self, data: bytes = b"") -> bool:
        """Sends what the socket takes without waiting, and keeps the rest. True: all is sent."""
        with self._lock:
            sock = self._open()
            if data:
                self._unsent.append(memoryview(data))
            try:
                while self._unsent:
                    if rest := self._unsent[0][sock.send(self._unsent[0]) :]:
                        self._unsent[0] = rest
                    else:
                        self._unsent.popleft()
            except _LATER:
                return False
            return True

    async def send(self, data: bytes) -> None:
        """Sends data, or leaves it to another caller that already waits for the socket."""
        done = self.post(data)
        while not done and self._flushing.acquire(blocking=False):
            try:
                await self._wait(self._open(), True, time.monotonic() + self.step_time)
            finally:
                self._flushing.release()
            done, self.moved = self.post(), time.monotonic()

    def _open(self) -> socket.socket:
        if (sock := self.sock) is None:
            raise ConnectionAbortedError("the connection is closed")
        return sock

    async def _wait(
        self, sock: socket.socket, write: bool, until: float, most: float = math.inf
    ) -> None:
        until = min(until, self.end)
        while True:
            period = self.waiting() if self.waiting else most
            if self.cut:
                raise ConnectionAbortedError("nobody waits for the answer")
            period = max(min(period, most, until - time.monotonic()), 0.001)
            if await ready(sock, write, period, self._before_close):
                return
            if time.monotonic() >= until:
                raise TimeoutError("timed out")

    async def _connect(self) -> None:
        if self.trust is None:
            self.sock = await self._dial()
        else:
            self.sock = await self.trust.connect(self.address, self._dial_tls)

    async def _dial(self) -> socket.socket:
        host, port = self.address.host, self.address.port
        error = OSError(f"{host} has no address")
        seconds = max(min(self.step_time, self.end - time.monotonic()), 0.001)
        for family, kind, proto, _, to in await resolve(host, port, seconds):
            try:
                with contextlib.ExitStack() as failed:
                    sock = failed.enter_context(socket.socket(family, kind, proto))
                    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    sock.setblocking(False)
                    with contextlib.suppress(BlockingIOError):
                        sock.connect(to)
                    await self._wait(sock, True, time.monotonic() + self.step_time, _CONNECT_LOOK)
                    if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                        raise OSError(code, os.strerror(code))
                    failed.pop_all()
                return sock
            except OSError as e:
                error = e
        raise error

    async def _dial_tls(self, context: ssl.SSLContext, name: str) -> ssl.SSLSocket:
        with await self._dial() as plain:  # the TLS socket takes its descriptor
            tls = context.wrap_socket(plain, server_hostname=name, do_handshake_on_connect=False)
        until = time.monotonic() + self.step_time
        try:
            while True:
                try:
                    tls.do_handshake()
                    return tls
                except _LATER as e:
                    write = isinstance(e, ssl.SSLWantWriteError)
                await self._wait(tls, write, until, _CONNECT_LOOK)
        except BaseException:
            tls.close()
            raise


class Interrupt:
    """Ends a call of another thread: at once, also while it waits for an answer."""

    def __init__(self) -> None:
        self.event = threading.Event()
        self._lock = threading.Lock()
        self._connection: Connection | None = None

    def set(self) -> None:
        """Ends the call under way, and every later one with this object."""
        with self._lock:
            self.event.set()
            if self._connection is not None:
                self._connection.abort()

    def watch(self, connection: Connection | None) -> bool:
        """Names the connection that the call uses now; False: the call has to end."""
        with self._lock:
            self._connection = connection
            return not self.event.is_set()
