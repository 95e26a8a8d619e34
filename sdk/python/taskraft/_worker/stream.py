"""Implements the worker's stream to the leader.

On the stream, a report and the assignment for the freed slot share one commit.
"""

from __future__ import annotations

import contextlib
import os
import socket
import threading
import time
from typing import Any

from .._core.sync_bridge import block
from .._transport.masters import Interrupted
from .._transport.streams import NoStream, Stream
from .._transport.wire import Interrupt
from ..errors import Refused
from ..version import VERSION
from .attempt import Attempt
from .identity import Identity
from .report import Report
from .table import Table
from .workflow_requests import Requests

PATH = "/v1/workers:work"
STUCK = 1.0  # seconds after which the masters learn that a stopped handler still has its slot
ATTACH_TIME = 5.0  # seconds for which a stopping worker waits for the response to its attach message
MAX_REPORT = 64 << 10  # bytes; the masters may reject a larger report, which would close the stream

# The rejections after which the stream reconnects. After an attach, they are caused by a single report, or by a
# receiver that a handler has delayed.
_RECONNECT = {"INVALID_FIELD", "BODY_TOO_LARGE", "MALFORMED_REQUEST", "SLOW_CONSUMER"}


def message_of(reports: list[tuple[Attempt, Report]]) -> dict[str, Any]:
    """Returns the message, or the body of a request, that has these reports."""
    message: dict[str, Any] = {}
    for _, report in reports:
        message.setdefault(report.to, []).append(report.body)
    return message


class Session:
    """The stream of one worker in one cluster. One thread receives, and any thread may send.

    If the connection is lost, its unconfirmed reports are sent again as separate requests. Failover needs nothing more,
    and the separate requests also isolate a report that the masters reject.
    """

    def __init__(self, me: Identity, table: Table, requests: Requests) -> None:
        self.interrupt = Interrupt()
        self.draining = False
        self._me, self._table, self._requests = me, table, requests
        self._stream = Stream(me.masters, 3.0, self.interrupt)
        self._lock = threading.Lock()  # prevents a message for one connection from being sent on the next
        self._attached = False
        self._closed = False
        self._attach_ended = threading.Event()  # cleared while an attach message awaits its response
        self._attach_ended.set()
        self._doubtful: set[int] = set()  # fences whose reports were on a lost connection
        self._resume = 0.0  # the monotonic time at which the current pause ends
        self._slots: tuple[list[int], int] = ([], 0)  # the stuck fences and withheld slots that were last sent

    @property
    def attached(self) -> bool:
        """Whether a leader has accepted the present stream."""
        return self._attached

    def receive(self) -> dict[str, Any]:
        """Returns the next message, after applying the outcomes and aborts that the message contains.

        This method connects if necessary. It raises the same errors as a request, and also NoStream.
        """
        message = None
        try:
            if not self._stream.is_open:
                block(self._connect())
            message = block(self._stream.receive())
        except Refused as e:
            if not (self._attached and e.reason in _RECONNECT):
                raise
        finally:
            if message is None:
                self._detach()
        if message is None:
            return {}
        if "attached" in message:
            with self._lock:
                self._attached = True
                if self.draining:
                    self._stream.post({"draining": True})
            self._attach_ended.set()
            self.tell_slots()
        if "assignments" in message and self._me.needs_acknowledgement(message["assignments"]):
            block(self._stream.send({}))
        if "outcomes" in message:
            self._table.confirm(message["outcomes"])
        if "aborts" in message:
            self._table.abort(message["aborts"])
        return message

    async def _connect(self) -> None:
        await self._open()
        self._slots = stuck, withheld = self._present_slots(0.0)
        hello = self._me.hello(self._requests.allows)
        self._requests.check_floor()
        attach = {
            **hello,
            "worker_id": self._me.id,
            "boot_id": self._me.boot,
            "slots": self._table.slots,
            "held": self._table.held(),
            "stuck": stuck,
            "withheld": withheld,
            "exit_when_done": self._me.exit_when_done,
            "host": socket.gethostname(),
            "pid": os.getpid(),
            "version": f"python/{VERSION}",
        }
        with self._lock:
            if self._closed:
                raise Interrupted
            self._attach_ended.clear()
        await self._stream.send({"attach": attach})
        await self._stream.send({})  # promises to acknowledge assignments

    async def _open(self) -> None:
        """Opens the WebSocket.

        After a rejection, sends a heartbeat and tries again, because a proxy without a backend responds just like a
        proxy that does not support WebSockets.
        """
        with contextlib.suppress(NoStream):
            return await self._stream.open_socket(PATH)
        self._me.masters.pool.no_stream_until.pop(PATH, None)
        with contextlib.suppress(Refused):  # a poll gets the same error, if it matters
            self._me.ask("heartbeat", {"held": self._table.held()}, interrupt=self.interrupt)
        await self._stream.open_socket(PATH)

    def follow_level(self) -> None:
        """Reattaches if the cluster now has a higher feature level than the last attach used. This method never blocks.

        It also reattaches if the cluster has turned out to be too old, so that the receiver raises that error.
        """
        if self._attached and (self._me.usable_level(self._requests.allows_now) > self._me.level or self._requests.too_old):
            self.reattach()

    def reattach(self) -> None:
        """Makes the receiver connect again, as after a failover. It does nothing without a stream."""
        with self._lock:
            if self._attached:
                self._stream.shut_down()

    def _detach(self) -> None:
        with self._lock:
            self._attached = False
            self._stream.close()
            self._doubtful.update(self._table.report_again())
        self._attach_ended.set()

    def close(self) -> None:
        """Interrupts the receiver, after waiting for the response to any pending attach.

        A goodbye request that overtook the attach would leave the session open.
        """
        with self._lock:
            self._closed = True
        self._attach_ended.wait(ATTACH_TIME)
        self.interrupt.set()

    def report(self, reports: list[tuple[Attempt, Report]]) -> bool:
        """Sends reports from the worker's table on the stream.

        Returns False if the caller must send them as a request instead.
        """
        with self._lock:
            doubtful = self._doubtful and self._doubtful.intersection(a.fence for a, _ in reports)
            if doubtful or not self._attached or any(r.size > MAX_REPORT for _, r in reports):
                self._doubtful = self._doubtful - doubtful
                return False
            self._table.streamed()
            sent = self._stream.post(message_of(reports))
        if not sent:
            block(self._stream.flush())
        return True

    def drain(self) -> None:
        """Permanently stops requesting tasks."""
        with self._lock:
            self.draining = True
            if self._attached:
                self._stream.post({"draining": True})

    def pause(self, until: float) -> None:
        """Stops requesting tasks until the monotonic time `until`."""
        self._resume = until
        self.tell_slots()

    def tell_slots(self, patience: float = STUCK) -> None:
        """Tells the masters which slots are unusable, if that has changed. This method never blocks."""
        with self._lock:
            if self._attached and (now := self._present_slots(patience)) != self._slots:
                message: dict[str, Any] = {"withheld": now[1]}
                if now[0] != self._slots[0]:  # only on a change, because this field costs the masters a log entry
                    message["stuck"] = {"fences": now[0]}
                self._slots = now
                self._stream.post(message)

    def _present_slots(self, patience: float) -> tuple[list[int], int]:
        now, told = time.monotonic(), self._slots[0]
        stuck = [
            a.fence
            for a in self._table.running()
            if a._stopping and "broadcast" not in a.assignment
            if a.fence in told or now - a.stopped_at >= patience
        ]
        return stuck, self._table.slots if now < self._resume else 0
