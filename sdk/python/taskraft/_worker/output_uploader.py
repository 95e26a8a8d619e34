"""Sends the output of attempts to the masters, before the attempts' reports."""

from __future__ import annotations

import base64
import logging
import random
import threading
import time
from typing import Any

from .._transport.masters import Interrupted
from .._transport.wire import Interrupt
from ..errors import Refused, TaskraftError
from .attempt import Attempt
from .identity import Identity
from .output_buffer import CHUNK, OVERHEAD, WINDOW, OutputBuffer, Piece
from .report import Report, failed, released
from .supervision import SupervisedThread
from .table import Table

log = logging.getLogger("taskraft")

REQUEST = 512 << 10  # Bytes of output in one request. With one more chunk, and in base64, a request stays below 1 MiB.
ALL_WINDOWS = 64 << 20  # the buffer limit in bytes for all slots together
# The most seconds for which an attempt's report waits for the upload of its output, if that output may be lost.
PATIENCE = 10.0
PAUSE = 0.25  # seconds to wait after a failed request

Batch = list[tuple[Attempt, OutputBuffer, list[Piece]]]


class Uploader(SupervisedThread):
    """A thread that uploads the output of attempts to the masters.

    An instance handles one of two kinds of output. Complete output must not be lost, so its upload waits until the
    masters have written it to disk. Other output is sent without that guarantee.

    An attempt keeps its slot until its output is sent, so the number of slots bounds the memory.
    """

    def __init__(self, me: Identity, table: Table, complete: bool) -> None:
        super().__init__(name="taskraft-output", daemon=True)
        self._me, self._table, self._complete = me, table, complete
        self._interrupt = Interrupt()
        self._wake = threading.Event()
        # The reports that wait for their attempts' output, each with the monotonic time at which its wait began.
        self._reports: dict[Attempt, tuple[Report, float]] = {}
        self._refusal = ""  # the last rejection that was logged

    def open(self, attempt: Attempt) -> OutputBuffer:
        """Returns a buffer for the output of an attempt."""
        window = max(CHUNK, min(WINDOW, ALL_WINDOWS // self._table.slots))

        def stopped() -> bool:  # also true for a thread that outlives its handler
            return bool(attempt._stopping) or not self._table.runs(attempt)

        return OutputBuffer(self._complete, window, self._wake_unless_woken, stopped)

    def _wake_unless_woken(self) -> None:
        """Wakes the sender. Each write calls this while a chunk is ready, so it avoids the lock of Event.set."""
        if not self._wake.is_set():
            self._wake.set()

    def finish(self, attempt: Attempt, report: Report) -> None:
        """Passes a report to the worker's table once the attempt's output has been sent."""
        if attempt.output is None:
            self._table.finish(attempt, report)
            return
        attempt.output.close()
        self._reports[attempt] = report, time.monotonic()
        self._wake.set()

    def close(self) -> None:
        """Stops the thread, and abandons the unsent output that reports are waiting for."""
        self._interrupt.set()
        self._wake.set()
        self.join()
        self._release_reports(failing=True)

    def _serve(self) -> None:
        while not self._interrupt.event.is_set():
            if not any(output.urgent for _, output in self._outputs()):
                self._wake.wait()
            self._wake.clear()
            batch = self._next()
            try:
                failing = bool(batch) and not self._send(batch)
            except Interrupted:
                return
            self._release_reports(failing)
            if failing:
                self._interrupt.event.wait(PAUSE)

    def _outputs(self) -> list[tuple[Attempt, OutputBuffer]]:
        running = self._table.running()
        return [(a, a.output) for a in running if a.output and a.output.complete == self._complete]

    def _next(self) -> Batch:
        batch: Batch = []
        room, outputs = REQUEST, self._outputs()
        random.shuffle(outputs)  # so that no attempt can fill every request
        for attempt, output in outputs:
            if room > 0 and output.unsent and (pieces := output.take(room)):
                room -= sum(len(piece.data) + OVERHEAD for piece in pieces)
                batch.append((attempt, output, pieces))
        return batch

    def _send(self, batch: Batch) -> bool:
        """Makes one request, and reports whether it has succeeded."""
        chunks = [_chunk(attempt, p) for attempt, _, pieces in batch for p in pieces]
        try:
            answer = self._me.ask("output", {"output": chunks}, interrupt=self._interrupt)
        except TaskraftError as e:
            if not isinstance(e, Refused):
                self._me.silence(e)
            elif str(e) != self._refusal:
                self._refusal = str(e)
                log.warning("the masters refuse output: %s", e)
            for _, output, pieces in batch:
                if isinstance(e, Refused) and e.reason and e.status in (400, 413, 422):  # a retry cannot succeed
                    output.has_gaps = True
                    output.discard()
                else:
                    output.put_back(pieces)
            return False
        limits = {int(x["fence"]): int(x.get("offset", 0)) for x in answer.get("limits", ())}
        for attempt, output, pieces in batch:
            if attempt.fence in limits:
                output.sent(pieces, limits[attempt.fence], int(answer.get("position", {}).get("term", 0)))
            else:  # the task has moved on, so the masters will reject the report too
                output.discard()
        return True

    def _release_reports(self, failing: bool) -> None:
        for attempt, (report, since) in self._reports.copy().items():
            output = attempt.output
            assert output is not None
            overdue = not self._complete and time.monotonic() - since > PATIENCE
            if not (output.done or overdue or (failing and attempt._stopping)):
                continue
            if self._complete and report.to == "completions" and (output.has_gaps or not output.done):
                why = f"the masters refused the output: {self._refusal}"
                report = released(attempt) if attempt._stopping else failed(attempt, why)
            output.discard()
            del self._reports[attempt]
            self._table.finish(attempt, report)


def _chunk(attempt: Attempt, piece: Piece) -> dict[str, Any]:
    return {
        "task": attempt.assignment["task"],
        "fence": attempt.assignment["fence"],
        "attempt": attempt.number,
        "offset": str(piece.offset),
        "stream": "STDERR" if piece.stderr else "STDOUT",
        "data": base64.b64encode(piece.data).decode(),
        "end": piece.last,
    }
