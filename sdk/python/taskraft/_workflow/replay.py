"""Delivers the results of steps and waits to an async handler in their recorded order.

A result is delivered when the handler has asked for that result and for all earlier results. The event loop must also
have run the callbacks that the previous result has caused. When no result can be delivered and no step is running, the
task is suspended.

A turn is one callback in which a Replay examines its handler, and then delivers at most one result. A branch awaits its
turn before it receives a result.
"""

from __future__ import annotations

import asyncio
import contextvars
import heapq
import itertools
import math
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, NoReturn, Protocol, TypeVar

from ..errors import Parked, Permanent
from . import allowance, idle
from .awaited import AwaitedTasks
from .context import inside
from .history import CALL, RUN, Json, Key, Match, SignalWait, describe_changed_kind, key_of
from .idle import Activity, Task
from .pending_requests import PendingRequests
from .saga_block import Block, block_of
from .suspension import Suspension, SuspensionHost
from .unrecorded_errors import UnrecordedErrors

# The most iterations of the event loop that the handler gets to react to a result. The next result follows sooner if
# the loop shows that the handler has no ready callbacks.
_MAX_TURNS = 100
# The most iterations of the event loop that a handler without branches gets to react to a result. This limit applies
# only if the SDK cannot inspect the loop's ready callbacks.
_MAX_TURNS_UNBRANCHED = 4

# The seconds to wait before deciding that new code has turned a step into a child task, or the other way round. A
# handler may use one name for both, so another branch gets this long to reach the recorded entry.
TWIN_TIMEOUT = 5.0
# The seconds to wait for the handler to ask for a recorded step, once the code is known to have changed.
_LATER_GAP_TIMEOUT = 0.05

_FIRST = -1  # a position before all steps
_LAST = sys.maxsize  # a position after all steps, including the steps that are still running

_NATIVE_TIMEOUT = (
    "an asyncio timeout or an anyio timeout surrounds a durable wait, and would be lost when the task is suspended: "
    "use taskraft.wait_for, or the timeout of wait_signal"
)

Future = asyncio.Future[Any]
R = TypeVar("R")


@dataclass(eq=False)
class _Waiter:
    """An asyncio task that is blocked until the Replay resolves its future."""

    future: Future
    task: Task
    block: Block | None  # the innermost saga that the asyncio task is inside
    missing: set[Key] = field(default_factory=set)  # the waits that have to finish before the task continues
    # A recorded step or call with the same name as the waiter's new one. The handler has to reach that entry first.
    twin: Key | None = None
    outlasts_saga: bool = False  # whether the waiter is exempt from cancellation when its saga fails


class _TurnScheduler(threading.local):
    """Schedules turns for the replays on one thread's event loop.

    A single callback runs all turns that are due, so that the replays share one idle.View.
    """

    loop: asyncio.AbstractEventLoop | None = None

    def add(self, loop: asyncio.AbstractEventLoop, replay: Replay) -> None:
        if self.loop is not loop:
            self.loop = loop
            self.replays: list[Replay] = []
            loop.call_soon(self._serve, self.replays, context=contextvars.Context())
        self.replays.append(replay)

    def _serve(self, replays: list[Replay]) -> None:
        self.loop, self.replays, view = None, [], idle.View()
        for replay in replays:
            replay._turn(view)


_scheduler = _TurnScheduler()


class ReplayHost(SuspensionHost, Protocol):
    """The members of Steps that a Replay uses."""

    suspension: Suspension
    requests: PendingRequests
    unrecorded: UnrecordedErrors
    cancelled_root: bool

    @property
    def is_interrupted(self) -> bool: ...
    def abort(self, error: BaseException) -> None: ...
    def first_unconfirmed(self) -> int: ...
    def owed_error(self) -> BaseException: ...
    def receive(self, match: Match) -> Json: ...
    def cap_rejection_time(self, seconds: float) -> float: ...


