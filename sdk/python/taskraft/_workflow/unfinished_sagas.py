"""Tracks the unfinished sagas, and compensates those that end without an error of their own.

That happens when the task is cancelled or passes its deadline, when the saga loses a race, and when the handler
succeeds without completing the saga.

A cancelled branch does not know why it was cancelled. If the cause is a retryable error, the next attempt continues the
saga. The saga of a cancelled branch therefore compensates only once the handler continues.

A cancelled task is replayed so that its sagas add their compensations again. The replay "meets the cancellation" when
it reaches the point at which the task was cancelled. A repeated step is a step that runs again because a crash may have
interrupted it (see cut_off.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Container, Coroutine, Iterator
from typing import Any, NoReturn, Protocol

from .._values.tracebacks import MAX_ERROR, cut, find_final_error, find_permanent
from ..errors import Parked, Permanent, Stopped
from . import idle, replay_errors
from .context import inside
from .history import RUN, History, Json, Key
from .protocols import HandlerRun
from .saga_block import Block, Compensating, Undos, block_of

_POLL_INTERVAL = 0.25  # seconds between checks for a stop request while a handler waits for its threads
_NOT_UNDONE = "that work is not undone: retry the task, or catch the error inside the compensation"
_THREAD_LAG = 1.0  # seconds by which one of a handler's threads may lag behind the others in a replay


async def _compensate_on_loop(block: Block) -> None:
    """Runs the compensations of a cancelled saga, and returns early if an outer saga takes them over.

    The Compensating exception must not escape and cancel the asyncio task. Only the first waiter of a cancelled task
    receives the original exception, and the other waiters would mistake it for their own cancellation.
    """
    with contextlib.suppress(Compensating):
        await block.compensate(False)


class SagaReplay(Protocol):
    """The members of Replay that UnfinishedSagas uses."""

    def start_compensations[R](self, work: Coroutine[Any, Any, R]) -> asyncio.Task[R]: ...
    async def await_compensations[R](self, task: asyncio.Task[R]) -> R: ...
    async def until(self, condition: Callable[[], bool]) -> None: ...
    def orphan_branches(self) -> None: ...
    def request_turn(self) -> None: ...


class SagaHost(HandlerRun, Protocol):
    """The members of Steps that UnfinishedSagas uses."""

    lock: threading.Condition
    park: Json | None
    undo_error: Exception | None

    @property
    def history(self) -> History: ...
    async def come_to_rest(self, blocking: bool) -> None: ...
    async def fail(self, error: BaseException, blocking: bool) -> NoReturn: ...
    def notify(self) -> None: ...
    def replay(self) -> SagaReplay: ...
    def find_next_recorded(self) -> Key | None: ...


class UnfinishedSagas:
    """The unfinished sagas of one run of a handler. It is truthy while there are any."""

    def __init__(self, steps: SagaHost) -> None:
        self._steps = steps
        # The sagas whose blocks are running.
        self._entered: dict[Block, None] = {}
        self._cancelled: dict[Block, None] = {}  # the cancelled sagas, which compensate before the handler continues
        # The sagas whose blocks were left by a retryable error. A retry would continue them, so they compensate only if
        # the handler ends without such an error.
        self._interrupted: dict[Block, None] = {}
        # The sagas that have completed in the replay of a cancelled task. Each entry also has the saga's compensations,
        # and the value of History.progress when the saga completed.
        self._completed: list[tuple[Block, Undos, float]] = []
        # In a cancelled child task, a completed saga that the masters still considered open. Only the last completed
        # saga qualifies, and only if no other saga has been open during or since its completion.
        self._unreported: Block | None = None
        self.reports_to_masters = False  # whether the cluster's feature level lets a cancelled task compensate
        self._has_handler_ended = False
        self._handler_error: Exception | None = None
        self._compensating_thread = threading.RLock()
        # The monotonic time until which a cancelled task waits for its threads to reach the steps that a crash
        # interrupted.
        self._threads_due: float | None = None
        self._watcher: asyncio.Task[None] | None = None
        self.has_met_cancellation = False  # whether the replay of a cancelled task has got as far as the task had got
        # Whether the handler has received the outcome of a child task that was cancelled together with this task.
        self.has_got_cancelled_child = False
        # The descriptions of the compensations that have failed permanently, by name.
        self.failed_compensations: dict[str, str] = {}
        # Whether a compensation has failed permanently in a cancelled branch, where the handler cannot catch the error.
        self.has_undelivered_failure = False
        self.started_compensations: set[str] = set()  # the names of the compensations that are running or have finished
        # The names of the steps that are running again, or are in a backoff, because a crash may have interrupted them.
        self.repeats: set[str] = set()
        # The steps that ran again after a crash, and failed with a retryable error. Each name maps to the step's saga
        # and the error.
        self.failed_repeats: dict[str, tuple[Block, Exception]] = {}

    def __bool__(self) -> bool:
        return bool(self._entered or self._cancelled or self._interrupted)

    def enter(self, block: Block, reports_to_masters: bool) -> None:
        """Notes that the handler enters a saga's block."""
        steps = self._steps
        with steps.lock:
            self._entered[block] = None
            self._unreported = None
            self.reports_to_masters |= reports_to_masters
            self._update_wait()
        if block.owner is not None and self.awaits_cancellation and (self._watcher is None or self._watcher.done()):
            # Keep one waiter in the Replay. The block may await something that is not durable, and a Replay without
            # waiters would never notice that it has reached the end of the history.
            self._watcher = asyncio.Task(steps.replay().until(lambda: self.has_met_cancellation))

    def is_entered(self, block: Block) -> bool:
        """Reports whether a saga's block is still running, and the SDK has not compensated the saga from outside."""
        return block in self._entered

    def note_cancelled(self, block: Block) -> None:
        """Notes that a saga was cancelled, and has to compensate."""
        block.is_cancelled = True
        self._move(block, self._cancelled)

    def note_interrupted(self, block: Block) -> None:
        """Notes that a retryable error has exited a saga's block."""
        self._move(block, self._interrupted)

    def note_finished(self, block: Block) -> None:
        """Notes that a saga has completed or compensated.

        A saga that has compensated has also compensated its inner sagas.
        """
        for inner in (*self._cancelled, *self._interrupted) if block.stopped else ():
            if block.contains(inner) and inner.compensation is None:
                self._move(inner, None)
        self._move(block, None)

    def note_skipped_work(self) -> None:
        """Marks the running branch's sagas as unfinished at the time of the task's cancellation.

        Call this method when the replay skips a `publish` call or a reply that no earlier run has made. It proves that
        the task never got this far.
        """
        here = block_of.get()
        if here is not None and self.awaits_cancellation and self._steps.find_next_recorded() is None:
            for block in here.outwards():
                block.has_skipped_work = True

    def keep_if_last_work(self, block: Block) -> None:
        """Saves the compensations of a saga that is about to complete, in case they are needed after all.

        This applies to an outermost saga in the replay of a cancelled task. The saga still has to compensate if it
        turns out to be the task's last work.
        """
        if self.awaits_cancellation and block.outer is None and not block.stopped:
            self._completed.append((block, dict(block.undos), self._steps.history.progress))
            is_alone = [*self._entered, *self._cancelled, *self._interrupted] == [block]
            if self._steps.attempt.assignment.get("is_child") and is_alone and not self._had_failed_compensation():
                self._unreported = block

    def _had_failed_compensation(self) -> bool:
        """Reports whether the run that first got this far had a permanently failed compensation.

        The masters then considered a saga open, even if they knew that all blocks had ended.
        """
        history = self._steps.history
        results = (history.positions.get((RUN, name, 0)) for name in self.started_compensations & history.late_steps)
        return bool(self.failed_compensations) or any(at is None or at > history.progress for at in results)

    def _reopen_last_sagas(self, has_returned: bool) -> None:
        """Marks a cancelled task's completed sagas for compensation if they were the task's last work.

        They have to compensate because the task's caller never receives the result. A saga was the last work if the
        handler returned with no further step or wait. In a child task, a saga also counts if the masters did not yet
        know that it had ended.
        """
        steps = self._steps
        for block, undos, progress in reversed(self._completed):
            if block is self._unreported and (later := steps.history.find_work_before_cancellation(progress)):
                steps.undo_error = steps.undo_error or replay_errors.describe_work_after_saga(later)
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
        """Makes the task wait for the CANCELLATION signal while it has an unfinished saga or a failed compensation.

        Without that wait, a cancellation would finish the task immediately, and hide the failed compensation.
        """
        steps = self._steps
        if self.reports_to_masters and not steps.park:
            steps.history.await_cancellation(bool(self or self.failed_compensations))

    @property
    def would_compensate(self) -> bool:
        """Whether the task would run again to compensate if it were cancelled now."""
        return self.reports_to_masters and bool(self)

    @property
    def has_cancelled(self) -> bool:
        """Whether a cancelled saga has yet to finish its compensations."""
        return bool(self._cancelled)

    @property
    def is_any_leaving(self) -> bool:
        """Whether a saga is being cancelled, but the cancellation has not exited its block yet."""
        return any(block.is_leaving for block in list(self._entered))

    def _is_any_awaiting_steps(self) -> bool:
        blocks = (*self._entered, *self._cancelled)
        return any(block.running_steps and (block.stopped or block.is_leaving) for block in blocks)

    async def await_ending(self) -> None:
        """Returns when no ending saga has a running step.

        Async code must call this method before it records anything new.
        """
        here = block_of.get()
        if self._is_any_awaiting_steps() and not inside.get() and not (here is not None and here.closed):
            await self._steps.replay().until(lambda: not self._is_any_awaiting_steps())

    @contextlib.contextmanager
    def repeating(self, step: str) -> Iterator[None]:
        """Keeps all sagas from compensating while a step that a crash may have interrupted runs again.

        The `with` statement must cover all of the step's tries and backoffs. Only a cancelled task uses this method.
        """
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
        """Gives the other threads of a cancelled task time to reach the steps that a crash may have interrupted.

        Call this method before a thread continues past the cancellation. The method can only sleep, because the SDK
        does not know of a thread until that thread calls a step.
        """
        if self._steps.attempt.assignment.get("cut_off"):
            self._threads_due = self._threads_due or time.monotonic() + _THREAD_LAG
            time.sleep(max(self._threads_due - time.monotonic(), 0))

    def await_repeats(self) -> None:
        """Blocks until other threads have finished the steps that they are running again after a crash.

        Raises Parked if such a step has suspended the task or failed the attempt.
        """
        steps = self._steps
        with steps.lock:
            steps.lock.wait_for(lambda: not self.repeats or bool(steps.park))
        if steps.park:
            raise Parked(steps.park)

    def find_failed_repeat(self) -> Exception | None:
        """Returns the error of a step that ran again after a crash and failed, so that the next attempt has to retry
        it.

        Returns None if there is no such step. A step does not count if its saga has already failed.
        """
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
        """Returns when a cancelled saga has compensated.

        The retryable error of a compensation is stored in Steps.undo_error.
        """
        if not blocking:
            with contextlib.suppress(Exception):
                await self._steps.replay().await_compensations(self._start(block))
            return
        with self._compensating_thread:
            if block not in self._cancelled:
                return
            if block.owner is not None:  # the saga's event loop has ended, and its compensations may need a loop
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
        """Cancels the sagas that are nested in the block `outer`, and waits until they have compensated.

        Those sagas run in other asyncio tasks.
        """
        await self._cancel_branches(outer.contains)
        for block in [block for block in self._cancelled if outer.contains(block)]:
            await self.compensate(block, blocking=False)

    async def lose_race(self, tasks: Container[idle.Task]) -> None:
        """Prepares the sagas of these asyncio tasks for losing a race.

        `wait_any` must call it before it cancels the tasks.
        """
        for block in list(self._entered):
            block.has_lost_race |= block.owner in tasks
        await self._drain(lambda block: block.owner in tasks)

    async def _drain(self, is_wanted: Callable[[Block], bool]) -> None:
        """Waits until the sagas that `is_wanted` selects have received their pending results.

        Call this method before cancelling those sagas. A cancelled `gather` or TaskGroup would discard the results,
        which the sagas need in order to add their compensations.
        """
        steps, loop = self._steps, asyncio.get_running_loop()
        wanted = [block for block in list(self._entered) if is_wanted(block) and block.owner is not None and block.owner.get_loop() is loop]
        if (
            not any(block.pending_results for block in wanted)
            or steps.park
            or steps.attempt.stopping
            or steps.find_next_recorded() is not None
        ):
            return
        for block in wanted:
            block.is_cancelled = block.is_draining = True
        await steps.replay().until(lambda: not any(block.pending_results for block in wanted))

    async def _cancel_branches(self, is_wanted: Callable[[Block], bool]) -> None:
        """Cancels the asyncio tasks of the sagas that `is_wanted` selects, and waits until they have left those sagas."""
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
            owner.add_done_callback(lambda _: replay.request_turn())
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
        """Compensates every saga that the handler has left unfinished, when no later attempt will continue the sagas."""
        steps = self._steps
        if not blocking:
            await self.end_branches()
        for block in list(self._entered):
            block.is_cancelled = True
            # The owner was cancelled while it was leaving the block.
            if block.owner is not None and block.owner.done():
                self.note_cancelled(block)
        while blocking and self._entered and not steps.park:  # wait for the sagas on other threads
            steps.attempt.check()
            with steps.lock:
                steps.lock.wait_for(lambda: not self._entered, _POLL_INTERVAL)
        await self.compensate_interrupted(blocking)

    async def compensate_interrupted(self, blocking: bool) -> None:
        """Compensates the sagas that were exited by a cancellation, or by an error that the handler has caught."""
        await self.compensate_cancelled(blocking)
        while self._interrupted:  # inner sagas come first
            self.note_cancelled(next(iter(self._interrupted)))
            await self.compensate_cancelled(blocking)

    def note_failed_compensation(self, name: str, error: Exception) -> str:
        """Notes that a compensation has failed permanently, and returns the description of the failure."""
        text = self.failed_compensations[name] = f"compensation {name!r} failed: {find_permanent(error)}"
        return text

    def describe_failed_compensations(self, error: BaseException | None = None) -> Permanent:
        """Returns the error that ends a run with permanently failed compensations.

        Such a run must not succeed, because some of its work has not been undone. `error` is the handler's own error.
        """
        own = [str(find_final_error(error) or error)] if isinstance(error, Exception) else []
        return Permanent("\n".join([*own, *self.failed_compensations.values()]))

    def omit_failed_compensations(self, text: str) -> str:
        """Returns an error's text without the failures of compensations, which may succeed in a later run."""
        for failure in list(self.failed_compensations.values()):
            text = text.replace(f"\n{failure}", "")
        return text

    def format_task_error(self, text: str) -> str:
        """Returns the error text of a DEAD task whose run has failed with `text`, and has failed compensations.

        The failed compensations come first, because task lists show only the first line of an error.
        """
        lines = [" ".join(failure.splitlines()) for failure in list(self.failed_compensations.values())]
        own = self.omit_failed_compensations(f"\n{text}").rstrip()
        return cut("\n".join(lines) + own, MAX_ERROR - len(_NOT_UNDONE) - 1) + f"\n{_NOT_UNDONE}"

    def add_failed_compensations(self, error: BaseException) -> Permanent | None:
        """Returns a Permanent with the text of the handler's final error, followed by the failed compensations.

        A final error is an error that a retry cannot fix (see find_final_error). Returns None if `error` contains no
        final error, or if that error already lists all failed compensations.
        """
        final = find_final_error(error)
        missing = [failure for failure in list(self.failed_compensations.values()) if failure not in str(final)]
        return Permanent("\n".join([str(final), *missing])) if final is not None and missing else None

    def find_other_branch(self) -> str | None:
        """Finds an open saga in another branch, and returns the name of one of its compensations.

        Returns None if no other branch has an open saga with a compensation.
        """
        here = block_of.get()
        around = [] if here is None else list(here.outwards())
        return next((name for block in list(self._entered) if block not in around for name in block.undos), None)

    async def lets_branch_take_result(self, is_replayed: bool) -> bool:
        """Reports whether a cancelled branch should still receive the result of its successful step or call.

        The branch needs the result if its saga is cancelled too, so that it can add the compensation. The caller then
        delivers the result with Replay.turn_despite_cancellation.
        """
        return not inside.get() and await self.is_cancelled_with_branch(is_replayed)

    async def is_cancelled_with_branch(self, is_replayed: bool) -> bool:
        """Reports whether the running branch's saga is being cancelled together with the branch.

        A cancellation by a failed TaskGroup also counts, because the group's error may fail the saga. The result is
        False if the whole attempt is ending.

        `is_replayed` is true if the branch was waiting for a result of an earlier attempt.
        """
        steps, block = self._steps, block_of.get()
        if block is None or steps.park or steps.attempt.stopping:
            return False
        is_leaving = any(each.owner is asyncio.current_task() or each.is_leaving for each in block.outwards())
        if await idle.is_in_failed_group():
            return True
        if not is_leaving:
            return False
        if is_replayed and steps.find_next_recorded() is not None:
            return False
        return not await idle.cancels_itself()

    @property
    def awaits_cancellation(self) -> bool:
        """Whether the task runs only to compensate, and the replay has not reached the cancellation yet."""
        return self._steps.history.cancellation is not None and not self.has_met_cancellation

    async def meet_cancellation(self, blocking: bool) -> NoReturn:
        """Raises Compensating in a branch of a cancelled task, once all branches have replayed as much as they can."""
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
        """Checks that the replay of a cancelled task has added all of its compensations.

        Compensations may be missing if the replay has stopped before the end of the history. They may also be missing
        if a step ran again after a crash, and failed. Returns the error for either case, and otherwise None.
        """
        key = self._steps.find_next_recorded()
        return self.find_failed_repeat() if key is None else self._handler_error or replay_errors.describe_unreached(key[1])

    def deliver_cancellation(self) -> bool:
        """Marks the open async sagas as cancelled, and reports whether the handler is still running.

        The Replay calls this method when no branch on its event loop can get any further.
        """
        self.has_met_cancellation = True
        for block in list(self._entered):
            block.is_cancelled |= block.owner is not None
        return not self._has_handler_ended

    async def end_cancelled_task(self, error: BaseException | None, blocking: bool) -> bool:
        """Compensates the sagas of a cancelled task whose handler has returned, or has raised `error`.

        Returns True if every saga has had the chance to compensate. Returns False if the attempt should fail with
        `error` instead.
        """
        steps = self._steps
        # Compensating is not a failure, even if the replay has not reached the cancellation yet. It can end the handler
        # early if a saga lost a race in an earlier run, and the winner is now waiting to compensate too.
        if error is not None and not self.has_met_cancellation and not isinstance(error, Compensating):
            if not isinstance(error, Exception) or steps.undo_error is not None or not (self or find_final_error(error)):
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
