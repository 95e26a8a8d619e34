"""Reserves loopback ports for the masters that tests start."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager


@contextmanager
def reserve() -> Iterator[int]:
    """Reserves a free port and yields it, so that a parallel test cannot take the port while its master is not running.

    An accepted connection stays open on the port. The operating system then assigns the port to no other socket, but a
    server that binds the port by number can still listen there.
    """
    with ExitStack() as ends:
        with socket.create_server(("127.0.0.1", 0)) as server:
            address = server.getsockname()
            ends.enter_context(socket.create_connection(address))
            ends.enter_context(server.accept()[0])
        try:
            socket.create_server(address).close()
        except OSError:  # On this system, the open connection would also keep the master from binding the port.
            ends.close()
        yield address[1]


def must_be_free(address: str) -> None:
    """Checks that a server can listen on an address.

    Args:
        address: The address, as `host:port`.

    Raises:
        OSError: If the address cannot be bound, for example because the master of a killed test still listens there.
    """
    host, _, port = address.rpartition(":")
    try:
        socket.create_server((host, int(port))).close()
    except OSError as e:
        raise OSError(e.errno, f"{address}: {e.strerror}") from None
