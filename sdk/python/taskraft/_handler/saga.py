"""Compensation: undoing earlier steps when a later one fails permanently."""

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
from .._values.tracebacks import MAX_ERROR, cut, final_in, headline, is_permanent, permanent_in
from .._workflow import idle, step_runner, waits
from .._workflow.context import inside
from .._workflow.history import CALL, FAILURE, RUN, Json, marker_name
from .._workflow.saga_block import Block, Compensating, block_of
from .._workflow.state import Steps, current
from ..errors import Permanent

P = ParamSpec("P")

_CANCELLED = "the saga was cancelled"  # the reason in the marker of a saga that has not failed


class Saga:
    """Runs compensations in reverse order if its block fails permanently, and then raises Permanent.

        async with taskraft.Saga() as saga:
            payment = await policy.step("charge", charge, order)
            saga.on_failure("refund", refund, payment)
            await ship.step("ship", order)

    Final errors are Permanent, StepFailed, TaskDead, TaskCancelled and WaitTimeout. Anything else
    passes through: a suspension, a shutdown, or a failure that will be retried. If a compensation
    fails, the attempt fails, even if the handler catches the error, and the next one continues with
    that compensation. One that fails permanently does not keep the others from running, and the task
    ends DEAD even if the handler catches the error. A `def` handler uses `with`.

    Before the first compensation, the block's running steps and child tasks end, and its other waits are
    cancelled. From then on it starts no other step or wait, even after a manual retry.

    A saga also compensates if it loses a race, if the handler succeeds without completing its block,
    and, from feature level 8, if its task is cancelled or passes its deadline. The block then ends
    with asyncio.CancelledError.
    """

    def __init__(self) -> None:
        self._block = Block(block_of.get(), self._compensate_unfinished)
        self._blocking = False
        self._is_inside_step = False
        self._is_marked = False  # by this run
        self._caught: BaseException | None = None  # the retryable error that has left the block

    def on_failure(self, name: str, undo: Callable[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Adds a compensation, which runs as a step with this name. Its result is discarded.

        Raises Permanent if the attempt has used the name for a step or another compensation. The
        compensation is then added under a numbered name, so that the failing saga still runs it.
        """
        to_text(name, "name")  # rejects a lone surrogate
        name = to_step_name(name)
        undo = to_function(undo, "undo")
        if self._blocking and inspect.iscoroutinefunction(undo):  # do not wait for a failure to find that out
            raise TypeError(f"compensation {name!r} is async: it needs an async handler")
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
                block.stopped |= not history.follows_cancellation(key)  # which stops the block when the replay gets there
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
        self._blocking, self._is_inside_step = blocking, bool(inside.get())
        if not self._is_inside_step:
            reports_to_masters = steps.attempt._feature_level >= COMPENSATIONS or await steps.has_level(COMPENSATIONS, blocking)
            block.context = contextvars.copy_context()
            block.owner = None if blocking else asyncio.current_task()
            block.earlier_cancels = 0 if block.owner is None else block.owner.cancelling()
            _ = steps.history  # which creates sagas
            steps.sagas.enter(block, reports_to_masters)
        block_of.set(block)
        return self

    async def _finish(self, error: BaseException | None, blocking: bool) -> None:
        steps, block = current(), self._block
        block_of.set(block.outer)
        if self._is_inside_step:
            await self._complete_or_fail(steps, error, blocking)
            return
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
        if error is not None and final_in(error) is None and block.recorded is None:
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
        self._note_finished(steps)

    async def _check_timeouts(self, steps: Steps, blocking: bool) -> None:
        """Stops the task with its saga open if a timeout has cancelled a step, whose effect the saga could not undo."""
        if self._block.recorded is None and (explained := steps.explain_timeout(self._block, "the end of its saga")):
            await steps.fail(explained, blocking)

    def _note_finished(self, steps: Steps) -> None:
        if steps.undo_error is None:  # otherwise the next attempt has compensations left
            steps.sagas.note_finished(self._block)

    async def _receive_cancellation(self, steps: Steps, error: BaseException | None, blocking: bool) -> None:
        """Raises the cancellation that has come while the block was open, if the block has ended without noticing it."""
        if error is None and not blocking:
            await idle.receive_cancellation()
        if not steps.sagas.awaits_cancellation or self._block.closed or steps.undo_error is not None:
            return
        if error is None:
            was_open = steps.history.has_passed_cancellation or self._block.has_skipped_work or self._block.recorded is not None
        elif steps.sagas.find_failed_repeat() is not None:
            was_open = False  # the attempt fails, and the next one calls that step again
        elif steps.sagas.has_got_cancelled_child:
            was_open = isinstance(error, Exception)  # it may be the handler's reaction, and must not hide a failed compensation
        else:  # every attempt may end with this error, and none would compensate
            was_open = isinstance(error, Exception) and final_in(error) is None and steps.went_on() is None
        if was_open:
            await steps.sagas.meet_cancellation(blocking)

    def _is_cancelled(self, steps: Steps, error: BaseException | None) -> bool:
        block = self._block
        if block.is_cancelled or block.recorded == _CANCELLED or (steps.sagas.has_met_cancellation and error is not None):
            return True
        return isinstance(error, asyncio.CancelledError) and block.recorded is None

    async def _leave_cancelled(self, steps: Steps, blocking: bool) -> None:
        """Compensates now, unless the cause of the cancellation may be a retryable error."""
        block, sagas = self._block, steps.sagas
        is_certain = block.is_cancelled or block.recorded is not None or sagas.has_met_cancellation
        if is_certain:
            sagas.note_cancelled(block)
        elif not self._leave_unfinished(steps, sagas.note_cancelled):
            return
        if (is_certain or blocking or block.has_lost_race) and not steps.attempt.stopping:
            await sagas.compensate(block, blocking)

    def _leave_unfinished(self, steps: Steps, note: Callable[[Block], None]) -> bool:
        """Notes a block that has to compensate later. False: an earlier SDK has gone on from here without compensating."""
        is_due = steps.went_on() is None
        (note if is_due else steps.sagas.note_finished)(self._block)
        return is_due

    async def _compensate_unfinished(self, blocking: bool) -> None:
        """Runs the compensations of a block that has neither completed nor failed."""
        steps, block = current(), self._block
        steps.attempt.check()  # the next attempt decides
        if not blocking:
            await steps.sagas.cancel_inner(block)
        if block.closed and not block.stopped:  # the saga around it runs them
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
            raise _error_of_cancelled_saga(steps, failures)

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
        final = None if error is None else final_in(error)
        if steps.park or (final is None and block.recorded is None):
            if error is None and not self._was_undone(steps):
                for name in list(block.undos):
                    block.forget(name)
            return
        steps.attempt.check()  # the next attempt decides
        text = cut(str(final), MAX_ERROR)
        # Of a step's own exception, a replay has only the text.
        from_step = any(failure["error"] == text for failure in list(steps.history.permanent.values()))
        with self._compensating(steps):
            work = self._compensate(steps, text, blocking)
            if blocking or inside.get():
                failures = await work
            else:
                failures = await _await_compensations(steps, steps.replay().start_compensations(work))
        same = final is not None and block.recorded in (None, text)
        if failures or from_step or not same or not isinstance(error, Permanent):
            raise Permanent("\n".join([str(final if same else block.recorded), *failures.values()])) from error

    def _is_taken_over(self) -> bool:
        """Reports whether an outer saga has begun to compensate before this block has ended, and so runs its compensations."""
        block = self._block
        return bool(block.undos) and block.recorded is None and any(each.is_compensating for each in block.outwards())

    def _was_undone(self, steps: Steps) -> bool:
        """Reports whether an outer saga has run one of this saga's compensations in an earlier attempt, and so has to run them all."""
        return any(steps.history.has((RUN, name, 0)) or steps.history.has((FAILURE, name, 0)) for name in list(self._block.undos))

    async def _compensate(self, steps: Steps, text: str, blocking: bool) -> dict[str, str]:
        await self._stop(steps, text, blocking)
        return await self._run_compensations(steps, blocking)

    async def _run_compensations(self, steps: Steps, blocking: bool) -> dict[str, str]:
        """Runs the compensations, and describes by name those that have failed permanently."""
        failures = {}
        for name, undo in reversed(list(self._block.undos.items())):
            try:
                await step_runner.run(name, undo, None, blocking, discard=True)
            except Exception as e:
                if not is_permanent(e):
                    steps.undo_error = e
                    raise
                failures[name] = steps.sagas.failed_compensations[name] = f"compensation {name!r} failed: {permanent_in(e)}"
            self._block.forget(name)
        return failures

    async def _stop(self, steps: Steps, text: str, blocking: bool) -> None:
        """Ends the other branches of a failed block, and records that the saga is compensating."""
        self._cancel_waits(steps, blocking)
        if not blocking and not inside.get():
            if self._block.undos:  # then a marker lets a replay continue at the same point
                await steps.replay().settle(self._block.marker_position)
            await self._await_results(steps)
        with steps.lock:
            steps.history.permanent.update(steps.unrecorded.take_failures(self._block))
        await _record_failures(steps, steps.history.permanent, blocking)
        await self._mark(steps, text, blocking)

    async def _stop_cancelled(self, steps: Steps, blocking: bool) -> None:
        """Is _stop for a cancelled block. The handler goes on, so it must not let the results of other branches overtake it."""
        self._cancel_waits(steps, blocking)
        if not blocking:
            await self._await_results(steps)
        with steps.lock:
            failures = steps.unrecorded.take_failures(self._block)
        await _record_failures(steps, failures, blocking)  # a replay would otherwise take those steps for cut off
        await self._mark(steps, _CANCELLED, blocking)

    async def _await_results(self, steps: Steps) -> None:
        """Returns when the block's branches have got the results that are sure to come, and ends their waits."""
        steps.replay().cancel_waits_in(self._block)
        await steps.replay().until(lambda: not self._block.pending_results)

    def _cancel_waits(self, steps: Steps, blocking: bool) -> None:
        history = steps.history
        with steps.lock:
            for key in self._block.waits:
                history.cancel(key, lets_finish=steps.sagas.reports_to_masters)
            # Only a replay brings back the branch of a child that has succeeded unnoticed.
            steps.keepable &= not any(key[0] == CALL for key in history.cancels)
            if blocking and not inside.get():
                steps.lock.wait_for(lambda: not steps.running)
        if blocking and not inside.get() and steps.history.cancellation is not None:
            steps.sagas.await_repeats()

    async def _mark(self, steps: Steps, text: str, blocking: bool) -> None:
        block = self._block
        if not block.undos:  # a child that has succeeded unnoticed adds its compensation in the replay
            await waits.apply_cancels(steps, "saga", blocking)
        elif block.recorded is None and not self._is_marked:
            self._is_marked = True
            if not blocking:
                await steps.sagas.await_ending()
            steps.history.count += 1
            name, result = marker_name(next(iter(block.undos)), block.note), base64.b64encode(json.dumps(text).encode())
            await step_runner.mark(steps, {"name": name, "result": result.decode(), "content_type": "application/json"}, blocking)


async def _await_compensations(steps: Steps, task: asyncio.Task[dict[str, str]]) -> dict[str, str]:
    """Returns the failures of a saga's compensations. If its branch is cancelled meanwhile, they fail the task instead."""
    try:
        return await steps.replay().await_compensations(task)
    except asyncio.CancelledError:
        if not task.cancelled() and (failures := task.result()):
            steps.undo_error = steps.undo_error or _error_of_cancelled_saga(steps, failures)
        raise


def _error_of_cancelled_saga(steps: Steps, failures: dict[str, str]) -> Permanent:
    """Returns the error that reports the failed compensations of a saga whose branch cannot get their errors."""
    for name in failures:
        steps.history.permanent.pop(name, None)  # a manual retry runs it again
    return Permanent("\n".join([*failures.values(), _CANCELLED]))


async def _record_failures(steps: Steps, failures: dict[str, Json], blocking: bool) -> None:
    """Records and removes the errors of steps without a policy, in a saga that is about to compensate.

    Otherwise such a step could succeed in a later attempt, and the workflow would continue after it
    was compensated.
    """
    while failures:
        name, failure = failures.popitem()
        steps.history.permanent.pop(name, None)  # no other saga records it again
        with steps.doing(name):
            await step_runner.record(steps, failure, blocking)
