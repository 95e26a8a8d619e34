"""Suspending a task. Its handler either unwinds, or is kept alive and continues in a later attempt.

unwind, keep, wake and block need Steps.lock.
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

MAX_STARTS = 1000  # waits in one request
MAX_START_BYTES = 768 << 10
MAX_REPORTED_BYTES = 192 << 10  # of the waits in a report, which shares its request with others

_CUT_OFF = "suspended while the handler awaits I/O outside a step: move it into a step"


class SuspensionHost(SagaHost, Protocol):
    """The parts of Steps that a Suspension uses."""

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
    """The suspensions of one run of a handler."""

    def __init__(self, steps: SuspensionHost) -> None:
        self._steps = steps
        self.kept = False  # the handler is alive without an attempt
        self.discarded = False  # no attempt will continue it
        self.unwinding = {steps.thread}  # the threads that may start nothing once Steps.park is set
        self.allowance = allowance.Allowance(steps.attempt.assignment, steps.attempt.inline)
        self.since = 0.0  # when the handler was last kept
        self._first_kept: float | None = None
        self._until = 0.0  # when it is dropped at the latest
        self._activity: Activity | None = None  # of the kept handler, if it has been probed
        self._fence = 0  # of the attempt that has kept the handler
        self._woken = False  # the kept handler has asked for the next attempt
        self._replay_after = 0.0  # the seconds until the second run of a handler that unwinds; 0: it needs none
        self._postponed = False  # this is a second run, and the worker has no room for it
        self._is_saga_wait_unconfirmed = False
        self._signals: list[Match] = []  # that an unwinding handler has waited for

    @property
    def advice(self) -> float:
        """For how many seconds the masters advise keeping the handler. 0: a replay is cheap."""
        return seconds(self._steps.attempt.assignment.get("keep", ""))

    @property
    def can_keep(self) -> bool:
        """Whether nothing is known that rules out keeping the handler."""
        return self._steps.keepable and self._steps.attempt._can_keep()

    async def flush(self, blocking: bool) -> None:
        """Starts waits while the attempt continues."""
        steps, history = self._steps, self._steps.history
        if self._is_saga_wait_unconfirmed and steps.sagas:  # another branch is sending it, and no effect may come before it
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
                    await steps.saga_steps.outlast(blocking)
                steps.confirm("", said.get("outcome", ""))
            except BaseException:
                with steps.lock:  # sending them again does no harm
                    history.starts.update({key_of(p): history.open.pop(key_of(p), p) for p in start})
                raise
            if has_saga_wait:
                self._is_saga_wait_unconfirmed = False
            if said.get("deferred"):  # the masters have no room for more child tasks, so a later attempt starts them
                with steps.lock:
                    history.send([park for park in history.starts.values() if "call" in park])

    async def _fit_into_report(self, blocking: bool) -> None:
        starts = list(self._steps.history.starts.values())
        if len(starts) > 1 and len(_fitting(starts, MAX_REPORTED_BYTES)) < len(starts):
            await self.flush(blocking)

    def time_in_slot(self, activity: Activity, since: float) -> float:
        """Returns the seconds from since for which a handler that cannot be kept holds its slot."""
        attempt = self._steps.attempt
        if attempt._dry:
            return min(self.allowance.in_slot(activity), allowance.DRY)
        if self.allowance.second_run and not attempt._may_hold_slot():
            self._postponed = True
            return 0.0
        left = attempt.deadline - since
        return min(self.allowance.in_slot(activity), max(0.9 * left, left - allowance.BRIEF))

    def cut_off(self, activity: Activity) -> None:
        """Plans the second run of a handler that unwinds after its time in a slot."""
        if self._postponed:
            self._replay_after = allowance.POSTPONED
        elif self.allowance.second_run:
            self._replay_after = 0.0
        elif activity is Activity.AWAITED_IO:
            self._replay_after = allowance.SLACK
        else:
            self._replay_after = allowance.MINUTE + allowance.SLACK
        if activity is Activity.AWAITED_IO and not self._postponed:
            self._steps.warn(_CUT_OFF)

    def unwind(self, key: Key | None, signals: list[Match]) -> None:
        """Decides that the handler ends for this wait and these signals, and is replayed later."""
        steps = self._steps
        self._signals += signals
        self.unwinding.add(threading.get_ident())
        kind, name, _ = key or key_of(signals[0].park)
        steps.park = steps.park or {"kind": kind, "name": name}
        steps.log_skipped(signals)

    async def report(self, blocking: bool) -> Json:
        """Returns the fields of the report for a handler that has unwound."""
        await self._fit_into_report(blocking)
        start, cancel = self._steps.history.changes(self._signals)
        suspend: Json = {"start": start, "cancel": cancel}
        if self._replay_after:
            suspend["handler"] = {"cut_off": True, "replay_after": duration(self._replay_after)}
        return {"suspend": suspend}

    async def prepare(self, blocking: bool) -> bool:
        """Does the part of keep that may have to wait. False: the handler cannot be kept."""
        if not self.can_keep:
            return False
        await self._fit_into_report(blocking)
        for library in libraries:
            if not await library.release(self._steps, blocking):
                return False
        return True

    def keep(self, signals: list[Match], activity: Activity | None) -> bool:
        """Suspends the task and keeps its handler alive, if the worker has room for it. None: it was not probed."""
        steps, history = self._steps, self._steps.history
        start, cancel = history.changes(signals)
        steps.log_skipped(signals)
        handler: Json = {"kept": True}
        self.since = time.monotonic()
        if self._first_kept is None:
            self._first_kept = self.since
        if activity is Activity.IDLE:
            self._until = self.since + (self.advice or allowance.BRIEF)
        else:
            given = max(self.advice + allowance.BRIEF, self.allowance.longest)  # it is probed after the advice
            self._until = self.since + given
            handler["replay_after"] = duration(given + allowance.SLACK)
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
        """Drops a kept handler that has had the time for its present activity."""
        self._activity = activity
        if not self._woken and time.monotonic() - self.since >= self.allowance.kept(activity):
            self._steps.attempt._drop(self._fence)

    def is_overdue(self, now: float, blocks_others: bool) -> bool:
        """Reports whether the worker should drop the kept handler."""
        if blocks_others and not self.allowance.second_run:
            return True
        if blocks_others and self._activity is not None:  # it does as much harm as in a slot
            return now - self.since >= self.allowance.in_slot(self._activity)
        return now >= self._until

    def drop_report(self, expired: bool) -> dict[str, bool]:
        """Returns the fields of the HandlerReport for dropping the kept handler. expired: it has had all its time."""
        if self._woken:
            return {"cut_off": True, "resume": True}
        if self._activity is Activity.IDLE or self._steps.catching_up or (expired and self.allowance.second_run):
            return {"dropped": True, "settled": True}
        return {"cut_off": True, "resume": self._activity is Activity.AWAITED_IO}

    def wake(self) -> None:
        """Asks for a new attempt if the handler is kept, because it has moved on."""
        if not self.kept or self._woken:
            return
        self._woken = True
        self._until = max(self._until, time.monotonic() + allowance.SLACK)
        attempt, fence = self._steps.attempt, self._fence

        def answered(answer: Future[str]) -> None:
            if json.loads(answer.result()).get("outcome") != "STEP_RECORDED":
                attempt._drop(fence)

        attempt.record({"ask": "waits", "fence": str(fence), "start": [], "resume": True}).add_done_callback(answered)

    def block(self) -> None:
        """Blocks while the handler is kept. Raises Parked if it is discarded."""
        self._steps.lock.wait_for(lambda: not self.kept)
        if self.discarded:
            raise Parked(self._steps.park or {})

    def resume(self, assignment: Json) -> None:
        """Continues a kept handler in a new attempt."""
        with self._steps.lock:
            self._steps.history.extend(assignment)
            if self._first_kept is not None and time.monotonic() - self._first_kept >= allowance.SECOND_RUN:
                self.allowance.end_second_run()  # a loop of waits would never run the code before it again
            self.kept = False
        self._steps.notify()

    def discard(self) -> None:
        """Has a kept handler unwind as in any other suspension, which the masters already have."""
        steps = self._steps
        with steps.lock:
            steps.park = park_of(next(iter(steps.history.open), ("", "", 0)))
            steps.failure = {"suspend": {"start": [steps.park]}}
            self.kept, self.discarded = False, True
        steps.notify()


def _fitting(parks: list[Json], room: int) -> list[Json]:
    """Returns the waits that fit into one request."""
    for i, park in enumerate(parks):
        room -= len(json.dumps(park))
        if i == MAX_STARTS or (i and room < 0):
            return parks[:i]
    return parks
