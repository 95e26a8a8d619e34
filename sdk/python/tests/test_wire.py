"""How a connection and its WebSocket use the parsers, with bytes that arrive a few at a time."""

import asyncio
import contextlib
import logging
import socket
import threading

import pytest

from taskraft._core.sync_bridge import block
from taskraft._transport.response import BadAnswer, Response
from taskraft._transport.settings import Address
from taskraft._transport.websocket import WebSocket
from taskraft._transport.wire import Connection


@contextlib.contextmanager
def answering(data):
    """Yields a connection to a server that sends data, and a list for what the server gets."""

    def serve():
        with server.accept()[0] as peer, contextlib.suppress(OSError):
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            step = 3 if len(data) < 1000 else 4001
            for at in range(0, len(data), step):
                peer.sendall(data[at : at + step])
            peer.shutdown(socket.SHUT_WR)
            while part := peer.recv(65536):
                got.append(part)

    got = []
    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve)
        thread.start()
        connection = Connection(Address(*server.getsockname(), False), None)
        try:
            yield connection, got
        finally:
            connection.close()
            thread.join()


@pytest.mark.parametrize("run", [block, asyncio.run])
@pytest.mark.parametrize(
    ("response", "stays_open"),
    [
        (b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello", True),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 5\r\nConnection: close\r\n\r\nhello", False),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;x=y\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n", True),
        (b"HTTP/1.0 200 OK\r\n\r\nhello", False),
    ],
)
def test_bodies(run, response, stays_open):
    with answering(response) as (connection, _):
        answer = run(connection.request("GET", "/", {}, None, 30))
        assert (answer.status, answer.data, connection.sock is not None) == (200, b"hello", stays_open)


@pytest.mark.parametrize(
    "response",
    [
        b"",
        b"SSH-2.0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello",
        pytest.param(b"HTTP/1.1 200 OK\r\nCookie: " + b"a" * 100_000 + b"\r\n\r\n", id="endless head"),
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n",
    ],
)
def test_a_broken_response_is_never_an_answer(response):
    with answering(response) as (connection, _), pytest.raises(BadAnswer):
        connection.exchange("GET", "/", {}, None, 30)


@pytest.mark.parametrize("surplus", [b"junk", b"HTTP/1.1 500 Oops\r\nContent-Length: 3\r\n\r\nbad"])
def test_bytes_behind_a_response_end_the_connection(surplus):
    response = Response()
    response.feed(b"HTTP/1.1 200 OK\r\ntaskraft-leader: a \r\nContent-Length: 5\r\n\r\nhello" + surplus)
    assert (response.status, response.headers["Taskraft-Leader"], response.take_body()) == (200, "a", b"hello")
    assert response.is_complete and not response.keeps_connection


def test_ctrl_c_inside_the_parser_is_not_a_lost_connection():
    class Interrupted(Response):
        def on_headers_complete(self):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        Interrupted().feed(b"HTTP/1.1 200 OK\r\n\r\n")


@pytest.mark.parametrize("end", [b"\x88\x00", b"\x83\x00", b""], ids=["close frame", "invalid frame", "end of input"])
def test_websocket_messages(end, caplog):
    caplog.set_level(logging.DEBUG)
    upgrade = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
    fragments_around_a_ping = b"\x01\x02he" + b"\x89\x00" + b"\x80\x03llo"
    large = b"b" * (2 << 20)  # above the library's default limit
    frames = fragments_around_a_ping + b"\x81\x7f" + len(large).to_bytes(8) + large + end
    with answering(upgrade + frames) as (connection, got):
        assert block(connection.request("GET", "/", {}, None, 30, stream=True)).status == 101
        websocket = WebSocket(connection)
        assert [block(websocket.read_message()) for _ in range(2)] == [b"hello", large]
        with pytest.raises(BadAnswer, match="closed"):
            block(websocket.read_message())
        if end:
            with pytest.raises(OSError, match="closed"):
                websocket.post(b"{}")
    assert b"".join(got).partition(b"\r\n\r\n")[2][:2] == b"\x8a\x80"  # a masked pong
    assert not [record for record in caplog.records if "websocket" in record.name]  # frames have payloads
