"""Handing results to an async handler in their recorded order, and suspending it.

Of the results that the handler awaits, the earliest is delivered first, and the handler runs until
it is quiet before it gets the next. When it is quiet and awaits only what has not happened, it is
suspended.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
import sys
import time
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any, TypeVar

from ..errors import Parked, Permanent, Stopped
from .block import Block, block_of
from .branches import BACKGROUND_IO, Branches, Task, inside
from .history import Key, Match, SignalWait

if TYPE_CHECKING:
    from .state import Steps

# Turns of the loop without any activity, after which callbacks between tasks have run as well.
_TURNS_TO_DELIVER = 3
_TURNS_TO_SUSPEND = 8

_LAST = sys.maxsize  # a position behind all steps, including those that still run

_NATIVE_TIMEOUT = (
    "an asyncio timeout surrounds a durable wait, and would be lost when the task is suspended: "
    "use taskraft.wait_for, or the timeout of wait_signal"
)

Future = asyncio.Future[Any]
R = TypeVar("R")


class Replay:
    """The waits of one handler on one event loop."""

    def __init__(self, steps: Steps, root: Task | None) -> None:
        self._steps = steps
        self._loop = asyncio.get_running_loop()
        self.branches = Branches(root, self.poke)
        self._ready: list[tuple[int, int, Future]] = []  # a heap, by position
        self._arrivals = itertools.count()
        self._signals: dict[Future, SignalWait] = {}
        self._blocked: dict[Future, Key] = {}  # on what the history does not have
        self._blocks: dict[Future, Block | None] = {}  # the saga of each wait
        self._sagas: set[Task] = set()  # that are compensating
        self._closed = False
        self._failed: Task | None = None  # the task that has got the handler's error
        self._drained: Future | None = None
        self._turn_is_due = False
        self._idle = 0  # turns
        self._spinning_since = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self.flushing: Task | None = None

    @property
    def alone(self) -> bool:
        """Whether the handler has one branch, which needs no ordering."""
        return len(self.branches.tasks) == 1 and asyncio.current_task() is self.branches.root

    @property
    def orphaned(self) -> bool:
        """Whether the current task is a branch that the handler's error has left behind."""
        return self._failed is not None and asyncio.current_task() not in (self._failed, *self._sagas)

    @property
    def racing(self) -> bool:
        """Whether the handler is in a race while one of its waits has not ended."""
        return bool(self._blocked or self._signals) and self.branches.has_race()

    async def compensate(self, work: Coroutine[Any, Any, R]) -> R:
        """Runs a saga's compensations. A cancellation waits for them, unless it ends the attempt."""
        task = asyncio.create_task(work)
        self.branches.add(task)
        self._sagas.add(task)
        task.add_done_callback(self._sagas.discard)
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

    async def finish_sagas(self) -> None:
        """Waits for the compensations that the handler has left behind. Other branches start no step."""
        while self._sagas:
            self._failed = asyncio.current_task()
            await asyncio.wait(self._sagas)
            if self._steps.park:
                raise Parked(self._steps.park)

    async def drain(self) -> None:
        """Returns when the steps that run beside an error are recorded. Otherwise a retry would repeat them."""
        self._failed = asyncio.current_task()
        try:
            while self._steps.running:
                self._drained = self._loop.create_future()
                await self._drained
        finally:
            self._drained = None

    async def turn(self, position: int) -> None:
        """Returns when the handler may see the step at a position."""
        if not self.alone and not inside.get():
            future = self._loop.create_future()
            heapq.heappush(self._ready, (position, next(self._arrivals), future))
            await self._wait(future)

    async def settle(self) -> None:
        """Returns when no step runs and the other branches have got all results, and ends those of failed sagas."""
        await self.turn(_LAST)
        for future in (*self._blocked, *self._signals):
            if (block := self._blocks.get(future)) is not None and block.closed:
                future.cancel()
        await self.turn(_LAST)

    async def block(self, key: Key) -> None:
        """Waits for something that has not happened. It never returns."""
        future = self._loop.create_future()
        self._blocked[future] = key
        try:
            await self._wait(future)
        finally:
            del self._blocked[future]

    async def signal(self, wait: SignalWait) -> Match:
        """Returns the next signal, or its timeout."""
        future = self._loop.create_future()
        self._signals[future] = wait
        try:
            match: Match = await self._wait(future)
            return match
        finally:
            del self._signals[future]

    async def _wait(self, future: Future) -> Any:
        task = asyncio.current_task()
        assert task is not None
        self.branches.add(task)
        self.branches.durable.add(task)
        self._blocks[future] = block_of.get()
        self.poke()
        try:
            return await future
        finally:
            del self._blocks[future]
            self.branches.durable.discard(task)

    def poke(self) -> None:
        """Has the handler's state looked at again."""
        self._idle = 0
        if self._drained is not None and not self._drained.done():
            self._drained.set_result(None)
        self._next_turn()

    def _next_turn(self) -> None:
        if not self._turn_is_due and (self._ready or self._signals or self._blocked):
            self._turn_is_due = True
            self._loop.call_soon(self._turn)

    def _turn(self) -> None:
        self._turn_is_due = False
        try:
            if not self._steps.park and self._drained is None:
                self._advance()
        except Exception as e:  # from the application's code that decodes a signal
            self._abort(e)

    def _advance(self) -> None:
        if self.branches.runnable():
            self._spinning_since = self._spinning_since or time.monotonic()
            if time.monotonic() - self._spinning_since > BACKGROUND_IO and self._idle < -1000:
                self.branches.ignore_runnable()
            self._idle = min(self._idle, 0) - 1
            self._next_turn()
            return
        self._spinning_since = 0.0
        self._idle = max(self._idle, 0) + 1
        several = len(self.branches.tasks) > 1
        if several and self._idle < _TURNS_TO_DELIVER:
            self._next_turn()
            return
        position, future, match = self._earliest()
        recorded = len(self._steps.history.steps)
        if position == _LAST and self._steps.running:
            future = None
        if (future is None or position < recorded or position == _LAST) and (left := self.branches.io_left()):
            self._linger(left)
        elif future is not None:
            if position <= self._steps.first_unconfirmed():  # else that step pokes when it ends
                if match is not None:
                    self._steps.receive(match)
                future.set_result(match)
                self.poke()
        elif self._steps.running:
            self._flush()
        elif several and self._idle < _TURNS_TO_SUSPEND:
            self._next_turn()
        elif any(not f.done() for f in (*self._blocked, *self._signals)):
            self._suspend()

    def _earliest(self) -> tuple[int, Future | None, Match | None]:
        while self._ready and self._ready[0][2].done():
            heapq.heappop(self._ready)
        best: tuple[int, Future | None, Match | None] = (0, None, None)
        if self._ready:
            best = self._ready[0][0], self._ready[0][2], None
        for future, match in self._matches():
            if match.position is not None and (best[1] is None or match.position < best[0]):
                best = match.position, future, match
        return best

    def _matches(self) -> list[tuple[Future, Match]]:
        waits = {f: w for f, w in self._signals.items() if not f.done()}
        return list(zip(waits, self._steps.history.match(waits.values()), strict=True))

    def _linger(self, seconds: float) -> None:
        """Waits for a branch that does I/O outside a step. Timers and children start meanwhile."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(seconds, self.poke)
        if not self._ready:
            self._flush()

    def _flush(self) -> None:
        history = self._steps.history
        if history.starts and (self.flushing is None or self.flushing.done()):
            self.flushing = asyncio.Task(self._flush_or_fail())  # no branch, so not by the factory

    async def _flush_or_fail(self) -> None:
        try:
            await self._steps.flush(blocking=False)
        except (Exception, Stopped) as e:
            if not self._steps.park and not self._closed:  # else the suspension sends them again
                self._abort(e)

    def _suspend(self) -> None:
        if self.branches.has_native_timeout():
            self._abort(Permanent(_NATIVE_TIMEOUT))
            return
        for name in self.branches.left_behind():
            self._steps.warn(f"suspended while {name} awaits I/O outside a step: move it into a step")
        matches = [match for _, match in self._matches()]
        keys = [key for f, key in self._blocked.items() if not f.done()]
        self._steps.suspend(keys, matches)
        self._unwind()

    def _abort(self, error: BaseException) -> None:
        """Ends the attempt with an error that the handler cannot catch."""
        self._steps.error = self._steps.error or error
        self._steps.park = self._steps.park or {"name": ""}
        self._unwind()

    def _unwind(self) -> None:
        root = self.branches.root
        if root is None or len(self.branches.tasks) == 1:
            for future in self._futures():
                future.set_exception(Parked(self._steps.park or {}))
        else:  # gather and TaskGroup would take Parked for a result or an error
            self.close()
            self._steps.cancelled_root = True
            root.cancel()

    def _futures(self) -> list[Future]:
        futures = (*self._blocked, *self._signals, *(f for _, _, f in self._ready))
        return [f for f in futures if not f.done()]

    def close(self) -> None:
        """Cancels the waits and compensations that are left."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        if not self._loop.is_closed():
            for future in (*self._futures(), *self._sagas):
                future.cancel()
