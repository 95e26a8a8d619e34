"""Loopback ports for the masters of tests."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager


@contextmanager
def reserve() -> Iterator[int]:
    """Reserves a free port, so that a parallel test cannot get it while its master is not running.

    An accepted connection stays open on the port. The operating system then assigns the port to no
    other socket, while a server that asks for it by number can still listen there.
    """
    with ExitStack() as ends:
        with socket.create_server(("127.0.0.1", 0)) as server:
            address = server.getsockname()
            ends.enter_context(socket.create_connection(address))
            ends.enter_context(server.accept()[0])
        try:
            socket.create_server(address).close()
        except OSError:  # on this system, the connection would block the master too
            ends.close()
        yield address[1]


def must_be_free(address: str) -> None:
    """Raises OSError if somebody listens there, such as a master of a test that was killed."""
    host, _, port = address.rpartition(":")
    try:
        socket.create_server((host, int(port))).close()
    except OSError as e:
        raise OSError(e.errno, f"{address}: {e.strerror}") from None
