"""Handing results to an async handler in their recorded order.

A result is delivered when the handler has asked for it and for all earlier ones, and the event loop
has run the callbacks that follow from the previous one. When nothing can be delivered and no step
runs, the task is suspended.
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
from .history import CALL, RUN, Json, Key, Match, SignalWait, key_of, moved
from .idle import Activity, Task
from .pending_requests import RequestsInHand
from .saga_block import Block, block_of
from .suspension import Suspension, SuspensionHost
from .unrecorded_errors import UnrecordedErrors

# The turns of the loop that a result gets to take effect, unless the loop shows that it needs fewer.
_TURNS = 100
_TURNS_UNBRANCHED = 4  # if the loop does not show it, and only the main task has made steps and waits

MOVED = 5.0  # seconds in which a handler must ask for a step that has the name of a new call, and vice versa
_LATER_GAPS = 0.05  # seconds for a step that is not asked for, once the code is known to have changed

_FIRST = -1  # a position before all steps
_LAST = sys.maxsize  # a position behind all steps, including those that still run

_NATIVE_TIMEOUT = (
    "an asyncio timeout or an anyio timeout surrounds a durable wait, and would be lost when the task is suspended: "
    "use taskraft.wait_for, or the timeout of wait_signal"
)

Future = asyncio.Future[Any]
R = TypeVar("R")


@dataclass(eq=False)
class _Waiter:
    """One asyncio task that waits for its turn."""

    future: Future
    task: Task
    block: Block | None  # its saga
    missing: set[Key] = field(default_factory=set)  # the waits that have to end first
    twin: Key | None = None  # a step or call that the handler has to ask for first
    outlasts_saga: bool = False  # the failure of its saga does not cancel it


class _Due(threading.local):
    """The replays of a thread's event loop that need a turn. One callback serves them all with one idle.View."""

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


_due = _Due()


class ReplayHost(SuspensionHost, Protocol):
    """The parts of Steps that a Replay uses."""

    suspension: Suspension
    requests: RequestsInHand
    unrecorded: UnrecordedErrors
    cancelled_root: bool

    @property
    def is_interrupted(self) -> bool: ...
    def abort(self, error: BaseException) -> None: ...
    def first_unconfirmed(self) -> int: ...
    def owed_error(self) -> BaseException: ...
    def receive(self, match: Match) -> Json: ...
    def time_to_reject(self, seconds: float) -> float: ...


