"""Groups a collector's items on one event loop into calls, and decides when each call starts.

A last retry is an item whose task has failed before and has no further attempt. Last retries are grouped in a lane of
their own, so that another task's bad item cannot make their tasks DEAD.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from types import TracebackType
from typing import Any

from ..._core.durations import seconds
from ..._values.intentions import intention_in
from ...errors import Permanent, Snooze
from ..attempt import LONGEST_STOP, Attempt
from .function import Function, as_failure

SNOOZE = 1.0  # the number of seconds for which the collector snoozes a task


@dataclass(frozen=True)
class Limits:
    """The options of a collector."""

    size: int
    wait: float  # seconds
    calls: int


class Item:
    """One item, with the state of the handler that waits for it."""

    __slots__ = ("attempt", "call", "done", "give_up_at", "late_timer", "outcome", "snooze_at", "traceback", "value", "wake", "withdrawn")

    def __init__(self, value: Any, attempt: Attempt | None, wake: Callable[[], object]) -> None:
        self.value = value
        self.attempt = attempt
        self.wake = wake  # called once, on the queue's event loop, when the item is done
        now = time.monotonic()
        time_left = math.inf if attempt is None else attempt.deadline - now
        # The monotonic time at which the item's task is snoozed, if the item's call has still not started.
        self.snooze_at = now + 0.5 * time_left
        # For a task on its last retry: the monotonic time at which the task is snoozed if its call with other items is
        # still running. The snooze prevents a timeout, which would make the task DEAD.
        self.give_up_at = now + 0.9 * time_left
        self.call: _Call | None = None
        self.withdrawn = False
        self.late_timer: asyncio.TimerHandle | None = None  # set if the item's task has timed out during the call
        self.done = False
        self.outcome: Any = None
        self.traceback: TracebackType | None = None  # the original traceback, if the outcome is an exception

    @property
    def is_late_success(self) -> bool:
        """Whether the item has received a result after its task timed out."""
        return self.done and self.late_timer is not None and not isinstance(self.outcome, Exception)

    def outlast_timeout(self, attempt: Attempt) -> None:
        """Prevents the item's timed-out handler from counting as hung while it waits for the call.

        The handler waits because the running call may hold locks for its items. A retry of the task would block on
        those locks and time out again. The wait ends with the stop grace, which is how long the masters wait for a
        stopped handler before they retry its task.
        """
        grace = seconds(attempt.assignment.get("stop_grace", "")) or LONGEST_STOP
        self.late_timer = asyncio.get_running_loop().call_later(grace, self.settle, TimeoutError(), context=contextvars.Context())
        attempt._awaited_calls += 1

    def settle(self, outcome: Any) -> None:
        """Sets the item's result or exception and wakes its handler, unless the item is already done."""
        if self.done:
            return
        if self.late_timer is not None and self.attempt is not None:
            self.late_timer.cancel()
            self.attempt._awaited_calls -= 1
        self.outcome = outcome
        if isinstance(outcome, Exception):
            self.traceback = outcome.__traceback__
        self.done = True
        self.call = None
        self.wake()


@dataclass
class _Lane:
    """A category of items that may share a call. Items whose tasks are on their last retry have a lane of their own."""

    size: int  # the maximum number of items in a call of this lane
    filling: _Call | None = None  # the pending call that takes new items


class _Call:
    """A group of items that are passed to the function together. The items do not change once the call has started."""

    def __init__(self, lane: _Lane) -> None:
        self.lane = lane
        self.items: list[Item] = []
        self.due = False  # whether the call starts as soon as the limit of concurrent calls allows
        self.timer: asyncio.TimerHandle | None = None
        self.timer_at = math.inf
        self.task: asyncio.Task[list[Any]] | None = None  # set when the call starts
        self.wanted = 0  # the number of items of a started call that have not been withdrawn
        self.given_up = False  # whether the call was too slow, and its items have been snoozed


