"""Checks whether a handler may start new work: a step, a wait or a reply that its history does not contain."""

from __future__ import annotations

import asyncio
import threading

from ..errors import Stopped
from . import idle
from .context import inside
from .saga_block import Compensating, block_of
from .state import Steps


async def check(steps: Steps, subject: str, blocking: bool, step: str = "", is_repeat: bool = False) -> None:
    """Checks that the handler may start a new step, wait or reply, and raises if it may not.

    New work is forbidden in a cancelled task. It is also forbidden after a step's error that the history does not
    contain, because a replay might take another path. Sagas that have lost a race compensate before this function
    returns.

    `subject` describes the new work for error messages. `step` is the step's name, or "" for a wait or a reply.
    `is_repeat` is true for a step that a crash may have interrupted (see cut_off.py). Such a step may run again
    although the task is cancelled.
    """
    if inside.get():
        return
    if steps.is_interrupted:  # only the handler's cleanup code gets here
        with steps.lock:
            if steps.unrecorded.find(step) is None:
                return
        raise Stopped(steps.attempt.stopping) if blocking else asyncio.CancelledError
    sagas = steps.sagas
    if not blocking and sagas:
        await idle.receive_cancellation()
        if not sagas.has_met_cancellation and sagas.is_any_leaving:
            _end_cancelled_branch()
            await _await_cancelled_sagas(steps, blocking)
    while True:
        _end_cancelled_branch()
        if sagas.has_met_cancellation:
            raise Compensating
        if steps.unrecorded.by_step:
            await _check_errors(steps, subject, blocking, step)
        if not sagas.has_cancelled:
            break
        await _await_cancelled_sagas(steps, blocking)
        _end_orphaned_branch(steps, blocking)
        await sagas.compensate_cancelled(blocking)
    if steps.undo_error is not None:
        await steps.fail(steps.undo_error, blocking)
    # A cancelled task must not stop here, because its other sagas still have to compensate.
    if sagas.has_undelivered_failure and steps.history.cancellation is None:
        await steps.fail(sagas.describe_failed_compensations(), blocking)
    if sagas.awaits_cancellation and not is_repeat and not (step and steps.reruns.is_named(step)):
        await sagas.meet_cancellation(blocking)
    if steps.unstarted:
        await steps.check_awaited(blocking)


def _end_cancelled_branch() -> None:
    """Raises Compensating if the running branch is inside a cancelled saga."""
    block = block_of.get()
    if block is not None and any(each.is_cancelled for each in block.outwards()):
        raise Compensating


async def _await_cancelled_sagas(steps: Steps, blocking: bool) -> None:
    """Delays the compensation of cancelled sagas, in case the handler is about to fail.

    An error may have caused the cancellation, and that error needs time to end the handler. The wait ends when the
    other branches can get no further.

    The wait ends early if another branch has compensated the sagas. Otherwise, steps that the handler starts together
    would run one after the other.
    """
    sagas = steps.sagas
    if blocking:
        await steps.come_to_rest(blocking)
    else:
        await steps.replay().await_rest_unless(lambda: not sagas.is_any_leaving and not sagas.has_cancelled)


def _end_orphaned_branch(steps: Steps, blocking: bool) -> None:
    """Raises CancelledError in a branch that is still running after the handler has failed."""
    if not blocking and steps.replay().orphaned:
        raise asyncio.CancelledError


async def _check_errors(steps: Steps, subject: str, blocking: bool, step: str) -> None:
    """Fails the attempt if the handler tries to continue after a step's error that the history does not contain."""
    with steps.lock:
        unrecorded = steps.unrecorded.find(step)
    if unrecorded is None:
        return
    # Give the error the time to end the handler. Running steps finish first, so that a retry does not repeat them.
    await steps.come_to_rest(blocking)
    _end_orphaned_branch(steps, blocking)
    with steps.lock:
        unrecorded = steps.unrecorded.find(step)
    if unrecorded is None:
        return
    explained = unrecorded.explain(subject)
    if blocking and threading.get_ident() != steps.thread and unrecorded.error is not None:
        # Re-raise the original error, because a saga on the handler's thread may need that error to compensate.
        steps.blocked_step_error = explained
        raise unrecorded.error
    await steps.fail(explained, blocking)