class Replay:
    """Orders the results for one handler's branches on one event loop, and suspends the task when all branches wait.

    `root` is the handler's main asyncio task. It is None if a `def` handler has started the event loop itself.
    """

    def __init__(self, steps: ReplayHost, root: Task | None) -> None:
        self._steps, self.root = steps, root
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._waiting: dict[Task, _Waiter] = {}
        # a heap of the waiters whose results exist, ordered by position
        self._ready: list[tuple[int, int, _Waiter]] = []
        self._arrivals = itertools.count()
        self._signals: dict[_Waiter, SignalWait] = {}
        self._blocked: dict[Key, _Waiter] = {}  # the waiters whose steps are not in the history yet, by the step's key
        # The waiters that are blocked until this run has repeated the binding rejections of its pending requests.
        self._held: dict[_Waiter, None] = {}
        self._conditions: dict[_Waiter, Callable[[], bool]] = {}
        # The waiters that are about to run a failed step again, to reproduce its error (see reruns.py).
        self._reruns: dict[_Waiter, None] = {}
        # The number of steps in the history that have been checked against _blocked.
        self._known = len(steps.history.steps)
        self._awaited = AwaitedTasks()
        self._sagas: set[Task] = set()  # the asyncio tasks that are running compensations
        self._closed = self._unwound = self._branched = self._turn_is_due = False
        self._failed: Task | None = None  # the asyncio task that has received the handler's error
        self._drained: Future | None = None
        # The time at which the handler last asked for a step or a wait, received its result or cancelled it.
        self._progress = time.monotonic()
        self._turns = 0  # the number of turns since request_turn was last called
        # Whether Suspension.prepare has found that the handler can stay in memory. It is reset to None whenever the
        # handler makes progress.
        self._prepared: bool | None = None
        self._flushed = 0.0  # the value of _progress when new waits were last sent to the masters
        # The most seconds to wait for the handler to ask for a recorded step.
        self._gap_timeout = allowance.BRIEF_TIMEOUT if steps.attempt._dry else allowance.FIRST_RUN_TIMEOUT
        self._review_is_due = False
        self._timer: asyncio.TimerHandle | None = None
        # The number of branches inside Steps.holding_results, for example to await a response from the masters. No
        # result is delivered until this number is 0.
        self.result_holds = 0
        # The asyncio task of the Replay's latest request to the masters. Such a request sends waits or prepares a
        # suspension.
        self.background_request: Task | None = None

    @property
    def orphaned(self) -> bool:
        """Whether the current asyncio task is a branch that is still running after the handler has failed."""
        return self._failed is not None and asyncio.current_task() not in (self._failed, *self._sagas)

    @property
    def has_open_wait(self) -> bool:
        """Whether a branch is blocked in a signal wait, or in a wait whose step is not in the history yet."""
        return bool(self._blocked or self._signals)

    def forgotten_calls(self) -> list[str]:
        """Returns the names of the unfinished child tasks whose branches the handler has never awaited."""
        waiters = ((name, waiter) for (kind, name, _), waiter in self._blocked.items() if kind == CALL)
        return [name for name, waiter in waiters if not waiter.future.done() and waiter.task not in self._awaited]

    @property
    def was_awaited(self) -> bool:
        """Whether the handler has ever awaited the current asyncio task."""
        task = asyncio.current_task()
        return task is not None and task in self._awaited

    async def fail(self, error: BaseException) -> NoReturn:
        """Ends the attempt with an error that no branch can catch."""
        self._abort(error)
        if self.root is None:
            raise Parked(self._steps.park or {})
        await asyncio.sleep(0)  # the main task receives its cancellation here
        raise asyncio.CancelledError

    def start_compensations(self, work: Coroutine[Any, Any, R]) -> asyncio.Task[R]:
        """Runs a saga's compensations in a new asyncio task, which survives the cancellation of the saga's branch."""
        task = asyncio.Task(work)  # bypasses the loop's task factory, which may start the task eagerly
        self._sagas.add(task)
        task.add_done_callback(self._sagas.discard)
        return task

    async def await_compensations(self, task: asyncio.Task[R]) -> R:
        """Returns the result of a task from start_compensations.

        If the caller is cancelled, the compensations finish before the cancellation is raised. They are cancelled too
        only if the attempt is ending.
        """
        cancelled = None
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError as e:
                cancelled = e
                if self._steps.park or self._steps.attempt.stopping:
                    task.cancel()
        result = task.result()
        if cancelled is not None:
            raise cancelled
        return result

    def orphan_branches(self) -> None:
        """Forbids all asyncio tasks but the current one to start steps. Compensations may still start steps."""
        self._failed = asyncio.current_task()

    async def finish_sagas(self) -> None:
        """Waits for the compensations that are still running after the handler has ended.

        No other branch may start a step.
        """
        while self._sagas:
            self.orphan_branches()
            await asyncio.wait(self._sagas)
            if self._steps.park:
                raise Parked(self._steps.park)

    async def drain(self) -> None:
        """Waits until the running steps of a failed handler are recorded, so that a retry does not repeat them."""
        self.orphan_branches()
        try:
            while self._steps.running:
                self._drained = self._loop.create_future()
                await self._drained
        finally:
            self._drained = None

    def is_next(self, position: int) -> bool:
        """Reports whether the caller may receive the step at `position` without waiting for its turn.

        That is the case only if no other result could come first.
        """
        steps = self._steps
        if self._waiting or steps.running or self.result_holds or steps.suspension.kept or asyncio.current_task() is not self.root:
            return False
        if steps.history.find_unasked_before(position) or not idle.is_quiet(self._loop, steps):
            return False
        self.note_progress()
        return True

    async def await_turn(self, position: int) -> None:
        """Returns when the handler may receive the step at `position`."""
        if not inside.get() and not self.is_next(position):
            await self._wait(self._enqueue(position, self._waiter()))

    async def turn_despite_cancellation(self, position: int) -> None:
        """Waits until a cancelled branch may receive the step at `position`.

        The caller has caught its cancellation, and receives the cancellation again at its next await.
        """
        while True:
            try:
                await self.await_turn(position)
                break
            except asyncio.CancelledError:
                if self._closed or self._steps.park or self._steps.attempt.stopping:
                    raise
        idle.cancel_again()

    async def await_attempt(self) -> None:
        """Waits until a handler that stayed in memory during a suspension has been resumed in a new attempt."""
        await self._wait(self._enqueue(_FIRST, self._waiter()))

    async def await_history_end(self) -> None:
        """Returns when the handler has received the results of all earlier attempts."""
        steps, end = self._steps.history.steps, _FIRST
        while end < len(steps):
            end = len(steps)
            await self.await_turn(end)

    async def await_history_end_unless(self, condition: Callable[[], bool]) -> None:
        """Returns when the handler has received the results of earlier attempts, or as soon as `condition` holds.

        A failure of the branch's saga does not cancel this wait.
        """
        await self._turn_unless(len(self._steps.history.steps), condition)

    async def _turn_unless(self, position: int, condition: Callable[[], bool]) -> None:
        if self.is_next(position):
            return
        waiter = self._waiter()
        waiter.outlasts_saga = True
        self._conditions[waiter] = condition
        try:
            await self._wait(self._enqueue(position, waiter))
        finally:
            self._conditions.pop(waiter, None)

    async def await_twin(self, twin: Key) -> None:
        """Waits until another branch reaches `twin`, a recorded step or call with the same name as the caller's new
        one.

        If no branch does, new code has turned a step into a child task or the other way round, and the task fails.
        """
        waiter = self._waiter()
        waiter.twin = twin
        await self._wait(self._enqueue(len(self._steps.history.steps), waiter))

    async def await_rerun_turn(self, marker: int) -> None:
        """Waits until a failed step may run again to reproduce its error (see reruns.py).

        `marker` is the position of the history entry that lists the step as failed. The step normally starts when the
        replay reaches that position. It starts earlier if the replay is stuck, because the handler may need the step's
        error to get any further.
        """
        waiter = self._waiter()
        self._reruns[waiter] = None
        try:
            await self._wait(self._enqueue(marker, waiter))
        finally:
            self._reruns.pop(waiter, None)

    async def await_rejections(self) -> None:
        """Waits until this run has rejected every pending request for which the history has a binding rejection."""
        waiter = self._waiter()
        self._held[waiter] = None
        try:
            await self._wait(waiter)
        finally:
            self._held.pop(waiter, None)

    async def await_rest(self) -> None:
        """Returns when no step is running, and the other branches have received all available results."""
        await self.await_turn(_LAST)

    async def await_rest_unless(self, condition: Callable[[], bool]) -> None:
        """Returns when await_rest would return, or as soon as `condition` holds."""
        await self._turn_unless(_LAST, condition)

    async def until(self, condition: Callable[[], bool]) -> None:
        """Waits until `condition` holds and the other branches are blocked.

        The caller then continues before any other branch receives a result.
        """
        waiter = self._waiter()
        self._conditions[waiter] = condition
        try:
            await self._wait(waiter)
        finally:
            self._conditions.pop(waiter, None)

    async def await_results_before(self, position: int | None) -> None:
        """Returns when the other branches have received all results before `position`.

        If `position` is None, it waits until they have received all results and no step is running.
        """
        await self.await_turn(_LAST if position is None else position)

    def cancel_waits_in(self, block: Block) -> None:
        """Cancels the waiting branches of a saga that is about to compensate."""
        for waiter in (*self._blocked.values(), *self._signals, *self._held, *self._conditions):
            is_inside = waiter.block is not None and block in waiter.block.outwards()
            if is_inside and waiter.task not in self._sagas and not waiter.outlasts_saga:
                waiter.future.cancel()

    async def await_finished(self, keys: list[Key]) -> None:
        """Returns when all these waits have finished, and the handler may receive the last of their steps."""
        positions = self._steps.history.positions
        if not (missing := [key for key in keys if key not in positions]):
            await self.await_turn(max((positions[key] for key in keys), default=_FIRST))
            return
        waiter = self._waiter()
        waiter.missing.update(missing)
        self._blocked.update(dict.fromkeys(missing, waiter))
        if waiter.task is not self.root and missing[0][0] == CALL:
            self._awaited.watch(waiter.task)
        try:
            await self._wait(waiter)
        finally:
            self._awaited.unwatch(waiter.task)
            for key in waiter.missing:
                self._blocked.pop(key, None)

    async def signal(self, wait: SignalWait) -> Json:
        """Returns the step of the next signal, or of its timeout."""
        waiter = self._waiter()
        self._signals[waiter] = wait
        try:
            step: Json = await self._wait(waiter)
            return step
        finally:
            del self._signals[waiter]

    def _waiter(self) -> _Waiter:
        task = asyncio.current_task()
        assert task is not None
        if self._closed and task is not self.root:
            raise asyncio.CancelledError  # the handler has ended, but this branch is still running
        return _Waiter(self._loop.create_future(), task, block_of.get())

    def _enqueue(self, position: int, waiter: _Waiter) -> _Waiter:
        heapq.heappush(self._ready, (position, next(self._arrivals), waiter))
        return waiter

    async def _wait(self, waiter: _Waiter) -> Any:
        task = waiter.task
        self._waiting[task] = waiter
        self._branched |= task is not self.root
        self.note_progress()
        try:
            return await waiter.future
        finally:
            del self._waiting[task]
            self.note_progress()

    def note_progress(self) -> None:
        """Notes that the handler has made progress: it has started, finished or cancelled a step or a wait.

        If the task is suspended with its handler still in memory, this method also requests a new attempt.
        """
        self._progress, self._prepared = time.monotonic(), None
        if self._steps.suspension.kept:
            with self._steps.lock:
                self._steps.suspension.wake()
        self.request_turn()

    def request_turn(self) -> None:
        """Schedules a check of whether the Replay can deliver a result, or has to suspend the task.

        Call this method after any change that could unblock a branch. If the worker has decided to remove the suspended
        handler from memory, this method also ends the handler.
        """
        self._turns = 0
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)
        if self._steps.suspension.discarded and not self._closed and not self._unwound:
            self._unwind()
        self._next_turn()

    def _next_turn(self) -> None:
        if self._waiting and not self._turn_is_due and not self._loop.is_closed():
            self._turn_is_due = True
            _scheduler.add(self._loop, self)

    def _turn(self, view: idle.View) -> None:
        """Calls _advance if the handler has finished reacting to the previous result, and otherwise checks again later."""
        steps, self._turn_is_due = self._steps, False
        if self._review_is_due:
            self._review(view)
        if steps.park or self.result_holds or steps.suspension.kept or self._drained is not None or not self._waiting:
            return  # another turn is requested when any of these conditions ends
        self._turns += 1
        busy = view.is_busy(steps)
        if busy is not False and self._turns < (_MAX_TURNS if busy or self._branched else _MAX_TURNS_UNBRANCHED):
            self._next_turn()
            return
        try:
            with steps.lock:
                self._context.run(self._advance, view)
        except BaseException as e:  # includes errors from the application's code that decodes a signal
            self._abort(e)

    def _advance(self, view: idle.View) -> None:
        """Delivers the earliest available result.

        If there is none, it starts waits, advances sagas or suspends the task.
        """
        steps = self._steps
        self._note_ended_waits()
        if self._held and not steps.requests.owed:
            for held in self._held:
                self._enqueue(_FIRST, held)
            self._held.clear()
        for met in [waiter for waiter, condition in self._conditions.items() if condition()]:
            del self._conditions[met]
            self._enqueue(_FIRST, met)
        matches = self._matches()
        position, waiter = self._earliest(matches)
        if self.root is not None and self._branched:
            self._awaited.observe(view, steps, self.root, self._waiting, None if waiter is None else waiter.task)
        if waiter is not None and not (position == _LAST and steps.running):
            if position <= steps.first_unconfirmed() and self._may_pass(view, position, waiter):
                waiter.future.set_result(steps.receive(matches[waiter]) if waiter in matches else None)
        elif self.background_request is not None and not self.background_request.done():
            pass
        elif steps.running:
            self._flush()
        elif self._advances_sagas(view):
            pass
        elif steps.requests.owed and self._awaits_rejection(view):
            pass
        elif matches or self._blocked:
            self._suspend(view, list(matches.values()))

    def _advances_sagas(self, view: idle.View) -> bool:
        """Starts pending compensations or delivers the task's cancellation, when no result is left to deliver.

        Returns True if a saga or the cancellation prevents the suspension of the task.
        """
        steps, sagas = self._steps, self._steps.sagas
        if steps.catching_up or sagas.repeats or steps.attempt.stopping or self._skipped_step() is not None:
            return False
        if sagas.has_cancelled and steps.unrecorded.find("") is None:
            sagas.start_compensations()
            return True
        if sagas.awaits_cancellation:
            self._deliver_cancellation(view)
        return steps.history.cancellation is not None

    def _deliver_cancellation(self, view: idle.View) -> None:
        """Unwinds the handler of a cancelled task.

        Work outside steps first gets some time to add more compensations.
        """
        steps = self._steps
        activity = idle.probe(view, steps, self.root, self._waiting)
        unreached = steps.sagas.find_unreached()
        if unreached is not None:
            if not self._keep_waiting(min(allowance.progress_timeout(activity), self._gap_timeout)):
                raise unreached
            return
        if activity.is_io and self._keep_waiting(steps.cap_rejection_time(allowance.BRIEF_TIMEOUT)):
            return
        if steps.sagas.deliver_cancellation():
            for waiter in (*self._blocked.values(), *self._signals, *self._held):
                waiter.future.cancel()
            if self.root is not None and self.root not in self._waiting:
                self.root.cancel()
                steps.cancelled_root = True
        self.request_turn()

    def _awaits_rejection(self, view: idle.View) -> bool:
        """Gives the handler time to reject a request that an earlier run rejected.

        No result is left to deliver at this point, so only work outside steps can still lead to the rejection. Returns
        True while the handler gets more time, and False if the task may be suspended. Raises the error that stops the
        task when the time is up.
        """
        steps = self._steps
        if steps.is_interrupted:
            for waiter in self._held:
                waiter.future.cancel()
            return bool(self._held)
        if self._skipped_step() is not None:  # the rejection may depend on the skipped step's error
            return False
        activity = idle.probe(view, steps, self.root, self._waiting)
        if self._has_timed_wait(view):  # the rejection may have followed a timeout around a step
            activity = Activity.AWAITED_IO
        if activity.is_io and not self._held:
            return False
        if self._keep_waiting(steps.cap_rejection_time(allowance.progress_timeout(activity))):
            return True
        raise steps.owed_error()

    def _skipped_step(self) -> Key | None:
        """Returns the key of a step that a replay test has skipped, or None."""
        if not self._steps.attempt._dry:
            return None
        return next((key for key in self._blocked if key[0] == RUN), None)

    def _note_ended_waits(self) -> None:
        """Queues the waiters whose last missing step has been added to the history."""
        steps = self._steps.history.steps
        for position in range(self._known, len(steps)):
            if waiter := self._blocked.pop(key := key_of(steps[position]), None):
                waiter.missing.remove(key)
                if not waiter.missing:
                    self._enqueue(position, waiter)
        self._known = len(steps)

    def _matches(self) -> dict[_Waiter, Match]:
        waits = {
            waiter: wait
            for waiter, wait in self._signals.items()
            if not waiter.future.done() and not (waiter.block is not None and waiter.block.takes_no_signals)
        }
        return dict(zip(waits, self._steps.history.match(waits.values()), strict=True))

    def _earliest(self, matches: dict[_Waiter, Match]) -> tuple[int, _Waiter | None]:
        """Returns the waiter whose available result has the lowest position, with that position, or (0, None)."""
        while self._ready and self._ready[0][2].future.done():
            heapq.heappop(self._ready)
        found = [(match.position, waiter) for waiter, match in matches.items() if match.position is not None]
        found += [(position, waiter) for position, _, waiter in self._ready[:1]]
        return min(found, key=lambda one: one[0]) if found else (0, None)

    def _may_pass(self, view: idle.View, position: int, waiter: _Waiter) -> bool:
        """Reports whether the result at `position` may be delivered.

        That is the case if the handler has asked for all earlier steps, or is not expected to ask for them any more.
        """
        history = self._steps.history
        twin = None if waiter.twin in history.asked else waiter.twin
        if (unasked := twin or history.find_unasked_before(position)) is None:
            return True
        activity = idle.probe(view, self._steps, self.root, self._waiting)
        if history.without_policy and activity is Activity.LOCK and not twin and not idle.awaits_foreign_lock(view.tasks_of(self._steps)):
            # Avoid a deadlock by skipping ahead. A step without a retry policy may hold the lock that the other
            # branches wait for. In an earlier run, that step may have released the lock by failing, which left no
            # record.
            history.skip_to(position)
            return True
        if self._reruns and self._steps.requests.owed and activity is not Activity.IDLE:
            for rerun in self._reruns:
                self._enqueue(_FIRST, rerun)
            self._reruns.clear()
            self._next_turn()
            return False
        if self._keep_waiting(min(allowance.progress_timeout(activity), TWIN_TIMEOUT if twin else self._gap_timeout)):
            return False
        if twin:
            raise describe_changed_kind(twin)
        if activity is not Activity.IDLE and self._gap_timeout > _LATER_GAP_TIMEOUT:
            self._gap_timeout = _LATER_GAP_TIMEOUT
            self._steps.warn(f"the replay continues without {unasked[1]!r}, which is recorded but was not asked for")
        history.skip_to(position)
        return True

    def _keep_waiting(self, bound: float) -> bool:
        """Schedules another turn and returns True, unless the handler has made no progress for `bound` seconds."""
        passed = time.monotonic() - self._progress
        if self._timer is not None:
            self._timer.cancel()
        if passed < bound:  # poll, because a branch can finish without notifying the Replay
            self._timer = self._loop.call_later(min(0.005 + passed / 8, allowance.BRIEF_TIMEOUT, bound - passed), self.request_turn)
        return passed < bound

    def _suspend(self, view: idle.View, signals: list[Match]) -> None:
        """Suspends the task. The handler either stays in memory or is ended, to be replayed later.

        Work outside steps may delay the suspension.
        """
        steps, suspension = self._steps, self._steps.suspension
        skipped = self._skipped_step()
        if skipped is not None:  # unwind now, because a timeout around a step is allowed and must not expire
            suspension.unwind(skipped, signals)
            self._unwind()
            return
        can_keep = self._prepared is not False and suspension.can_keep
        if can_keep and suspension.advised_keep_time and self.root is not None:
            # Skip idle.probe here. Probing at every wait of a workflow with many branches would take quadratic time.
            if not steps.catching_up and self.root in self._waiting and idle.has_timeout_around_wait(self.root, self._waiting):
                raise Permanent(_NATIVE_TIMEOUT)
            self._keep(signals, None)
            return
        # Allow a timeout while catching up. The SDK's own brief wait before a step (waits.catch_up) is inside any
        # timeout that the handler has put around the step.
        if not steps.catching_up and self._has_timed_wait(view):
            raise Permanent(_NATIVE_TIMEOUT)
        activity = idle.probe(view, steps, self.root, self._waiting)
        if can_keep and (activity is not Activity.IDLE or suspension.advised_keep_time or steps.catching_up):
            self._keep(signals, activity)
            return
        if activity is not Activity.IDLE and not steps.catching_up:
            if self._keep_waiting(suspension.time_in_slot(activity, self._progress)):
                self._flush()
                return
            suspension.plan_second_run(activity)
        suspension.unwind(next(iter(self._blocked), None), signals)
        self._unwind()

    def _has_timed_wait(self, view: idle.View) -> bool:
        return any(idle.has_timeout_around_wait(task, self._waiting) for task in view.tasks_of(self._steps))

    def _keep(self, signals: list[Match], activity: Activity | None) -> None:
        """Tries to suspend the task with its handler still in memory.

        This takes two calls. The first starts Suspension.prepare in the background, and the second suspends the task.
        """
        suspension = self._steps.suspension
        if self._prepared is None:
            self._start_background_request(self._prepare())
            return
        kept = suspension.keep(signals, activity)
        if kept:
            self._prepared = None
            self._plan_review(suspension.advised_keep_time or allowance.BRIEF_TIMEOUT, grid=allowance.BRIEF_TIMEOUT / 20)
        else:
            self._prepared = False
            self._next_turn()

    def _plan_review(self, delay: float, grid: float) -> None:
        """Schedules a check, in `delay` seconds, of whether the suspended handler should still stay in memory.

        The time is rounded up to a multiple of `grid`, so that many handlers share one snapshot of the event loop.
        """

        def due() -> None:
            self._review_is_due = True
            self._next_turn()

        self._review_is_due = False
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_at(math.ceil((self._loop.time() + delay) / grid) * grid, due)

    def _review(self, view: idle.View) -> None:
        """Checks what a suspended handler is waiting for, and has it removed from memory if its time is up."""
        suspension = self._steps.suspension
        self._review_is_due = False
        if suspension.kept:
            self._plan_review(allowance.BRIEF_TIMEOUT / 20, grid=allowance.BRIEF_TIMEOUT)
            # Treat an asyncio timeout around a durable wait as I/O, because ending the handler would silently lose the
            # timeout. Interrupted I/O causes an extra replay, which reports the timeout as an error.
            timed = self._has_timed_wait(view)
            suspension.review(Activity.AWAITED_IO if timed else idle.probe(view, self._steps, self.root, self._waiting))

    async def _prepare(self) -> None:
        progress = self._progress
        prepared = await self._steps.suspension.prepare(blocking=False)
        if self._progress is progress:
            self._prepared = prepared

    def _flush(self) -> None:
        """Sends the new waits to the masters in the background, while the attempt continues."""
        if self._steps.history.starts and self._flushed is not self._progress:
            # if the cluster cannot start the waits, do not ask again until there is progress
            self._flushed = self._progress
            self._start_background_request(self._steps.suspension.flush(blocking=False))

    def _start_background_request(self, work: Coroutine[Any, Any, None]) -> None:
        # Bypass the loop's task factory, which may start the task eagerly.
        self.background_request = asyncio.Task(work)
        self.background_request.add_done_callback(self._finish_background_request)

    def _finish_background_request(self, background_request: Task) -> None:
        error = None if background_request.cancelled() else background_request.exception()
        # If the task is being suspended, the error does not matter, because the suspension sends the waits again.
        if error is not None and not self._steps.park and not self._closed:
            self._abort(error)
        self._next_turn()

    def _abort(self, error: BaseException) -> None:
        self._steps.abort(error)
        self._unwind()

    def _unwind(self) -> None:
        """Ends the handler, by raising Parked in its waits or by cancelling its main task."""
        self._unwound = True
        futures = [waiter.future for waiter in self._waiting.values() if not waiter.future.done()]
        if self.root is None or (futures and self._waiting.keys() == {self.root}):
            for future in futures:
                future.set_exception(Parked(self._steps.park or {}))
            # Retrieve each task's exception, because asyncio would otherwise log Parked as never retrieved.
            for task in asyncio.all_tasks(self._loop) if self.root is None else ():
                task.add_done_callback(lambda task: task.cancelled() or task.exception())
        else:  # cancel instead, because gather and TaskGroup would treat Parked as a result or an error
            self.close()
            self._steps.cancelled_root = True
            self.root.cancel()

    def close(self) -> None:
        """Cancels the remaining waiters and compensations. Afterwards, only the main task can wait for a turn."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        if not self._loop.is_closed():
            for future in (*(waiter.future for waiter in self._waiting.values()), *self._sagas):
                future.cancel()
