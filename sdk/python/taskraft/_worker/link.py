"""What a worker has for each cluster."""

from __future__ import annotations

import asyncio
import functools
import logging
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from .._core.per_process import this_process
from ..errors import TaskraftError
from .attempt import Attempt
from .blob_transfers import Transfers
from .clock import Clock
from .heart import Heart
from .identity import Identity
from .kept import Kept, KeptLimits
from .output_buffer import OutputBuffer
from .output_uploader import Uploader
from .poller import Poller
from .recorder import Recorder
from .report import released
from .reporter import Reporter
from .stream import Session
from .supervision import OnCrash
from .table import Slots, Table

log = logging.getLogger("taskraft")

SETTLE = 5.0  # seconds for the masters to confirm the last reports


class Link:
    """A worker's session in one cluster, its table, and the threads that speak to its masters.

    Links share the slots and the places where handlers run.
    """

    event_loop: asyncio.AbstractEventLoop  # of the handlers. The worker sets it before the link starts

    def __init__(
        self,
        me: Identity,
        slots: Slots,
        begin: Callable[[Link, list[Attempt]], None],
        ended: Callable[[Exception | None], None],
        kept_limits: KeptLimits,
        on_tick: Callable[[], None],
    ) -> None:
        self.me = me
        self.closed = False
        self.process = this_process()  # a fork has none of the threads
        self.table = table = Table(slots)
        self.recorder = Recorder(me)
        self.heart = Heart(me, table)
        self.transfers = Transfers(me.masters, table, self.recorder, lambda a, report: self.uploader(a).finish(a, report))
        self.kept = Kept(me, table, self.heart, self.transfers.finish, kept_limits)
        self._session = session = Session(me, table, self.recorder.requests)
        start = functools.partial(self.transfers.fetch, begin=lambda some: begin(self, self._resume_kept(some)))
        self.poller = Poller(me, table, start, ended, self.heart, session, self.recorder.requests)
        self._clock = Clock(me, table, self.heart, session, self.kept, on_tick)
        self._reporter = Reporter(me, table, self.heart, session)
        self._uploaders = Uploader(me, table, complete=False), Uploader(me, table, complete=True)

    def uploader(self, attempt: Attempt) -> Uploader:
        """Returns the thread that sends the output of an attempt."""
        return self._uploaders[bool(attempt.assignment.get("complete_output"))]

    def record(self, attempt: Attempt, step: dict[str, Any]) -> Future[str]:
        """Sends a step or another request of a workflow."""
        return self.transfers.record(attempt, step)

    def open_output(self, attempt: Attempt) -> OutputBuffer:
        """Returns a buffer that is sent to the masters."""
        return self.uploader(attempt).open(attempt)

    def start(self, on_crash: OnCrash) -> None:
        """Begins to take tasks. on_crash gets the error of a thread that has failed."""
        for thread in (self.heart, self._clock, self.recorder, *self._uploaders, self._reporter, self.kept.reporter, self.poller):
            thread.start_supervised(on_crash)

    def claim(self, attempt: Attempt) -> bool:
        """Precedes the start of a handler. False: the attempt is released instead, because its task may run elsewhere by now."""
        if self.heart.standby.claim(attempt) and not attempt._abandoned and self.table.runs(attempt):
            return True
        self.table.finish(attempt, released(attempt))
        return False

    def _resume_kept(self, attempts: list[Attempt]) -> list[Attempt]:
        """Continues kept handlers, and returns the attempts that need a new run."""
        return self.kept.resume([one for one in attempts if not one.assignment.get("resumes") or self.claim(one)])

    def release_all(self) -> None:
        """Hands back what still runs."""
        for uploader in self._uploaders:
            uploader.close()
        for attempt in self.table.running():
            self.table.finish(attempt, released(attempt))
            attempt._abandoned = True
            text = "the handler of task %d, kind %s, did not end: the task is handed back"
            log.warning(text, attempt.task, attempt.kind)

    def close(self, quiet: bool) -> None:
        """Waits for the masters to confirm the last reports, and says goodbye."""
        self.closed = True
        if self.table.wait_settled(SETTLE):
            self.recorder.requests.settle(SETTLE)
            self.kept.reporter.close(SETTLE)
        else:
            self.kept.reporter.close(0)
            log.warning("no master has confirmed the last reports")
        self.poller.close()
        self.recorder.close()
        self._reporter.given_up = True
        self.table.close()
        self._clock.close()
        self.heart.close()
        try:
            self.me.ask("report", {"goodbye": True}, patience=2.0, answer_time=2.0)
        except TaskraftError as e:
            if not quiet:
                log.warning("no master took the goodbye: %s", e)
