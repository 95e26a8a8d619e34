"""Suspends a task while it waits, which frees the task's slot.

The handler then either unwinds or is kept. A handler that unwinds is ended by an exception, and a later attempt replays
it. A kept handler stays in the worker's memory without an attempt, and continues in a later attempt. The worker may
drop a kept handler, which then unwinds.

The callers of unwind, keep, wake and block must hold Steps.lock.
"""

from __future__ import annotations

import json
import threading
import time
from concurrent.futures import Future
from typing import Protocol

from .._core.durations import duration, seconds
from ..errors import Parked
from . import allowance
from .context import inside
from .history import CANCELLATION, Json, Key, Match, key_of, park_of
from .idle import Activity
from .resources import libraries
from .saga_steps import SagaSteps
from .unfinished_sagas import SagaHost, UnfinishedSagas

MAX_STARTS = 1000  # the most waits that one request starts
MAX_START_BYTES = 768 << 10  # the most bytes of waits that one request starts
MAX_REPORTED_BYTES = 192 << 10  # the most bytes of waits in a report, which shares a request with other reports

_CUT_OFF = "suspended while the handler awaits I/O outside a step: move it into a step"


class SuspensionHost(SagaHost, Protocol):
    """The members of Steps that a Suspension uses."""

    failure: Json | None
    keepable: bool
    catching_up: int
    sagas: UnfinishedSagas
    saga_steps: SagaSteps

    async def ask(self, request: Json, blocking: bool) -> Json: ...
    def confirm(self, name: str, answer: str) -> None: ...
    def log_skipped(self, matches: list[Match]) -> None: ...
    def warn(self, text: str) -> None: ...


