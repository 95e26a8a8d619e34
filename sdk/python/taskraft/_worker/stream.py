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
# If a handler still runs this many seconds after it was told to stop, the worker reports its slot as stuck.
STUCK = 1.0
ATTACH_TIME = 5.0  # seconds for which a stopping worker waits for the response to its attach message
MAX_REPORT = 64 << 10  # bytes; the masters may reject a larger report, which would close the stream

# The rejections after which the stream reconnects instead of failing. On an established stream they are temporary: the
# cause is either one bad report, or a handler that has delayed the receiving thread.
_RECONNECT = {"INVALID_FIELD", "BODY_TOO_LARGE", "MALFORMED_REQUEST", "SLOW_CONSUMER"}


def message_of(reports: list[tuple[Attempt, Report]]) -> dict[str, Any]:
    """Returns the message, or the body of a request, that has these reports."""
    message: dict[str, Any] = {}
    for _, report in reports:
        message.setdefault(report.to, []).append(report.body)
    return message


class Session:
    """The stream of one worker in one cluster. One thread receives, and any thread may send.

    If the connection is lost, each report that the masters have not confirmed is sent again in an HTTP request. No
    report is therefore lost in a failover, and a report that the masters reject can be isolated from the others.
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
        # The unusable slots that were last reported to the masters: the fences of the attempts whose handlers do not
        # stop, and the number of slots that are paused.
        self._slots: tuple[list[int], int] = ([], 0)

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
        self._me.check_limits(self.interrupt)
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
        # An empty message tells the leader that this worker will acknowledge its assignments.
        await self._stream.send({})

    async def _open(self) -> None:
        """Opens the WebSocket.

        A proxy rejects the upgrade in the same way whether it lacks WebSocket support or its masters are down. To tell
        the two apart, this method sends a heartbeat after a rejection, and then tries once more.
        """
        with contextlib.suppress(NoStream):
            return await self._stream.open_socket(PATH)
        self._me.masters.pool.no_stream_until.pop(PATH, None)
        # Ignore a rejected heartbeat. If the cause persists, the worker's next poll for tasks raises the same error.
        with contextlib.suppress(Refused):
            self._me.ask("heartbeat", {"held": self._table.held()}, interrupt=self.interrupt)
        await self._stream.open_socket(PATH)

    def follow_level(self) -> None:
        """Reconnects the stream if the cluster's feature level has risen, so that the worker can use the new features.

        This method never blocks.

        It also reconnects if the cluster has turned out to be too old, so that the receiving thread raises TooOld.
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

        The wait keeps the attach, which opens the worker's session, from arriving after the request that closes the
        session. The session would otherwise stay open.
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
