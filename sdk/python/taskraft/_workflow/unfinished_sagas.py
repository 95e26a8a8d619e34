"""The sagas that have neither completed nor compensated, and when they compensate without having failed.

That is the case when their task is cancelled or passes its deadline, when they lose a race, and when
the handler succeeds without them. A cancelled branch does not know its cause: after a retryable error
the next attempt continues the saga. So it compensates only once the handler goes on.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Container, Coroutine, Iterator
from typing import Any, NoReturn, Protocol

from .._values.tracebacks import final_in
from ..errors import Parked, Permanent, Stopped
from . import idle, replay_errors
from .context import inside
from .history import History, Json, Key
from .protocols import HandlerRun
from .saga_block import Block, Compensating, Undos, block_of

_POLL_INTERVAL = 0.25  # seconds between two checks whether a handler that waits for its threads has to stop
_NOT_UNDONE = "the handler has continued, but that work is not undone: retry the task, or catch the error inside the compensation"
_THREAD_LAG = 1.0  # seconds by which a handler's thread may be behind the others in a replay


async def _compensate_on_loop(block: Block) -> None:
    """Runs the compensations of a cancelled saga, until an outer saga takes them over.

    Compensating must not end the asyncio task, because only the first of those that await a
    cancelled task gets its exception. The others would take it for their own cancellation.
    """
    with contextlib.suppress(Compensating):
        await block.compensate(False)


class SagaReplay(Protocol):
    """The parts of Replay that UnfinishedSagas uses."""

    def start_compensations[R](self, work: Coroutine[Any, Any, R]) -> asyncio.Task[R]: ...
    async def await_compensations[R](self, task: asyncio.Task[R]) -> R: ...
    async def until(self, condition: Callable[[], bool]) -> None: ...
    def orphan_branches(self) -> None: ...
    def poke(self) -> None: ...


class SagaHost(HandlerRun, Protocol):
    """The parts of Steps that UnfinishedSagas uses."""

    lock: threading.Condition
    park: Json | None
    undo_error: Exception | None

    @property
    def history(self) -> History: ...
    async def come_to_rest(self, blocking: bool) -> None: ...
    async def fail(self, error: BaseException, blocking: bool) -> NoReturn: ...
    def notify(self) -> None: ...
    def replay(self) -> SagaReplay: ...
    def went_on(self) -> Key | None: ...


class UnfinishedSagas:
    """The unfinished sagas of one run of a handler, except for those inside steps."""

    def __init__(self, steps: SagaHost) -> None:
        self._steps = steps
        self._entered: dict[Block, None] = {}
        self._cancelled: dict[Block, None] = {}  # they compensate before the handler goes on
        self._interrupted: dict[Block, None] = {}  # by a retryable error. They compensate if the handler ends without one.
        self._completed: list[tuple[Block, Undos, float]] = []  # in a cancelled task, with History.progress at their ends
        self._unreported: Block | None = None  # the last of those, if no other saga was open then or since, in a child task
        self.reports_to_masters = False  # the cluster lets a cancelled task compensate
        self._has_handler_ended = False
        self._handler_error: Exception | None = None
        self._compensating_thread = threading.RLock()
        self._threads_due: float | None = None  # when all threads are taken to have reached their cut-off steps
        self._watcher: asyncio.Task[None] | None = None
        self.has_met_cancellation = False  # the replay of a cancelled task has got as far as the task had come
        self.has_got_cancelled_child = False  # the handler has got the outcome of a child that was cancelled with the task
        self.failed_compensations: dict[str, str] = {}  # the descriptions of permanent failures, by the compensation's name
        self.repeats: set[str] = set()  # the steps of a cancelled task that are being called again, or are in their backoffs
        self.failed_repeats: dict[str, tuple[Block, Exception]] = {}  # the sagas and retryable errors of such steps

    def __bool__(self) -> bool:
        return bool(self._entered or self._cancelled or self._interrupted)

    def enter(self, block: Block, reports_to_masters: bool) -> None:
        """Notes that the handler begins a saga."""
        steps = self._steps
        with steps.lock:
            self._entered[block] = None
            self._unreported = None
            self.reports_to_masters |= reports_to_masters
            self._update_wait()
        if block.owner is not None and self.awaits_cancellation and (self._watcher is None or self._watcher.done()):
            # The block may be waiting for something that is not durable, which would keep the replay from noticing its end.
            self._watcher = asyncio.Task(steps.replay().until(lambda: self.has_met_cancellation))

    def is_entered(self, block: Block) -> bool:
        """Reports whether a block is running, and has not been compensated behind its back."""
        return block in self._entered

    def note_cancelled(self, block: Block) -> None:
        """Notes that a block was cancelled."""
        block.is_cancelled = True
        self._move(block, self._cancelled)

    def note_interrupted(self, block: Block) -> None:
        """Notes that a retryable error has left a block."""
        self._move(block, self._interrupted)

    def note_finished(self, block: Block) -> None:
        """Notes that a block has completed or compensated. In the second case, it has compensated its inner sagas too."""
        for inner in (*self._cancelled, *self._interrupted) if block.stopped else ():
            if block.contains(inner) and inner.compensation is None:
                self._move(inner, None)
        self._move(block, None)

    def note_skipped_work(self) -> None:
        """Notes that the running branch skips a value or a reply that is not recorded. Its sagas were open at the cancellation."""
        here = block_of.get()
        if here is not None and self.awaits_cancellation and self._steps.went_on() is None:
            for block in here.outwards():
                block.has_skipped_work = True

    def keep_if_last_work(self, block: Block) -> None:
        """Is called before a block completes."""
        if self.awaits_cancellation and block.outer is None and not block.stopped:
            self._completed.append((block, dict(block.undos), self._steps.history.progress))
            if self._steps.attempt.assignment.get("is_child") and [*self._entered, *self._cancelled, *self._interrupted] == [block]:
                self._unreported = block

    def _reopen_last_sagas(self, has_returned: bool) -> None:
        """Makes the sagas compensate that were the last work of a cancelled task. Its caller never gets its result.

        After such a saga the handler has only returned, or a child task has not yet told the masters of its end.
        """
        steps = self._steps
        for block, undos, progress in reversed(self._completed):
            if block is self._unreported and (later := steps.history.find_work_before_cancellation(progress)):
                steps.undo_error = steps.undo_error or replay_errors.of_work_after_saga(later)
            elif block is self._unreported or (has_returned and progress == steps.history.progress):
                block.undos = undos
                self.note_cancelled(block)

    def _move(self, block: Block, to: dict[Block, None] | None) -> None:
        with self._steps.lock:
            for blocks in (self._entered, self._cancelled, self._interrupted):
                blocks.pop(block, None)
            if to is not None:
                to[block] = None
            self._update_wait()
        self._steps.notify()

    def _update_wait(self) -> None:
        steps = self._steps
        if self.reports_to_masters and not steps.park:
            steps.history.await_cancellation(bool(self))

    @property
    def would_compensate(self) -> bool:
        """Whether a compensating run would follow a cancellation of the task."""
        return self.reports_to_masters and bool(self)

    @property
    def has_cancelled(self) -> bool:
        """Whether a cancelled saga has yet to finish its compensations."""
        return bool(self._cancelled)

    @property
    def is_any_leaving(self) -> bool:
        """Whether a cancellation is on its way out of a block."""
        return any(block.is_leaving for block in list(self._entered))

    def _is_any_awaiting_steps(self) -> bool:
        blocks = (*self._entered, *self._cancelled)
        return any(block.running_steps and (block.stopped or block.is_leaving) for block in blocks)

    async def await_ending(self) -> None:
        """Is called on an event loop before anything new is recorded. It returns when no saga that is ending has a running step."""
        here = block_of.get()
        if self._is_any_awaiting_steps() and not inside.get() and not (here is not None and here.closed):
            await self._steps.replay().until(lambda: not self._is_any_awaiting_steps())

    @contextlib.contextmanager
    def repeating(self, step: str) -> Iterator[None]:
        """Surrounds the tries and backoffs of a cancelled task's step, which precede the compensations."""
        steps = self._steps
        with steps.lock:
            self.repeats.add(step)
            self.failed_repeats.pop(step, None)
        try:
            yield
        finally:
            with steps.lock:
                self.repeats.discard(step)
            steps.notify()

    def await_slower_threads(self) -> None:
        """Blocks before a cancelled task gets past its cancellation, so that other threads can ask for their cut-off steps.

        Unlike an asyncio task, a thread is unknown to the SDK until it calls a step.
        """
        if self._steps.attempt.assignment.get("cut_off"):
            self._threads_due = self._threads_due or time.monotonic() + _THREAD_LAG
            time.sleep(max(self._threads_due - time.monotonic(), 0))

    def await_repeats(self) -> None:
        """Blocks until the repeats of other threads have ended. Raises Parked if one has suspended the task or failed the attempt."""
        steps = self._steps
        with steps.lock:
            steps.lock.wait_for(lambda: not self.repeats or bool(steps.park))
        if steps.park:
            raise Parked(steps.park)

    def find_failed_repeat(self) -> Exception | None:
        """Returns the error of a repeat that the next attempt has to try again. The handler may have failed its saga instead."""
        return next((error for block, error in list(self.failed_repeats.values()) if not block.closed), None)

    def start_compensations(self) -> None:
        """Starts the compensations of the cancelled sagas on the running event loop."""
        for block in list(self._cancelled):
            self._start(block)

    def _start(self, block: Block) -> asyncio.Task[None]:
        if block.compensation is None:
            block.compensation = block.context.copy().run(self._steps.replay().start_compensations, _compensate_on_loop(block))
            block.compensation.add_done_callback(lambda task: self._note_ended(block, task))
        return block.compensation

    def _note_ended(self, block: Block, task: asyncio.Task[None]) -> None:
        error = None if task.cancelled() else task.exception()
        if isinstance(error, Exception):
            self._steps.undo_error = self._steps.undo_error or error
        self.note_finished(block)

    async def compensate(self, block: Block, blocking: bool) -> None:
        """Returns when a cancelled block has compensated. A failure is left in Steps.undo_error."""
        if not blocking:
            with contextlib.suppress(Exception):
                await self._steps.replay().await_compensations(self._start(block))
            return
        with self._compensating_thread:
            if block not in self._cancelled:
                return
            if block.owner is not None:  # its event loop has ended, and its compensations may need one
                asyncio.run(self.compensate(block, blocking=False))
                return
            try:
                await block.compensate(True)
            except Exception as e:
                self._steps.undo_error = self._steps.undo_error or e
            self.note_finished(block)

    async def compensate_cancelled(self, blocking: bool) -> None:
        """Returns when all cancelled sagas have compensated."""
        steps = self._steps
        while self._cancelled:
            if blocking:
                await self.compensate(next(iter(self._cancelled)), blocking=True)
            else:
                self.start_compensations()
                await steps.replay().until(lambda: not self._cancelled)
            if steps.park:
                raise Parked(steps.park)
            steps.attempt.check()

    async def cancel_inner(self, outer: Block) -> None:
        """Returns when the sagas that other asyncio tasks run inside a cancelled block have compensated."""
        await self._cancel_branches(outer.contains)
        for block in [block for block in self._cancelled if outer.contains(block)]:
            await self.compensate(block, blocking=False)

    async def lose_race(self, tasks: Container[idle.Task]) -> None:
        """Is called before wait_any cancels these asyncio tasks. It returns when their sagas are ready for that."""
        for block in list(self._entered):
            block.has_lost_race |= block.owner in tasks
        await self._drain(lambda block: block.owner in tasks)

    async def _drain(self, is_wanted: Callable[[Block], bool]) -> None:
        """Is called before these sagas are cancelled. It returns when they have got the results that are sure to come.

        A cancelled gather or TaskGroup would discard those results, from which the block makes its compensations.
        """
        steps, loop = self._steps, asyncio.get_running_loop()
        wanted = [block for block in list(self._entered) if is_wanted(block) and block.owner is not None and block.owner.get_loop() is loop]
        if not any(block.pending_results for block in wanted) or steps.park or steps.attempt.stopping or steps.went_on() is not None:
            return
        for block in wanted:
            block.is_cancelled = block.is_draining = True
        await steps.replay().until(lambda: not any(block.pending_results for block in wanted))

    async def _cancel_branches(self, is_wanted: Callable[[Block], bool]) -> None:
        """Cancels the asyncio tasks that are inside these sagas, and returns when they have left them."""
        await self._drain(is_wanted)
        replay, loop = self._steps.replay(), asyncio.get_running_loop()
        wanted = filter(is_wanted, list(self._entered))
        owners = {block: block.owner for block in wanted if block.owner is not None and block.owner.get_loop() is loop}
        for block, owner in owners.items():
            if owner is asyncio.current_task() or owner.done():  # an async generator is suspended inside the block
                self.note_cancelled(block)
            else:
                block.is_cancelled = True
        for owner in {owner for block, owner in owners.items() if block in self._entered}:
            owner.add_done_callback(lambda _: replay.poke())
            owner.cancel()
        if owners:
            await replay.until(lambda: all(block not in self._entered or owner.done() for block, owner in owners.items()))
        for block in filter(self.is_entered, owners):
            self.note_cancelled(block)

    async def end_branches(self) -> None:
        """Compensates the sagas that are still open on an event loop whose main task has ended."""
        if self._entered or self._cancelled:
            self._steps.replay().orphan_branches()
            await self._cancel_branches(lambda _: True)
            await self.compensate_cancelled(blocking=False)

    async def compensate_all(self, blocking: bool) -> None:
        """Compensates every saga that a handler leaves unfinished although its task will not continue it."""
        steps = self._steps
        if not blocking:
            await self.end_branches()
        for block in list(self._entered):
            block.is_cancelled = True
            if block.owner is not None and block.owner.done():  # it was cancelled while it left the block
                self.note_cancelled(block)
        while blocking and self._entered and not steps.park:  # on other threads
            steps.attempt.check()
            with steps.lock:
                steps.lock.wait_for(lambda: not self._entered, _POLL_INTERVAL)
        await self.compensate_interrupted(blocking)

    async def compensate_interrupted(self, blocking: bool) -> None:
        """Compensates the sagas that the handler has left, by a cancellation or by an error that it has caught."""
        await self.compensate_cancelled(blocking)
        while self._interrupted:  # inner ones come first
            self.note_cancelled(next(iter(self._interrupted)))
            await self.compensate_cancelled(blocking)

    def find_failed_compensation(self) -> Permanent | None:
        """Returns the error for a run that would end without one, although a compensation has failed permanently."""
        if not self.failed_compensations:
            return None
        return Permanent("\n".join([*self.failed_compensations.values(), _NOT_UNDONE]))

    def find_other_branch(self) -> str | None:
        """Returns a compensation of an open saga that does not surround the running branch."""
        here = block_of.get()
        around = [] if here is None else list(here.outwards())
        return next((name for block in list(self._entered) if block not in around for name in block.undos), None)

    async def lets_branch_take_result(self, is_replayed: bool) -> bool:
        """Is called when a branch is cancelled although its step or call has succeeded.

        If that cancels its saga too, the branch should still get the result, so that it adds the
        compensation. It does so with Replay.turn_despite_cancellation.
        """
        return not inside.get() and await self.is_cancelled_with_branch(is_replayed)

    async def is_cancelled_with_branch(self, is_replayed: bool) -> bool:
        """Is called when a branch is cancelled. Reports whether that cancels its saga too, or an error may, while the attempt goes on."""
        steps, block = self._steps, block_of.get()
        if block is None or steps.park or steps.attempt.stopping:
            return False
        is_leaving = any(each.owner is asyncio.current_task() or each.is_leaving for each in block.outwards())
        if await idle.is_in_failed_group():
            return True
        if not is_leaving:
            return False
        if is_replayed and steps.went_on() is not None:
            return False
        return not await idle.cancels_itself()

    @property
    def awaits_cancellation(self) -> bool:
        """Whether the task runs only to compensate, and the replay has not got to the cancellation yet."""
        return self._steps.history.cancellation is not None and not self.has_met_cancellation

    async def meet_cancellation(self, blocking: bool) -> NoReturn:
        """Ends a branch of a cancelled task, once all branches have got as far as the history takes them."""
        steps = self._steps
        if not self.has_met_cancellation:
            if not blocking:
                await steps.replay().until(lambda: self.has_met_cancellation)
            else:
                self.await_slower_threads()
                await steps.come_to_rest(blocking=True)
                self.await_repeats()
                error = self.find_unreached() if threading.get_ident() == steps.thread else self.find_failed_repeat()
                if error is not None:
                    await steps.fail(error, blocking=True)
                self.has_met_cancellation = True
        here = block_of.get()
        for block in () if here is None else here.outwards():
            block.is_cancelled = True
        raise Compensating

    def find_unreached(self) -> Exception | None:
        """Returns the error for a run that may lack compensations, because it ends before the history does or a repeat has failed."""
        key = self._steps.went_on()
        return self.find_failed_repeat() if key is None else self._handler_error or replay_errors.of_unreached(key[1])

    def deliver_cancellation(self) -> bool:
        """Is called when no branch on the event loop can get any further. Reports whether the handler is still running."""
        self.has_met_cancellation = True
        for block in list(self._entered):
            block.is_cancelled |= block.owner is not None
        return not self._has_handler_ended

    async def end_cancelled_task(self, error: BaseException | None, blocking: bool) -> bool:
        """Is called when the handler of a cancelled task has ended. True: every saga has had its turn to compensate."""
        steps = self._steps
        # A saga that has lost a race in an earlier run ends the handler with Compensating, if the winner now waits to compensate too.
        if error is not None and not self.has_met_cancellation and not isinstance(error, Compensating):
            if not isinstance(error, Exception) or steps.undo_error is not None or not (self or final_in(error)):
                return False  # the next attempt may get further
            self._handler_error = error
        self._has_handler_ended = True
        with contextlib.suppress(Compensating):
            await self.meet_cancellation(blocking)
        if steps.attempt.stopping:
            raise Stopped(steps.attempt.stopping)
        self._reopen_last_sagas(has_returned=error is None)
        await self.compensate_all(blocking)
        return True
