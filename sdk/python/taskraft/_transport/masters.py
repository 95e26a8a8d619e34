"""Calls to whichever master answers."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable
from typing import Any

from .._core.convert import to_json
from .._core.durations import Duration
from .._core.notices import log_warnings
from .._core.per_process import PerProcess
from .._core.sync_bridge import block
from .._core.timeouts import deadline
from ..errors import Refused, TaskraftError
from .background import current_interrupt
from .connection_pool import LOST, Pool
from .failover import Interrupted, Search
from .numbers import Number
from .proof import Proof
from .proxy_responses import is_from_master
from .settings import Settings
from .version_check import STATUS_PATH, VersionCheck
from .wire import Answer, Interrupt

__all__ = ["ANSWER_TIME", "LONG_WAIT", "Interrupted", "Masters", "encode"]

ANSWER_TIME = 10.0  # for an answer, besides what the call itself waits
LONG_WAIT = 10.0  # seconds that a long poll waits at most. Envoy, by default, ends a request after 15.
NO_WAIT = 0.001  # for a long poll that is to return immediately

_PROBE_TIME = 1.0  # seconds
_MAX_RENEWALS = 3  # of the client id, for one call
_encoder = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, check_circular=False, allow_nan=False)


class Masters:
    """Sends calls to any master, and to the next one when that is gone.

    It may be used from many threads and event loops. Everything is safe to repeat: changes have a
    number, and what workers send has a sequence or a fence. With learns, the members that the
    cluster names are used beside the configured addresses.
    """

    def __init__(self, settings: Settings, patience: float = 60.0, cluster: str = "", *, learns: bool = True) -> None:
        self.settings = settings
        self.cluster = cluster  # its name in the map of clusters
        self.addresses = settings.addresses()
        self.patience = patience
        self.blobs: dict[str, Any] = {}  # see limits.blob_status
        self.version_check = VersionCheck()
        self._proof = Proof(settings)
        addresses, proof = self.addresses, self._proof
        self._pool = PerProcess(lambda: Pool(addresses, proof, learns), lambda pool, parent: pool.adopt(parent.roster))

    @property
    def pool(self) -> Pool:
        """The connections of this process."""
        return self._pool.get()

    def close(self) -> None:
        """Closes the connections that nobody uses. Later calls open new ones."""
        self.pool.close()

    def get(self, path: str, **options: Any) -> dict[str, Any]:
        """Blocks for read."""
        return block(self.read(path, **options))

    def change(self, method: str, path: str, body: Any = None, **options: Any) -> dict[str, Any]:
        """Blocks for write."""
        return block(self.write(method, path, body, **options))

    def call(self, method: str, path: str, body: Any = None, **options: Any) -> Answer:
        """Blocks for request."""
        return block(self.request(method, path, body, **options))

    async def read(self, path: str, **options: Any) -> dict[str, Any]:
        """Reads something."""
        return (await self.request("GET", path, **options)).json()

    async def poll(self, path: Callable[[str], str], wait: float, **options: Any) -> dict[str, Any]:
        """Waits for a change. path is given the time that the master is to wait, such as "10.000s"."""
        return (await self.request("GET", path, wait=wait, **options)).json()

    async def write(
        self, method: str, path: str, body: Any = None, *, warns_in_header: bool = False, **options: Any
    ) -> dict[str, Any]:
        """Changes something, once, however often the request has to be sent.

        warns_in_header logs the header Taskraft-Warning, for a response whose body is a bare record.
        """
        pool, renewals = self.pool, 0
        while True:
            numbers = pool.numbers()
            number, carried_out = numbers.begin(), False
            try:
                answer = await self.request(method, path, body, number=number, **options)
                carried_out = True
                if warns_in_header and "Taskraft-Warning" in answer.headers:
                    log_warnings({"warnings": [answer.headers["Taskraft-Warning"]]})
                return answer.json()
            except Refused as e:
                # Both show a clone of this process, such as a restored VM, that uses the same id.
                if e.reason in ("CALL_ID_REUSED", "CALL_FORGOTTEN"):
                    pool.retire(numbers)
                # Only the first guarantees that no attempt of this call was carried out.
                if e.reason != "CALL_ID_REUSED" or renewals == _MAX_RENEWALS:
                    raise
                renewals += 1
            finally:
                number.end(carried_out)

    def search(
        self,
        patience: float | None = None,
        interrupt: Interrupt | None = None,
        timeout: Duration | None = None,
    ) -> Search:
        """Begins a search for a master, for a request or for all connections of a stream."""
        patience = self.patience if patience is None else patience
        return Search(self.pool, patience, interrupt or current_interrupt(), deadline(timeout))

    async def request(
        self,
        method: str,
        path: str | Callable[[str], str],
        body: Any = None,
        *,
        number: Number | None = None,
        wait: float = 0.0,
        timeout: Duration | None = None,
        patience: float | None = None,
        answer_time: float = ANSWER_TIME,
        interrupt: Interrupt | None = None,
        content_type: str = "",
        search: Search | None = None,
        stream: dict[str, str] | None = None,
        checks_version: bool = True,
    ) -> Answer:
        """Sends a request until a master has answered it.

        wait is how long the master may wait before it answers. patience is how long to look for
        a master that answers, then NoMaster is raised. A refusal is raised as Refused. stream has
        the headers of a request whose answer keeps its connection.

        A path that is a function belongs to a long poll, which is retried without waiting. A proxy
        that cuts every long poll short is therefore not mistaken for an outage.

        Unless checks_version is false, the first request is preceded by the version check.
        """
        data = body if body is None or isinstance(body, bytes) else encode(body)
        headers = {"Content-Type": content_type or "application/json", "Accept": "application/json", "Taskraft-Blobs": "1"}
        if stream:
            headers.update(stream)
        search = search or self.search(patience, interrupt, timeout)
        if checks_version and not self.version_check.has_passed:
            await self._check_version(search, min(answer_time, ANSWER_TIME))
        pool, interrupt = search.pool, search.interrupt
        is_retry = False
        while True:
            sent = time.monotonic()
            if sent >= search.deadline:
                raise search.timed_out()
            if token := self._proof.token():
                headers["Authorization"] = f"Bearer {token}"
            if number is not None:
                headers.update(number.headers(search.maybe))
            if isinstance(path, str):
                target = path
            else:
                wait = min(wait, NO_WAIT) if is_retry else wait
                target = path(f"{wait:.3f}s")
            is_retry = True
            at = search.at
            headers["Taskraft-Route"] = pool.liveness.route(at)
            connection = pool.take(at)
            if interrupt is not None and not interrupt.watch(connection):
                pool.give(connection)
                raise Interrupted
            connection.waiting = pool.liveness.begin(at, connection, waits=wait > 0, cuts=search.cuts)
            connection.end = search.deadline
            answer: Answer | Exception | None = None
            try:
                answer = await connection.request(
                    method, target, headers, data, wait + answer_time, stream is not None
                )
            except LOST as e:
                answer = e
            finally:
                answered = isinstance(answer, Answer)
                pool.liveness.end(at, connection, answered)
                if interrupt is not None:
                    interrupt.watch(None)
                if not answered:  # also if the caller is cancelled
                    connection.close()
            if not isinstance(answer, Answer):
                await search.lost(connection, answer)
                continue
            if not is_from_master(answer, target):
                connection.close()  # a new connection may reach another instance of the proxy
                if answer.status != 401 or not self._proof.replace(token, expired=False):  # a proxy may check tokens too
                    await search.intercepted(answer, "Upgrade" in headers, lambda: self._probe(interrupt))
                continue
            if answer.connection is None:
                pool.give(connection)
            pool.heard(at, answer, sent)
            if answer.status < 300:
                pool.answered(at, answer)
                search.expired, self._proof.accepted = None, token
                return answer
            expired = b'"TOKEN_EXPIRED"' in answer.data
            if answer.status != 401 or not self._proof.replace(token, expired):
                await search.refused(answer, renewable=bool(self.settings.token_file))

    async def _check_version(self, search: Search, answer_time: float) -> None:
        """Runs the version check within the limits of a call, which then goes to the master that was found."""

        async def read_status() -> dict[str, Any]:
            own = Search(search.pool, search.patience, search.interrupt, search.deadline)
            return await self.read(STATUS_PATH, search=own, answer_time=answer_time, checks_version=False)

        await self.version_check.run(read_status, search.deadline, search.interrupt)
        search.at = search.pool.liveness.preferred

    async def _probe(self, interrupt: Interrupt | None) -> None:
        """Tries once whether a master answers. The pool notes the result."""
        with contextlib.suppress(TaskraftError):
            await self.request("GET", "/livez", patience=0.0, answer_time=_PROBE_TIME, interrupt=interrupt, checks_version=False)


def encode(body: Any) -> bytes:
    """Writes the body of a request. The error for a value without a JSON form names its field."""
    try:
        return _encoder.encode(body).encode()
    except (TypeError, ValueError):
        pass  # few bodies need the conversion, which is slow
    return _encoder.encode(to_json(body, "")).encode()
