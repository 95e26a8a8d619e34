"""Defines a worker's liveness and readiness, and the HTTP server that answers health probes."""

from __future__ import annotations

import dataclasses
import http.server
import logging
import socket
import socketserver
import threading
from collections.abc import Callable
from typing import Any

from ..errors import TaskraftError

log = logging.getLogger("taskraft")

_CLIENT_TIMEOUT = 5.0  # seconds for which a probe client may be silent
_CLOSE_POLL = 0.1  # seconds after which the server notices that it is closed


@dataclasses.dataclass(frozen=True)
class Health:
    """The health of a worker, as `Worker.health()` returns it.

    Attributes:
        live: True if at least one slot is not stuck.
        ready: True if the worker is attached to a leader, and is neither draining nor shutting down.
        slots: The total number of the worker's slots.
        stuck: The number of slots whose handlers were told to stop and have not returned.
    """

    live: bool
    ready: bool
    slots: int
    stuck: int


def parse_address(address: str) -> tuple[str, int]:
    """Returns the host and port of a health address. An empty host means all interfaces."""
    host, colon, port = address.rpartition(":")
    bracketed = host.startswith("[") and host.endswith("]")
    valid_port = port.isascii() and port.isdecimal() and int(port) <= 65535
    if not colon or not valid_port or (":" in host and not bracketed):
        raise ValueError(f'health_addr: got {address!r}, want HOST:PORT, such as "127.0.0.1:8080" or ":8080"')
    return (host[1:-1] if bracketed else host), int(port)


class HealthServer(socketserver.ThreadingTCPServer):
    """Serves health probes, each on its own thread, so that an unresponsive client delays no other probe.

    `checks` maps each URL path to a function that returns the reason why the check fails, or "" if the check passes.
    """

    daemon_threads = True

    def __init__(self, address: str, checks: dict[str, Callable[[], str]]) -> None:
        try:
            listener = _listen(*parse_address(address))
        except OSError as e:
            raise TaskraftError(f"cannot listen on the health address {address}: {e.strerror or e}") from e
        super().__init__(listener.getsockname(), _Probe, bind_and_activate=False)
        self.socket.close()
        self.socket = listener
        self.checks = checks
        threading.Thread(target=self.serve_forever, args=(_CLOSE_POLL,), name="taskraft-health", daemon=True).start()
        host, port = listener.getsockname()[:2]
        log.info("serving health checks on %s:%d", f"[{host}]" if ":" in host else host, port)

    def close(self) -> None:
        """Frees the address, without waiting for clients."""
        self.shutdown()
        self.server_close()

    def handle_error(self, request: Any, client_address: Any) -> None:
        log.debug("a health probe has failed", exc_info=True)  # usually, its client has disconnected


def _listen(host: str, port: int) -> socket.socket:
    if not host and socket.has_dualstack_ipv6():
        return socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)


class _Probe(http.server.BaseHTTPRequestHandler):
    server: HealthServer
    timeout = _CLIENT_TIMEOUT

    def do_GET(self) -> None:
        check = self.server.checks.get(self.path.partition("?")[0])
        if check is None:
            self._respond(404, "not found")
        elif problem := check():
            self._respond(503, problem)
        else:
            self._respond(200, "ok")

    do_HEAD = do_GET

    def _respond(self, status: int, text: str) -> None:
        body = f"{text}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Keeps probes out of the worker's log."""