class Queue:
    """The calls of one collector on one event loop. Only that loop's thread may use it."""

    def __init__(self, function: Function, limits: Limits, last_retry_size: int, on_idle: Callable[[], object]) -> None:
        self._function = function
        self._limits = limits
        self._on_idle = on_idle  # called when no call is left
        self._loop = asyncio.get_running_loop()
        self._pending: list[_Call] = []  # the oldest first
        self._regular = _Lane(limits.size)
        # The lane for items whose tasks would become DEAD after another failure. The lane's size drops to 1 when one of
        # its calls fails or hangs, which isolates a bad item. The size doubles with each success, so that the backlog
        # of an outage is not processed item by item.
        self._last_retries = _Lane(last_retry_size)
        self._started: set[_Call] = set()  # strong references, because the event loop holds tasks only weakly
        self._running = 0  # the number of started calls for which a handler is still waiting

    @property
    def last_retry_size(self) -> int:
        """The maximum number of items in the next call for tasks that are on their last retry."""
        return self._last_retries.size

    def add(self, item: Item) -> None:
        """Puts an item into a pending call."""
        attempt = item.attempt
        is_last_retry = attempt is not None and attempt.failures > 0 and attempt.is_last
        lane = self._last_retries if is_last_retry else self._regular
        call = lane.filling
        if call is None:
            call = lane.filling = _Call(lane)
            call.due = is_last_retry
            self._pending.append(call)
            self._schedule_check(call, time.monotonic() + self._limits.wait)
        if attempt is not None and (attempt.link is None or attempt.assignment.get("runs_alone")):
            self._schedule_check(call, time.monotonic())  # no other task can add an item, as in inline mode
        call.items.append(item)
        item.call = call
        self._schedule_check(call, item.snooze_at)
        if len(call.items) >= self._limits.size:
            lane.filling = None
            call.due = True
        if call.due:
            self._start_due_calls()

    def withdraw(self, item: Item) -> None:
        """Withdraws the item of a handler that was stopped.

        If the item's call has not started, the item is removed. A started call is cancelled once all of its items are
        withdrawn.
        """
        call = item.call
        if call is None or item.withdrawn:
            return
        item.withdrawn = True
        if call.task is None:
            self._drop_item(call, item, None)
            return
        if item.attempt is not None and item.attempt._stopping == "timed_out":
            item.outlast_timeout(item.attempt)
        call.wanted -= 1
        if call.wanted == 0:
            self._release(call)

    def _release(self, call: _Call) -> None:
        """Cancels a started call that no handler wants any more, and lets the next call start."""
        assert call.task is not None
        call.wanted = 0
        call.task.cancel()
        if call.timer is not None:
            call.timer.cancel()
        self._running -= 1
        self._start_due_calls()

    def _schedule_check(self, call: _Call, at: float) -> None:
        if at >= call.timer_at:
            return
        if call.timer is not None:
            call.timer.cancel()
        call.timer_at = at
        call.timer = self._loop.call_later(at - time.monotonic(), self._check, call, context=contextvars.Context())

    def _check(self, call: _Call) -> None:
        """Starts a call whose wait for more items is over.

        If the limit of concurrent calls prevents the start, snoozes the items that cannot wait any longer.
        """
        call.timer_at = math.inf
        call.due = True
        self._start_due_calls()
        if call.task is not None:
            return
        now = time.monotonic()
        for item in call.items.copy():
            if item.snooze_at <= now:
                self._drop_item(call, item, Snooze(SNOOZE, "the collector is busy with other calls"))
            else:
                self._schedule_check(call, item.snooze_at)

    def _drop_item(self, call: _Call, item: Item, outcome: Exception | None) -> None:
        call.items.remove(item)
        item.settle(outcome)
        if not call.items:
            self._remove_pending(call)
            self._report_if_idle()

    def _remove_pending(self, call: _Call) -> None:
        self._pending.remove(call)
        if call.lane.filling is call:
            call.lane.filling = None
        if call.timer is not None:
            call.timer.cancel()

    def _start_due_calls(self) -> None:
        while self._running < self._limits.calls:
            pending = next((call for call in self._pending if call.due), None)
            if pending is None:
                return
            call = self._take_call(pending)
            self._started.add(call)
            self._running += 1
            call.wanted = len(call.items)
            contextvars.Context().run(self._start, call)  # without the context of the handler that has filled the call

    def _take_call(self, pending: _Call) -> _Call:
        """Returns the call to start for a pending call, which is split if it exceeds its lane's current size limit.

        The excess items stay pending.
        """
        size = pending.lane.size
        if len(pending.items) <= size:
            self._remove_pending(pending)
            return pending
        call = _Call(pending.lane)
        call.items, pending.items = pending.items[:size], pending.items[size:]
        for item in call.items:
            item.call = call
        return call

    def _start(self, call: _Call) -> None:
        values = [item.value for item in call.items]
        attempts = [item.attempt for item in call.items if item.attempt is not None]
        # Not loop.create_task: an eager task factory would run the function in the middle of this queue's methods.
        call.task = asyncio.Task(self._function.call(values, attempts), loop=self._loop)
        call.task.add_done_callback(functools.partial(self._finish, call))
        if call.lane is self._last_retries and len(call.items) > 1:
            delay = min(item.give_up_at for item in call.items) - time.monotonic()
            if delay < math.inf:
                call.timer = self._loop.call_later(delay, self._give_up, call)

    def _give_up(self, call: _Call) -> None:
        """Abandons a slow call whose tasks are all on their last retry, and snoozes those tasks so that they do not
        become DEAD.

        The snooze must happen before the tasks time out. The masters count a timeout as a failure, whatever the handler
        reports afterwards.
        """
        call.given_up = True
        self._last_retries.size = 1
        self._release(call)
        for item in call.items:
            item.settle(Snooze(SNOOZE, "a call with several last retries is too slow"))

    def _finish(self, call: _Call, task: asyncio.Task[list[Any]]) -> None:
        try:
            outcomes = task.result()
        except asyncio.CancelledError as e:
            outcomes = [as_failure(e)] * len(call.items)
        self._started.remove(call)
        if call.lane is self._last_retries and not call.given_up:
            outcomes = self._finish_last_retries(outcomes)
        if call.wanted > 0:
            self._release(call)
        for item, outcome in zip(call.items, outcomes, strict=True):
            item.settle(outcome)
        self._report_if_idle()

    def _finish_last_retries(self, outcomes: list[Any]) -> list[Any]:
        """Handles the outcomes of a call whose tasks are on their last retry, and returns the outcomes to deliver.

        If any item has succeeded, the next such call may have twice as many items. Otherwise it has one item. If a call
        with several items has failed entirely, its tasks are snoozed, because a single bad item may be the cause.
        """
        lane = self._last_retries
        if not all(isinstance(outcome, Exception) for outcome in outcomes):
            lane.size = min(2 * lane.size, self._limits.size)
            return outcomes
        lane.size = 1
        if len(outcomes) == 1:
            return outcomes
        snooze = Snooze(SNOOZE, "a call with several last retries failed")
        # A Permanent is preserved, because it always refers to one specific item.
        return [one if isinstance(intention_in(one), (Snooze, Permanent)) else snooze for one in outcomes]

    def _report_if_idle(self) -> None:
        if not self._pending and not self._started:
            self._on_idle()
