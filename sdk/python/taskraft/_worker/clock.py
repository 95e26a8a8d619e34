"""Stopping what has run too long, and in queues with self_fence what may run elsewhere by now."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable

from .._core.durations import seconds
from ..errors import Stopped
from . import activity
from .attempt import Attempt
from .handler import log_failure
from .heart import Heart
from .identity import Identity
from .kept import Kept
from .report import failed, step_fields
from .stream import Session
from .supervision import SupervisedThread
from .table import Table

log = logging.getLogger("taskraft")

TICK = 0.25
MARGIN = 0.5  # seconds for a handler to end


class Clock(SupervisedThread):
    """Looks at everything that runs, four times a second."""

    def __init__(self, me: Identity, table: Table, heart: Heart, session: Session, kept: Kept, on_tick: Callable[[], None]) -> None:
        super().__init__(name="taskraft-clock", daemon=True)
        self._me, self._table, self._heart = me, table, heart
        self._session, self._kept = session, kept
        self._on_tick = on_tick
        self._closed = threading.Event()

    def close(self) -> None:
        """Ends the thread."""
        self._closed.set()
        self.join()

    def _serve(self) -> None:
        last = time.monotonic()
        while not self._closed.wait(TICK):
            now = time.monotonic()
            self._look(now, now - last)
            last = now

    def _look(self, now: float, elapsed: float) -> None:
        news = False
        self._heart.standby.tick()
        # When the masters give the tasks of a silent worker away, none of those that fence
        # themselves may run. Others go on: while no master answers, none gives them away.
        lease = self._heart.last_contact() + 0.99 * self._me.ttl - MARGIN - TICK
        for attempt in self._table.running():
            if attempt._pauses:
                attempt.deadline += elapsed
            is_expired = now >= attempt.deadline
            defers_deadline = attempt._saga_steps and attempt.assignment.get("timeout_is_final")
            if is_expired and defers_deadline:
                attempt.stop("cancelled")  # as the masters do with a task that passes its deadline inside a saga
            if is_expired and not defers_deadline:
                attempt.stop("timed_out")
            elif now >= lease and attempt.assignment.get("self_fence"):
                attempt.stop("lost")
            elif attempt._deferred_until is not None and now >= attempt._deferred_until:
                attempt._stop_deferring()
            if attempt._stopping not in ("", "draining") and not attempt._abandoned and not attempt._awaited_calls:
                self._check_hung(attempt, now, elapsed)
            if now >= attempt.overdue:
                attempt.overdue = float("inf")
                log.warning(
                    "the handler of task %d, kind %s, goes on though it had to stop (%s): "
                    "it keeps its slot until it returns",
                    *(attempt.task, attempt.kind, attempt._stopping),
                )
            if attempt.has_news():
                news = True
            if attempt.output is not None and attempt.output.unsent:
                attempt.output.wake()
        if news:
            self._heart.beat_now()
        self._kept.expire(now)
        self._session.tell_slots()
        self._session.follow_level()
        self._on_tick()

    def _check_hung(self, attempt: Attempt, now: float, elapsed: float) -> None:
        """Lets the retry of a stopped attempt start if its handler hangs. The handler then only unwinds."""
        is_cancelled_in_saga_step = attempt._stopping == "cancelled" and attempt._saga_steps
        if is_cancelled_in_saga_step and now < attempt.deadline and not attempt.assignment.get("stop_grace"):
            return  # the step is cleanup that has begun after the stop
        watched = attempt._activity
        waited = now - attempt.stopped_at
        # Before its handler begins, the attempt is in middleware or in a transfer.
        idle = waited if watched is None else watched.idle_time(min(elapsed, 2 * TICK))
        if idle < activity.HUNG or waited < seconds(attempt.assignment.get("stop_grace", "")) or attempt._in_pool:
            return
        error = Stopped(attempt._stopping)
        if watched is not None:
            error.__traceback__ = watched.traceback()
            watched.interrupt(attempt._stopping)
        why = f"{attempt._stopping}: the handler hangs, and has run no code for {activity.HUNG:g} s"
        report = failed(attempt, why, **step_fields(attempt._timed_out_in))
        if self._table.abandon(attempt, report):
            log_failure(attempt, report, error)
