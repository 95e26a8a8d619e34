"""Implements `Saga`, which undoes a workflow's earlier steps when a later step fails permanently.

A compensation is a step that undoes an earlier step. Before a saga compensates, it records a marker: a history entry
that holds the reason, so that a replay compensates at the same point. A branch is one of a handler's concurrent asyncio
tasks.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import contextvars
import functools
import inspect
import json
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Any, ParamSpec

from .._core.convert import to_function, to_step_name, to_text
from .._core.feature import COMPENSATIONS
from .._core.sync_bridge import finish
from .._transport.background import may_block
from .._values.tracebacks import MAX_ERROR, cut, find_final_error, headline
from .._workflow import compensation_runner, idle, replay_errors, step_records, waits
from .._workflow.compensations import compensation_of
from .._workflow.context import MistakeInStep, inside
from .._workflow.history import CALL, FAILURE, RUN, Json, marker_name
from .._workflow.saga_block import Block, Compensating, block_of
from .._workflow.state import Steps, current
from ..errors import Permanent

P = ParamSpec("P")

# The reason that the history records when a saga compensates because of a cancellation instead of an error.
_CANCELLED = "the saga was cancelled"


class Saga:
    """A block of a workflow that undoes its completed steps if the block fails permanently.

    Use `async with Saga()` in an `async def` handler, and `with Saga()` in a `def` handler. After each step, register
    its compensation with `on_failure`. If a final error leaves the block, the saga runs the compensations in reverse
    order, and then raises `Permanent`.

    The final errors are `Permanent`, `StepFailed`, `TaskDead`, `TaskCancelled` and `WaitTimeout`, and the errors that
    the task's `retry_on` or `no_retry_on` makes permanent. Any other exception passes through the block: a suspension,
    a shutdown, or a failure that will be retried.

    If a compensation fails, the attempt fails even if the handler catches the error, and the next attempt continues
    with that compensation. If a compensation fails permanently, the other compensations still run, and the task becomes
    `DEAD` even if the handler catches the error. A manual retry then runs the failed compensation again.

    Before the first compensation runs, the block's running steps and child tasks finish, and its other waits are
    cancelled. From then on, the block starts no other step or wait, even after a manual retry.

    A saga also compensates if it loses a race, or if the handler succeeds without completing the block. From feature
    level 8, a saga also compensates if its task is cancelled or passes its deadline. In these cases, the block exits
    with `asyncio.CancelledError`. A saga cannot start inside a step or a compensation.

    Example:
        ```python
        import asyncio

        import taskraft
        import taskraft.testing


        def ship(order: str) -> None:
            raise taskraft.Permanent(f"{order} is out of stock")


        @taskraft.task
        async def checkout(order: str) -> None:
            async with taskraft.Saga() as saga:
                await taskraft.step("charge", print, "charging", order)
                saga.on_failure("refund", print, "refunding", order)
                await taskraft.step("ship", ship, order)


        async def main() -> None:
            with taskraft.testing.inline():
                try:
                    task = await checkout.submit("order-7")
                    await task.result()
                except taskraft.TaskDead as error:
                    print(error)


        asyncio.run(main())
        ```
    """

    def __init__(self) -> None:
        self._block = Block(block_of.get(), self._compensate_unfinished)
        self._blocking = False
        # Whether this run of the handler has recorded in the history that the saga is compensating.
        self._is_marked = False
        self._caught: BaseException | None = None  # the retryable error that has left the block

    def on_failure(self, name: str, undo: Callable[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Registers a compensation, which runs as a step if the saga has to undo its work.

        Args:
            name: The name of the compensation's step.
            undo: The function that undoes an earlier step. Its result is discarded.
            *args: The positional arguments for `undo`.
            **kwargs: The keyword arguments for `undo`.

        Raises:
            Permanent: If the attempt has already used `name` for a step or another compensation. The compensation is
                then registered under a numbered name, so that the failing saga still runs it.
            TypeError: If `undo` is not callable, or is an `async def` in a `def` handler.
        """
        to_text(name, "name")  # rejects a lone surrogate
        name = to_step_name(name)
        undo = to_function(undo, "undo")
        if self._blocking and inspect.iscoroutinefunction(undo):  # report the mistake now, not when the saga fails
            raise TypeError(f"compensation {name!r} is async: it needs an async handler")
        if step := inside.get():
            problem = f"compensation {name!r} is added inside step {step!r}, which a replay skips"
            raise MistakeInStep(Permanent(f"{problem}: add the compensation before or after the step, and retry the task"))
        steps, given = current(), name
        history = steps.history
        with steps.lock:
            uses = history.compensations[name] = (history.compensations[name] or (RUN, name, 0) in history.used) + 1
        if uses > 1:
            name = marker_name(name, str(uses))
        for block in self._block.outwards():
            block.undos[name] = functools.partial(undo, *args, **kwargs)
            key = (RUN, marker_name(name, block.note), 0)
            if marker := history.find(key):
                block.recorded, block.marker_position = json.loads(base64.b64decode(marker["result"])), history.positions[key]
                # a recorded cancellation stops the block later, when the replay reaches it
                block.stopped |= not history.follows_cancellation(key)
        if uses > 1:
            raise Permanent(f"the name of compensation {given!r} is used twice in one attempt")

    async def __aenter__(self) -> Saga:
        return await self._begin(blocking=False)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._finish(error, blocking=False)

    def __enter__(self) -> Saga:
        may_block("async with Saga()")
        return finish(self._begin(blocking=True))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        finish(self._finish(error, blocking=True))

    async def _begin(self, blocking: bool) -> Saga:
        steps, block = current(), self._block
        self._blocking = blocking
        if step := inside.get():
            await steps.fail(replay_errors.describe_saga_in_step(step, compensation_of.get() is not None), blocking)
        reports_to_masters = steps.attempt._feature_level >= COMPENSATIONS or await steps.has_level(COMPENSATIONS, blocking)
        block.context = contextvars.copy_context()
        block.owner = None if blocking else asyncio.current_task()
        block.earlier_cancels = 0 if block.owner is None else block.owner.cancelling()
        _ = steps.history  # loading the history creates steps.sagas
        steps.sagas.enter(block, reports_to_masters)
        block_of.set(block)
        return self

    async def _finish(self, error: BaseException | None, blocking: bool) -> None:
        steps, block = current(), self._block
        block_of.set(block.outer)
        if steps.park or not steps.sagas.is_entered(block):
            return
        try:
            await self._receive_cancellation(steps, error, blocking)
        except asyncio.CancelledError:
            if not steps.park:
                await self._leave_cancelled(steps, blocking)
            raise
        if self._is_cancelled(steps, error):
            await self._leave_cancelled(steps, blocking)
            if isinstance(error, asyncio.CancelledError):
                return
            raise Compensating from error
        if error is not None and find_final_error(error) is None and block.recorded is None:
            self._caught = error
            self._leave_unfinished(steps, steps.sagas.note_interrupted)
            return
        await self._check_timeouts(steps, blocking)
        if error is None and self._is_taken_over():
            self._note_finished(steps)
            raise Compensating  # the branch must not add another compensation for the same work
        if error is None:
            steps.sagas.keep_if_last_work(block)
        try:
            await self._complete_or_fail(steps, error, blocking)
        except Permanent:
            self._note_finished(steps)
            raise
        except asyncio.CancelledError:
            if block.is_compensating and not steps.park and not steps.attempt.stopping:
                steps.sagas.note_finished(block)  # an enclosing saga would wait forever for this block to exit
            raise
        self._note_finished(steps)

    async def _check_timeouts(self, steps: Steps, blocking: bool) -> None:
        """Stops the task and leaves its saga open if a timeout has cancelled a step.

        The saga could not undo the effect of such a step.
        """
        if self._block.recorded is None and (explained := steps.explain_timeout(self._block, "the end of its saga")):
            await steps.fail(explained, blocking)

    def _note_finished(self, steps: Steps) -> None:
        if steps.undo_error is None:  # after a failed compensation, the next attempt still has compensations to run
            steps.sagas.note_finished(self._block)

    async def _receive_cancellation(self, steps: Steps, error: BaseException | None, blocking: bool) -> None:
        """Raises CancelledError at the end of the block if the saga was cancelled while the block was open.

        The block's code may have ended without noticing the cancellation, but the saga still has to compensate.
        """
        if error is None and not blocking:
            await idle.receive_cancellation()
        if not steps.sagas.awaits_cancellation or self._block.closed or steps.undo_error is not None:
            return
        if error is None:
            was_open = steps.history.has_passed_cancellation or self._block.has_skipped_work or self._block.recorded is not None
        elif steps.sagas.find_failed_repeat() is not None:
            was_open = False  # the attempt fails, and the next attempt repeats the failed step (see cut_off.py)
        elif steps.sagas.has_got_cancelled_child:
            # The error may only be the handler's reaction to a cancelled child task. Treat it as the cancellation, so
            # that it cannot hide a failed compensation.
            was_open = isinstance(error, Exception)
        else:  # treat a retryable error as the cancellation, because it may recur in every attempt
            was_open = isinstance(error, Exception) and find_final_error(error) is None and steps.find_next_recorded() is None
        if was_open:
            await steps.sagas.meet_cancellation(blocking)

    def _is_cancelled(self, steps: Steps, error: BaseException | None) -> bool:
        block = self._block
        if block.is_cancelled or block.recorded == _CANCELLED or (steps.sagas.has_met_cancellation and error is not None):
            return True
        return isinstance(error, asyncio.CancelledError) and block.recorded is None

    async def _leave_cancelled(self, steps: Steps, blocking: bool) -> None:
        """Handles the exit of a cancelled block.

        The block compensates immediately, unless a retryable error may have caused the cancellation.
        """
        block, sagas = self._block, steps.sagas
        is_certain = block.is_cancelled or block.recorded is not None or sagas.has_met_cancellation
        if is_certain:
            sagas.note_cancelled(block)
        elif not self._leave_unfinished(steps, sagas.note_cancelled):
            return
        if (is_certain or blocking or block.has_lost_race) and not steps.attempt.stopping:
            await sagas.compensate(block, blocking)

    def _leave_unfinished(self, steps: Steps, note: Callable[[Block], None]) -> bool:
        """Registers the block to compensate later, by passing it to `note`. Returns True if the block was registered.

        An old history may show that an earlier SDK release continued from here without compensating. The replay has to
        do the same, so the block then counts as finished, and the result is False.
        """
        is_due = steps.find_next_recorded() is None
        (note if is_due else steps.sagas.note_finished)(self._block)
        return is_due

    async def _compensate_unfinished(self, blocking: bool) -> None:
        """Runs the compensations of a block that has neither completed nor failed."""
        steps, block = current(), self._block
        steps.attempt.check()  # if this attempt is stopping, the next attempt decides whether to compensate
        if not blocking:
            await steps.sagas.cancel_inner(block)
        if block.closed and not block.stopped:  # the enclosing saga runs this block's compensations
            return
        await self._check_timeouts(steps, blocking)
        before = block_of.set(block.outer)
        with self._compensating(steps):
            try:
                if self._caught is not None:
                    await self._stop(steps, cut(headline(self._caught), MAX_ERROR), blocking)
                else:
                    await self._stop_cancelled(steps, blocking)
                failures = await self._run_compensations(steps, blocking)
            finally:
                block_of.reset(before)
        if failures:
            steps.sagas.has_undelivered_failure = True

    @contextlib.contextmanager
    def _compensating(self, steps: Steps) -> Iterator[None]:
        with steps.lock:
            self._block.stopped = self._block.is_compensating = True
            steps.compensating += 1
        try:
            yield
        finally:
            with steps.lock:
                steps.compensating -= 1

    async def _complete_or_fail(self, steps: Steps, error: BaseException | None, blocking: bool) -> None:
        block = self._block
        final = None if error is None else find_final_error(error)
        if steps.park or (final is None and block.recorded is None):
            if error is None and not self._was_undone(steps):
                for name in list(block.undos):
                    block.forget(name)
            return
        steps.attempt.check()  # if this attempt is stopping, the next attempt decides whether to compensate
        text = cut(steps.sagas.omit_failed_compensations(str(final)), MAX_ERROR)
        # A replay has only the text of an exception that a step has raised, so the errors are compared by text.
        from_step = any(failure["error"] == text for failure in list(steps.history.permanent.values()))
        with self._compensating(steps):
            work = self._compensate(steps, text, blocking)
            if blocking:
                failures = await work
            else:
                failures = await _await_compensations(steps, steps.replay().start_compensations(work))
        same = final is not None and block.recorded in (None, text)
        if failures or from_step or not same or not isinstance(error, Permanent):
            raise Permanent("\n".join([str(final if same else block.recorded), *failures.values()])) from error

    def _is_taken_over(self) -> bool:
        """Reports whether an outer saga started to compensate before this block exited.

        The outer saga then runs this block's compensations.
        """
        block = self._block
        return bool(block.undos) and block.recorded is None and any(each.is_compensating for each in block.outwards())

    def _was_undone(self, steps: Steps) -> bool:
        """Reports whether an outer saga ran one of this saga's compensations in an earlier attempt.

        The outer saga must then run all of this saga's compensations.
        """
        return any(steps.history.has((RUN, name, 0)) or steps.history.has((FAILURE, name, 0)) for name in list(self._block.undos))

    async def _compensate(self, steps: Steps, text: str, blocking: bool) -> dict[str, str]:
        await self._stop(steps, text, blocking)
        return await self._run_compensations(steps, blocking)

    async def _run_compensations(self, steps: Steps, blocking: bool) -> dict[str, str]:
        """Runs the compensations in reverse order.

        Returns an error message for each compensation that has failed permanently, by name.
        """
        failures, started = {}, steps.sagas.started_compensations
        for name, undo in reversed(list(self._block.undos.items())):
            if name in started:  # an outer or inner saga has already started this compensation
                self._block.forget(name)
                continue
            started.add(name)
            try:
                if (failure := await compensation_runner.compensate(steps, name, undo, blocking)) is not None:
                    failures[name] = failure
            except BaseException as e:
                started.discard(name)
                if isinstance(e, Exception):
                    steps.undo_error = e
                raise
            self._block.forget(name)
        return failures

    async def _stop(self, steps: Steps, text: str, blocking: bool) -> None:
        """Ends the other branches of a failed block, and records that the saga is compensating."""
        self._cancel_waits(steps, blocking)
        if not blocking:
            if self._block.undos:  # the history records this point, so a replay compensates at the same point
                await steps.replay().await_results_before(self._block.marker_position)
            await self._await_results(steps)
        with steps.lock:
            steps.history.permanent.update(steps.unrecorded.take_failures(self._block))
        await _record_failures(steps, steps.history.permanent, blocking)
        await self._mark(steps, text, blocking)

    async def _stop_cancelled(self, steps: Steps, blocking: bool) -> None:
        """Stops the other branches of a cancelled block, and records that the saga is compensating.

        Unlike `_stop`, this method does not wait for branches outside the block to receive their results. The handler
        continues after a cancelled block, and has to do so before those branches receive anything further.
        """
        self._cancel_waits(steps, blocking)
        if not blocking:
            await self._await_results(steps)
        with steps.lock:
            failures = steps.unrecorded.take_failures(self._block)
        # Record the failures, or a replay would treat the failed steps as interrupted, and repeat them (see cut_off.py).
        await _record_failures(steps, failures, blocking)
        await self._mark(steps, _CANCELLED, blocking)

    async def _await_results(self, steps: Steps) -> None:
        """Cancels the waits of the block's branches, and waits until the branches have received their pending results."""
        steps.replay().cancel_waits_in(self._block)
        await steps.replay().until(lambda: not self._block.pending_results)

    def _cancel_waits(self, steps: Steps, blocking: bool) -> None:
        history = steps.history
        with steps.lock:
            for key in self._block.waits:
                history.cancel(key, lets_finish=steps.sagas.reports_to_masters)
            # A child may have succeeded before its branch saw the result. Only a replay restores that branch, so the
            # handler must not stay in memory.
            steps.keepable &= not any(key[0] == CALL for key in history.cancels)
            if blocking:
                steps.lock.wait_for(lambda: not steps.running)
        if blocking and steps.history.cancellation is not None:
            steps.sagas.await_repeats()

    async def _mark(self, steps: Steps, text: str, blocking: bool) -> None:
        block = self._block
        if not block.undos:  # a cancelled child task may have succeeded, and a replay then registers its compensation
            await waits.apply_cancels(steps, "saga", blocking)
        elif block.recorded is None and not self._is_marked:
            self._is_marked = True
            if not blocking:
                await steps.sagas.await_ending()
            steps.history.count += 1
            name, result = marker_name(next(iter(block.undos)), block.note), base64.b64encode(json.dumps(text).encode())
            await step_records.mark(steps, {"name": name, "result": result.decode(), "content_type": "application/json"}, blocking)


async def _await_compensations(steps: Steps, task: asyncio.Task[dict[str, str]]) -> dict[str, str]:
    """Waits for a saga's compensations, and returns their permanent failures.

    If the saga's branch is cancelled during the wait, those failures stop the handler at its next new work instead.
    """
    try:
        return await steps.replay().await_compensations(task)
    except asyncio.CancelledError:
        if not task.cancelled() and task.result():
            steps.sagas.has_undelivered_failure = True
        raise


async def _record_failures(steps: Steps, failures: dict[str, Json], blocking: bool) -> None:
    """Records the errors of steps without a retry policy, and removes them from `failures`.

    Call this function before a saga compensates. Without a record, such a step could succeed in a later attempt, and
    the workflow would continue although its work has been undone.
    """
    while failures:
        name, failure = failures.popitem()
        steps.history.permanent.pop(name, None)  # no other saga records it again
        with steps.running_step(name):
            await step_records.record(steps, failure, blocking)