class Replay:
    """The waits of one handler on one event loop. root is None on a loop that the handler has started."""

    def __init__(self, steps: ReplayHost, root: Task | None) -> None:
        self._steps, self.root = steps, root
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._waiting: dict[Task, _Waiter] = {}
        self._ready: list[tuple[int, int, _Waiter]] = []  # a heap, by position
        self._arrivals = itertools.count()
        self._signals: dict[_Waiter, SignalWait] = {}
        self._blocked: dict[Key, _Waiter] = {}  # on what the history does not have
        self._held: dict[_Waiter, None] = {}  # until the handler has repeated its rejections
        self._conditions: dict[_Waiter, Callable[[], bool]] = {}
        self._reruns: dict[_Waiter, None] = {}  # the steps of reruns.py that wait for their turn
        self._known = len(steps.history.steps)  # _blocked has none of these steps
        self._awaited = AwaitedTasks()
        self._sagas: set[Task] = set()  # that are compensating
        self._closed = self._unwound = self._branched = self._turn_is_due = False
        self._failed: Task | None = None  # the task that has got the handler's error
        self._drained: Future | None = None
        self._progress = time.monotonic()  # when the handler last asked for something, got it or gave it up
        self._turns = 0  # since then
        self._prepared: bool | None = None  # the result of Suspension.prepare since then
        self._flushed = 0.0  # _progress when the waits were last started
        self._gap = allowance.BRIEF if steps.attempt._dry else allowance.MINUTE  # the longest wait for a step that is not asked for
        self._review_is_due = False
        self._timer: asyncio.TimerHandle | None = None
        self.asking = 0  # requests to the masters whose answers a branch awaits
        self.errand: Task | None = None  # the latest request of its own

    @property
    def orphaned(self) -> bool:
        """Whether the current task is a branch that the handler's error has left behind."""
        return self._failed is not None and asyncio.current_task() not in (self._failed, *self._sagas)

    @property
    def has_open_wait(self) -> bool:
        """Whether a branch awaits something that has not happened."""
        return bool(self._blocked or self._signals)

    def forgotten_calls(self) -> list[str]:
        """Returns the names of the unfinished child tasks whose branches the handler has never awaited."""
        waiters = ((name, waiter) for (kind, name, _), waiter in self._blocked.items() if kind == CALL)
        return [name for name, waiter in waiters if not waiter.future.done() and waiter.task not in self._awaited]

    @property
    def was_awaited(self) -> bool:
        """Whether the handler has ever awaited the current task."""
        task = asyncio.current_task()
        return task is not None and task in self._awaited

    async def fail(self, error: BaseException) -> NoReturn:
        """Ends the attempt with an error that no branch can catch."""
        self._abort(error)
        if self.root is None:
            raise Parked(self._steps.park or {})
        await asyncio.sleep(0)  # the main task gets its cancellation here
        raise asyncio.CancelledError

    def start_compensations(self, work: Coroutine[Any, Any, R]) -> asyncio.Task[R]:
        """Runs a saga's compensations in a task that outlasts the cancellation of its branch."""
        task = asyncio.Task(work)  # not by the loop's factory, which may start it at once
        self._sagas.add(task)
        task.add_done_callback(self._sagas.discard)
        return task

    async def await_compensations(self, task: asyncio.Task[R]) -> R:
        """Returns the result of start_compensations. A cancellation waits for it, unless it ends the attempt."""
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
        """Keeps the branches of other tasks from starting steps, except for compensations."""
        self._failed = asyncio.current_task()

    async def finish_sagas(self) -> None:
        """Waits for the compensations that the handler has left behind. Other branches start no step."""
        while self._sagas:
            self.orphan_branches()
            await asyncio.wait(self._sagas)
            if self._steps.park:
                raise Parked(self._steps.park)

    async def drain(self) -> None:
        """Returns when the steps that run beside an error are recorded. Otherwise a retry would repeat them."""
        self.orphan_branches()
        try:
            while self._steps.running:
                self._drained = self._loop.create_future()
                await self._drained
        finally:
            self._drained = None

    def is_next(self, position: int) -> bool:
        """Reports whether the calling task can have a step at once, because nothing else could come first."""
        steps = self._steps
        if self._waiting or steps.running or self.asking or steps.suspension.kept or asyncio.current_task() is not self.root:
            return False
        if steps.history.unasked_before(position) or not idle.is_quiet(self._loop, steps):
            return False
        self.note_progress()
        return True

    async def turn(self, position: int) -> None:
        """Returns when the handler may see the step at a position."""
        if not inside.get() and not self.is_next(position):
            await self._wait(self._enqueue(position, self._waiter()))

    async def turn_despite_cancellation(self, position: int) -> None:
        """Is turn for a branch that has caught its cancellation, which it gets again at its next await."""
        while True:
            try:
                await self.turn(position)
                break
            except asyncio.CancelledError:
                if self._closed or self._steps.park or self._steps.attempt.stopping:
                    raise
        idle.cancel_again()

    async def awake(self) -> None:
        """Returns when a kept handler has an attempt again."""
        await self._wait(self._enqueue(_FIRST, self._waiter()))

    async def caught_up(self) -> None:
        """Returns when the handler has got the results of all earlier attempts."""
        steps, end = self._steps.history.steps, _FIRST
        while end < len(steps):
            end = len(steps)
            await self.turn(end)

    async def caught_up_unless(self, condition: Callable[[], bool]) -> None:
        """Returns when the handler has got the results of earlier attempts, or a condition holds, even if the branch's saga has failed."""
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

    async def claimed(self, twin: Key) -> None:
        """Returns when the handler has asked for a step or a call, and fails the task if it does not."""
        waiter = self._waiter()
        waiter.twin = twin
        await self._wait(self._enqueue(len(self._steps.history.steps), waiter))

    async def rerun_turn(self, marker: int) -> None:
        """Returns at the position of a rerun's marker, or before a step that the handler may reach only through its error."""
        waiter = self._waiter()
        self._reruns[waiter] = None
        try:
            await self._wait(self._enqueue(marker, waiter))
        finally:
            self._reruns.pop(waiter, None)

    async def hold(self) -> None:
        """Returns when the handler owes no rejection."""
        waiter = self._waiter()
        self._held[waiter] = None
        try:
            await self._wait(waiter)
        finally:
            self._held.pop(waiter, None)

    async def at_rest(self) -> None:
        """Returns when no step runs, and the other branches have got all results."""
        await self.turn(_LAST)

    async def at_rest_unless(self, condition: Callable[[], bool]) -> None:
        """Returns like at_rest, or as soon as a condition holds."""
        await self._turn_unless(_LAST, condition)

    async def until(self, condition: Callable[[], bool]) -> None:
        """Returns when a condition holds and the other branches are quiet, before any of them gets another result."""
        waiter = self._waiter()
        self._conditions[waiter] = condition
        try:
            await self._wait(waiter)
        finally:
            self._conditions.pop(waiter, None)

    async def settle(self, position: int | None) -> None:
        """Returns when the other branches have got all results before a position. None: all, and no step runs."""
        await self.turn(_LAST if position is None else position)

    def cancel_waits_in(self, block: Block) -> None:
        """Ends the branches that wait inside a saga which is about to compensate."""
        for waiter in (*self._blocked.values(), *self._signals, *self._held, *self._conditions):
            is_inside = waiter.block is not None and block in waiter.block.outwards()
            if is_inside and waiter.task not in self._sagas and not waiter.outlasts_saga:
                waiter.future.cancel()

    async def ends(self, keys: list[Key]) -> None:
        """Returns when the handler may see the last of these waits' steps."""
        positions = self._steps.history.positions
        if not (missing := [key for key in keys if key not in positions]):
            await self.turn(max((positions[key] for key in keys), default=_FIRST))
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
            raise asyncio.CancelledError  # the handler has left this branch behind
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
        """Notes that the handler has asked for something, got it or given it up."""
        self._progress, self._prepared = time.monotonic(), None
        if self._steps.suspension.kept:
            with self._steps.lock:
                self._steps.suspension.wake()
        self.poke()

    def poke(self) -> None:
        """Has the handler's state looked at again."""
        self._turns = 0
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)
        if self._steps.suspension.discarded and not self._closed and not self._unwound:
            self._unwind()
        self._next_turn()

    def _next_turn(self) -> None:
        if self._waiting and not self._turn_is_due and not self._loop.is_closed():
            self._turn_is_due = True
            _due.add(self._loop, self)

    def _turn(self, view: idle.View) -> None:
        steps, self._turn_is_due = self._steps, False
        if self._review_is_due:
            self._review(view)
        if steps.park or self.asking or steps.suspension.kept or self._drained is not None or not self._waiting:
            return  # the end of each of these pokes
        self._turns += 1
        busy = view.is_busy(steps)
        if busy is not False and self._turns < (_TURNS if busy or self._branched else _TURNS_UNBRANCHED):
            self._next_turn()
            return
        try:
            with steps.lock:
                self._context.run(self._advance, view)
        except BaseException as e:  # also from the application's code that decodes a signal
            self._abort(e)

    def _advance(self, view: idle.View) -> None:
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
        elif self.errand is not None and not self.errand.done():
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
        """Is called when the history has nothing more for the handler. False: no saga keeps the task from being suspended."""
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
        """Unwinds the handler of a cancelled task, once its work outside steps has had the time to find more compensations."""
        steps = self._steps
        activity = idle.probe(view, steps, self.root, self._waiting)
        unreached = steps.sagas.find_unreached()
        if unreached is not None:
            if not self._linger(min(allowance.usual(activity), self._gap)):
                raise unreached
            return
        if activity.is_io and self._linger(steps.time_to_reject(allowance.BRIEF)):
            return
        if steps.sagas.deliver_cancellation():
            for waiter in (*self._blocked.values(), *self._signals, *self._held):
                waiter.future.cancel()
            if self.root is not None and self.root not in self._waiting:
                self.root.cancel()
                steps.cancelled_root = True
        self.poke()

    def _awaits_rejection(self, view: idle.View) -> bool:
        """Is called when the history has nothing more for a handler that owes a rejection. False: the task can be suspended.

        Only work outside steps can still lead to the rejection. Otherwise the task stops.
        """
        steps = self._steps
        if steps.is_interrupted:
            for waiter in self._held:
                waiter.future.cancel()
            return bool(self._held)
        if self._skipped_step() is not None:  # the rejection may depend on its error
            return False
        activity = idle.probe(view, steps, self.root, self._waiting)
        if self._has_timed_wait(view):  # the rejection may have followed a timeout around a step
            activity = Activity.AWAITED_IO
        if activity.is_io and not self._held:
            return False
        if self._linger(steps.time_to_reject(allowance.usual(activity))):
            return True
        raise steps.owed_error()

    def _skipped_step(self) -> Key | None:
        """Returns a step that a replay test has skipped."""
        if not self._steps.attempt._dry:
            return None
        return next((key for key in self._blocked if key[0] == RUN), None)

    def _note_ended_waits(self) -> None:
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
        while self._ready and self._ready[0][2].future.done():
            heapq.heappop(self._ready)
        found = [(match.position, waiter) for waiter, match in matches.items() if match.position is not None]
        found += [(position, waiter) for position, _, waiter in self._ready[:1]]
        return min(found, key=lambda one: one[0]) if found else (0, None)

    def _may_pass(self, view: idle.View, position: int, waiter: _Waiter) -> bool:
        """Reports whether the handler has asked for all that comes first, or is not going to."""
        history = self._steps.history
        twin = None if waiter.twin in history.asked else waiter.twin
        if (unasked := twin or history.unasked_before(position)) is None:
            return True
        activity = idle.probe(view, self._steps, self.root, self._waiting)
        if history.without_policy and activity is Activity.LOCK and not twin and not idle.awaits_foreign_lock(view.tasks_of(self._steps)):
            # Such a step may hold the lock at which the others wait, and have released it in an earlier run by failing.
            history.skip_to(position)
            return True
        if self._reruns and self._steps.requests.owed and activity is not Activity.IDLE:
            for rerun in self._reruns:
                self._enqueue(_FIRST, rerun)
            self._reruns.clear()
            self._next_turn()
            return False
        if self._linger(min(allowance.usual(activity), MOVED if twin else self._gap)):
            return False
        if twin:
            raise moved(twin)
        if activity is not Activity.IDLE and self._gap > _LATER_GAPS:
            self._gap = _LATER_GAPS
            self._steps.warn(f"the replay continues without {unasked[1]!r}, which is recorded but was not asked for")
        history.skip_to(position)
        return True

    def _linger(self, bound: float) -> bool:
        """Looks again later, unless so many seconds have passed since the handler's last progress."""
        passed = time.monotonic() - self._progress
        if self._timer is not None:
            self._timer.cancel()
        if passed < bound:  # a branch can also end without a word
            self._timer = self._loop.call_later(min(0.005 + passed / 8, allowance.BRIEF, bound - passed), self.poke)
        return passed < bound

    def _suspend(self, view: idle.View, signals: list[Match]) -> None:
        steps, suspension = self._steps, self._steps.suspension
        skipped = self._skipped_step()
        if skipped is not None:  # a timeout around it is allowed, and must not get the time to expire
            suspension.unwind(skipped, signals)
            self._unwind()
            return
        can_keep = self._prepared is not False and suspension.can_keep
        if can_keep and suspension.advice and self.root is not None:
            # A probe at every wait of a wide workflow would take quadratic time.
            if not steps.catching_up and self.root in self._waiting and idle.times_a_wait(self.root, self._waiting):
                raise Permanent(_NATIVE_TIMEOUT)
            self._keep(signals, None)
            return
        if not steps.catching_up and self._has_timed_wait(view):  # a timeout around a step also surrounds its catching up
            raise Permanent(_NATIVE_TIMEOUT)
        activity = idle.probe(view, steps, self.root, self._waiting)
        if can_keep and (activity is not Activity.IDLE or suspension.advice or steps.catching_up):
            self._keep(signals, activity)
            return
        if activity is not Activity.IDLE and not steps.catching_up:
            if self._linger(suspension.time_in_slot(activity, self._progress)):
                self._flush()
                return
            suspension.cut_off(activity)
        suspension.unwind(next(iter(self._blocked), None), signals)
        self._unwind()

    def _has_timed_wait(self, view: idle.View) -> bool:
        return any(idle.times_a_wait(task, self._waiting) for task in view.tasks_of(self._steps))

    def _keep(self, signals: list[Match], activity: Activity | None) -> None:
        suspension = self._steps.suspension
        if self._prepared is None:
            self._run_errand(self._prepare())
            return
        kept = suspension.keep(signals, activity)
        if kept:
            self._prepared = None
            self._plan_review(suspension.advice or allowance.BRIEF, grid=allowance.BRIEF / 20)
        else:
            self._prepared = False
            self._next_turn()

    def _plan_review(self, delay: float, grid: float) -> None:
        """Has the kept handler probed later. The time is rounded up to the grid, so that handlers share an idle.View."""

        def due() -> None:
            self._review_is_due = True
            self._next_turn()

        self._review_is_due = False
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_at(math.ceil((self._loop.time() + delay) / grid) * grid, due)

    def _review(self, view: idle.View) -> None:
        suspension = self._steps.suspension
        self._review_is_due = False
        if suspension.kept:
            self._plan_review(allowance.BRIEF / 20, grid=allowance.BRIEF)
            # A drop would lose an asyncio timeout in silence, so it counts as work. The second run reports it.
            timed = self._has_timed_wait(view)
            suspension.review(Activity.AWAITED_IO if timed else idle.probe(view, self._steps, self.root, self._waiting))

    async def _prepare(self) -> None:
        progress = self._progress
        prepared = await self._steps.suspension.prepare(blocking=False)
        if self._progress is progress:
            self._prepared = prepared

    def _flush(self) -> None:
        if self._steps.history.starts and self._flushed is not self._progress:
            self._flushed = self._progress  # a cluster that cannot start them is asked once
            self._run_errand(self._steps.suspension.flush(blocking=False))

    def _run_errand(self, work: Coroutine[Any, Any, None]) -> None:
        self.errand = asyncio.Task(work)  # not by the loop's factory, which may start it at once
        self.errand.add_done_callback(self._errand_ended)

    def _errand_ended(self, errand: Task) -> None:
        error = None if errand.cancelled() else errand.exception()
        if error is not None and not self._steps.park and not self._closed:  # else the suspension sends the waits again
            self._abort(error)
        self._next_turn()

    def _abort(self, error: BaseException) -> None:
        self._steps.abort(error)
        self._unwind()

    def _unwind(self) -> None:
        self._unwound = True
        futures = [waiter.future for waiter in self._waiting.values() if not waiter.future.done()]
        if self.root is None or (futures and self._waiting.keys() == {self.root}):
            for future in futures:
                future.set_exception(Parked(self._steps.park or {}))
            for task in asyncio.all_tasks(self._loop) if self.root is None else ():  # asyncio would log Parked as a forgotten error
                task.add_done_callback(lambda task: task.cancelled() or task.exception())
        else:  # gather and TaskGroup would take Parked for a result or an error
            self.close()
            self._steps.cancelled_root = True
            self.root.cancel()

    def close(self) -> None:
        """Cancels the waits and compensations that are left."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        if not self._loop.is_closed():
            for future in (*(waiter.future for waiter in self._waiting.values()), *self._sagas):
                future.cancel()
