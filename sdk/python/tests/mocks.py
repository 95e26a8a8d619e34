"""HTTP servers that answer what a test says."""

import http.client
import itertools
import json
import ssl
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from places import MOCKS

_ports = itertools.cycle(range(MOCKS, MOCKS + 20))

Request = tuple[str, str, dict[str, str], bytes]
Answer = tuple[int, dict[str, Any]] | None  # None: the connection breaks without an answer


class Mock:
    """A server on loopback. requests has what came: method, path, headers, body."""

    def __init__(
        self, answer: Callable[["Mock"], Answer], context: ssl.SSLContext | None = None
    ) -> None:
        self.requests: list[Request] = []
        self.probes = 0  # of /livez, which are not among the requests
        self.status: dict[str, Any] | None = {"newest_feature_level": 8}  # None: the status is a request like any other
        self.checks = 0  # reads of that status, which are not among the requests
        self.answers_checks = threading.Event()
        self.answers_checks.set()
        self.awake = threading.Event()  # cleared: it answers nothing, like a frozen machine
        self.awake.set()
        self.probe_delay = 0.0
        self.leaderless = False
        self.passes_probes = True  # False: like a proxy without a route
        self.headers: dict[str, str] = {}  # of every response
        self.drops: Callable[[Any], bool] = lambda headers: False  # like a proxy that chooses a frozen master
        self.dropped: list[str] = []  # the paths
        self._came = threading.Condition()
        self._answer = answer
        mock = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def handle_any(self) -> None:
                if mock.drops(self.headers):
                    mock.dropped.append(self.path)
                    self.rfile.read()  # until the client hangs up
                    self.close_connection = True
                    return
                if self.path == "/livez":
                    mock.probes += 1
                    mock.awake.wait()
                    time.sleep(mock.probe_delay)
                    self.send_response(200 if mock.passes_probes else 404)
                    if mock.leaderless:
                        self.send_header("Taskraft-Leaderless", "true")
                    self.send_header("Content-Type", "application/json")
                    self.send_header("Content-Length", "0")
                    self.end_headers()
                    return
                if self.path == "/v1/cluster/status" and mock.status is not None:
                    mock.checks += 1
                    mock.awake.wait()
                    mock.answers_checks.wait()
                    self.send_json(200, mock.status)
                    return
                size = int(self.headers.get("Content-Length", 0))
                request = (self.command, self.path, dict(self.headers), self.rfile.read(size))
                with mock._came:
                    mock.requests.append(request)
                    mock._came.notify_all()
                mock.awake.wait()
                said = mock.answer(request)
                if said is None:
                    self.close_connection = True
                    return
                self.send_json(*said)

            def send_json(self, status: int, body: dict[str, Any]) -> None:
                data = json.dumps(body).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

            do_GET = do_PATCH = do_POST = do_DELETE = handle_any

            def end_headers(self) -> None:
                for name, value in mock.headers.items():
                    self.send_header(name, value)
                super().end_headers()

            def log_message(self, *_: Any) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", next(_ports)), Handler)
        self._server.daemon_threads = True
        self._server.socket.listen(256)
        self._server.handle_error = lambda *_: None  # clients hang up on purpose
        if context is not None:
            self._server.socket = context.wrap_socket(self._server.socket, server_side=True)
        self.address = f"127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()

    def answer(self, request: Request) -> Answer:
        """Returns the answer to a request."""
        return self._answer(self)

    def wait(self, count: int) -> None:
        """Waits until so many requests have come."""
        with self._came:
            assert self._came.wait_for(lambda: len(self.requests) >= count, 10)

    def __enter__(self) -> "Mock":
        return self

    def __exit__(self, *_: Any) -> None:
        self.awake.set()
        self.answers_checks.set()
        self._server.shutdown()
        self._server.server_close()


class Lossy(Mock):
    """Stands before a real master. The first answer to each kind of change gets lost."""

    def __init__(self, master: str) -> None:
        super().__init__(lambda m: None)
        self._master = master
        self.status = None
        self.lost: list[str] = []

    def forward(self, request: Request) -> tuple[int, dict[str, Any]]:
        method, path, headers, body = request
        connection = http.client.HTTPConnection(self._master, timeout=40)
        sent = {k: v for k, v in headers.items() if k.startswith(("Taskraft-", "Content-Type"))}
        connection.request(method, path, body or None, sent)
        response = connection.getresponse()
        said = response.status, json.loads(response.read())
        connection.close()
        return said

    def answer(self, request: Request) -> Answer:
        (method, path, _, _), said = request, self.forward(request)
        kind = path.rpartition(":")[2]
        if method == "POST" and kind not in self.lost and _has_effect(kind, said[1]):
            self.lost.append(kind)
            return None
        return said


class NoUpgrade(Lossy):
    """Stands before a real master, and drops requests for a WebSocket as a plain proxy does."""

    def answer(self, request: Request) -> Answer:
        return self.forward(request)


def _has_effect(kind: str, answer: dict[str, Any]) -> bool:
    return kind != "poll" or "assignments" in answer