class Suspension:
    """Carries out the suspensions of one run of a handler, and tracks the handler while it is kept."""

    def __init__(self, steps: SuspensionHost) -> None:
        self._steps = steps
        self.kept = False  # whether the task is suspended, and its handler is still in memory
        # Whether the worker has given up the suspended handler in its memory, so that no attempt will continue it.
        self.discarded = False
        self.unwinding = {steps.thread}  # the threads that may start no new work once Steps.park is set
        self.allowance = allowance.Allowance(steps.attempt.assignment, steps.attempt.inline)
        self.since = 0.0  # The monotonic time of the latest suspension in which the handler stayed in memory.
        self._first_kept: float | None = None
        self._until = 0.0  # the monotonic time by which the worker removes the suspended handler from memory
        # What the suspended handler is waiting for apart from durable waits. It is None until that has been inspected.
        self._activity: Activity | None = None
        self._fence = 0  # the fencing token of the attempt that was suspended last
        self._woken = False  # whether the suspended handler has requested its next attempt
        # If the suspension interrupts work outside steps, the seconds until an extra replay gives that work more time
        # (see allowance.py). Otherwise 0.
        self._replay_after = 0.0
        # Whether this extra replay with higher time limits is put off, because the worker has no capacity for it.
        self._postponed = False
        self._is_saga_wait_unconfirmed = False
        self._signals: list[Match] = []  # the signal waits that were open when the suspension ended the handler

    @property
    def advised_keep_time(self) -> float:
        """The seconds for which the masters advise keeping the suspended handler in memory. It is 0 if a replay is
        cheap.
        """
        return seconds(self._steps.attempt.assignment.get("keep", ""))

    @property
    def can_keep(self) -> bool:
        """Whether the handler could stay in memory during a suspension, given its state and the worker's capacity."""
        return self._steps.keepable and self._steps.attempt._can_keep()

    async def flush(self, blocking: bool) -> None:
        """Sends the new waits to the masters without suspending the task."""
        steps, history = self._steps, self._steps.history
        # Another branch is still sending the wait for the CANCELLATION signal. Send that wait again, because no step of
        # a saga may have an effect before the masters have it.
        if self._is_saga_wait_unconfirmed and steps.sagas:
            with steps.lock:
                history.starts[CANCELLATION] = park_of(CANCELLATION)
        while history.starts:
            with steps.lock:
                start = _fitting(list(history.starts.values()), MAX_START_BYTES)
                has_saga_wait = CANCELLATION in map(key_of, start)
                self._is_saga_wait_unconfirmed |= has_saga_wait
                history.send(start)
            try:
                said = await steps.ask({"ask": "waits", "start": start}, blocking)
                if said.get("outcome") == "STEP_VOID" and not inside.get():
                    await steps.saga_steps.await_running(blocking)
                steps.confirm("", said.get("outcome", ""))
            except BaseException:
                with steps.lock:  # queue the waits again, since sending a wait twice does no harm
                    history.starts.update({key_of(p): history.open.pop(key_of(p), p) for p in start})
                raise
            if has_saga_wait:
                self._is_saga_wait_unconfirmed = False
            # The masters have no capacity for more child tasks, so a later attempt starts the remaining ones.
            if said.get("deferred"):
                with steps.lock:
                    history.send([park for park in history.starts.values() if "call" in park])

    async def _fit_into_report(self, blocking: bool) -> None:
        """Sends the new waits ahead of the suspension if they are too large for its report."""
        starts = list(self._steps.history.starts.values())
        if len(starts) > 1 and len(_fitting(starts, MAX_REPORTED_BYTES)) < len(starts):
            await self.flush(blocking)

    def time_in_slot(self, activity: Activity, since: float) -> float:
        """Returns how many seconds a handler may delay its suspension in order to finish work outside steps.

        The seconds count from the monotonic time `since`. The limit applies if the handler cannot stay in memory.
        """
        attempt = self._steps.attempt
        if attempt._dry:
            return min(self.allowance.in_slot(activity), allowance.REPLAY_TEST_TIMEOUT)
        if self.allowance.second_run and not attempt._may_hold_slot():
            self._postponed = True
            return 0.0
        left = attempt.deadline - since
        return min(self.allowance.in_slot(activity), max(0.9 * left, left - allowance.BRIEF_TIMEOUT))

    def plan_second_run(self, activity: Activity) -> None:
        """Schedules an extra replay with higher time limits, because the suspension interrupts work outside steps."""
        if self._postponed:
            self._replay_after = allowance.POSTPONED_DELAY
        elif self.allowance.second_run:
            self._replay_after = 0.0
        elif activity is Activity.AWAITED_IO:
            self._replay_after = allowance.REPORT_MARGIN
        else:
            self._replay_after = allowance.FIRST_RUN_TIMEOUT + allowance.REPORT_MARGIN
        if activity is Activity.AWAITED_IO and not self._postponed:
            self._steps.warn(_CUT_OFF)

    def unwind(self, key: Key | None, signals: list[Match]) -> None:
        """Notes that the task is suspended for the wait `key` and these signal waits, and that its handler has to end.

        The caller must then end the handler. A later attempt replays it.
        """
        steps = self._steps
        self._signals += signals
        self.unwinding.add(threading.get_ident())
        kind, name, _ = key or key_of(signals[0].park)
        steps.park = steps.park or {"kind": kind, "name": name}
        steps.log_skipped(signals)

    async def report(self, blocking: bool) -> Json:
        """Returns the fields of the report that suspends the task, after the handler has been ended."""
        await self._fit_into_report(blocking)
        start, cancel = self._steps.history.changes(self._signals)
        suspend: Json = {"start": start, "cancel": cancel}
        if self._replay_after:
            suspend["handler"] = {"cut_off": True, "replay_after": duration(self._replay_after)}
        return {"suspend": suspend}

    async def prepare(self, blocking: bool) -> bool:
        """Prepares the handler to stay in memory during a suspension. Returns False if the handler cannot stay.

        The method sends large waits to the masters, and releases database connections. Call it before `keep`, which
        cannot wait.
        """
        if not self.can_keep:
            return False
        await self._fit_into_report(blocking)
        for library in libraries:
            if not await library.release(self._steps, blocking):
                return False
        return True

    def keep(self, signals: list[Match], activity: Activity | None) -> bool:
        """Suspends the task and keeps its handler in memory. Returns False if that is not possible.

        `activity` says what else the handler is waiting for. It is None if that has not been inspected.
        """
        steps, history = self._steps, self._steps.history
        start, cancel = history.changes(signals)
        steps.log_skipped(signals)
        handler: Json = {"kept": True}
        self.since = time.monotonic()
        if self._first_kept is None:
            self._first_kept = self.since
        if activity is Activity.IDLE:
            self._until = self.since + (self.advised_keep_time or allowance.BRIEF_TIMEOUT)
        else:
            # The handler's activity is first inspected after the advised time, so the handler must stay in memory for
            # longer than that.
            given = max(self.advised_keep_time + allowance.BRIEF_TIMEOUT, self.allowance.longest)
            self._until = self.since + given
            handler["replay_after"] = duration(given + allowance.REPORT_MARGIN)
        self._activity = activity
        self._fence = steps.attempt.fence
        self._woken = False
        suspend = {"start": start, "cancel": cancel, "handler": handler}
        if steps.running or not self.can_keep or not steps.attempt._keep(suspend):
            return False
        history.send(start, cancel)
        self.kept = True
        return True

    def review(self, activity: Activity) -> None:
        """Stores what the suspended handler is waiting for, and has it removed from memory if its time is up."""
        self._activity = activity
        if not self._woken and time.monotonic() - self.since >= self.allowance.kept(activity):
            self._steps.attempt._drop(self._fence)

    def is_overdue(self, now: float, blocks_others: bool) -> bool:
        """Reports whether the worker should remove the suspended handler from memory.

        `blocks_others` is true if the handler may be blocking another attempt.
        """
        if blocks_others and not self.allowance.second_run:
            return True
        # A handler that blocks other tasks does as much harm as a handler that holds a slot, so the same limit applies.
        if blocks_others and self._activity is not None:
            return now - self.since >= self.allowance.in_slot(self._activity)
        return now >= self._until

    def drop_report(self, expired: bool) -> dict[str, bool]:
        """Returns the HandlerReport fields that tell the masters that the suspended handler is removed from memory.

        `expired` is true if the handler has used up all of its time.
        """
        if self._woken:
            return {"cut_off": True, "resume": True}
        if self._activity is Activity.IDLE or self._steps.catching_up or (expired and self.allowance.second_run):
            return {"dropped": True, "settled": True}
        return {"cut_off": True, "resume": self._activity is Activity.AWAITED_IO}

    def wake(self) -> None:
        """Requests a new attempt for a handler that has made progress in memory while its task was suspended.

        The method does nothing if the task is not suspended in that way.
        """
        if not self.kept or self._woken:
            return
        self._woken = True
        self._until = max(self._until, time.monotonic() + allowance.REPORT_MARGIN)
        attempt, fence = self._steps.attempt, self._fence

        def answered(answer: Future[str]) -> None:
            if json.loads(answer.result()).get("outcome") != "STEP_RECORDED":
                attempt._drop(fence)

        attempt.record({"ask": "waits", "fence": str(fence), "start": [], "resume": True}).add_done_callback(answered)

    def block(self) -> None:
        """Blocks the calling thread until the suspended task is resumed.

        Raises Parked if the worker removes the handler from memory instead.
        """
        self._steps.lock.wait_for(lambda: not self.kept)
        if self.discarded:
            raise Parked(self._steps.park or {})

    def resume(self, assignment: Json) -> None:
        """Continues a handler that has stayed in memory during a suspension, in a new attempt."""
        with self._steps.lock:
            self._steps.history.extend(assignment)
            if self._first_kept is not None and time.monotonic() - self._first_kept >= allowance.SECOND_RUN_TIMEOUT:
                # Return to the ordinary time limits, so that the handler is eventually replayed. Otherwise, a handler
                # that waits in a loop would stay in memory for ever. The code before the loop would never run again,
                # for example to renew a token.
                self.allowance.end_second_run()
            self.kept = False
        self._steps.notify()

    def discard(self) -> None:
        """Ends a suspended handler that the worker is removing from memory.

        The handler ends as in an ordinary suspension. The masters have already recorded that suspension.
        """
        steps = self._steps
        with steps.lock:
            steps.park = park_of(next(iter(steps.history.open), ("", "", 0)))
            steps.failure = {"suspend": {"start": [steps.park]}}
            self.kept, self.discarded = False, True
        steps.notify()


def _fitting(parks: list[Json], room: int) -> list[Json]:
    """Returns the leading waits that fit into one request of `room` bytes. The first wait is always included."""
    for i, park in enumerate(parks):
        room -= len(json.dumps(park))
        if i == MAX_STARTS or (i and room < 0):
            return parks[:i]
    return parks
