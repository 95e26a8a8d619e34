"""The check before a handler does anything that its history does not have."""

from __future__ import annotations

import asyncio
import threading

from ..errors import Stopped
from . import idle
from .context import inside
from .saga_block import Compensating, block_of
from .state import Steps


async def check(steps: Steps, subject: str, blocking: bool, step: str = "", is_repeat: bool = False) -> None:
    """Returns if the handler may start a step, a wait or a reply, which subject describes. step is the name of a step.

    It must not after an error that a replay would not get, or in a cancelled task, unless the step
    is a repeat of cut_off.py. Sagas that have lost a race compensate first.
    """
    if inside.get():
        return
    if steps.is_interrupted:  # only cleanup gets here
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
    if sagas.awaits_cancellation and not is_repeat and not (step and steps.reruns.is_named(step)):
        await sagas.meet_cancellation(blocking)
    if steps.unstarted:
        await steps.check_awaited(blocking)


def _end_cancelled_branch() -> None:
    block = block_of.get()
    if block is not None and any(each.is_cancelled for each in block.outwards()):
        raise Compensating


async def _await_cancelled_sagas(steps: Steps, blocking: bool) -> None:
    """Returns when the cancelled sagas may compensate, or another branch has compensated them.

    An error that has caused their cancellation gets the time to end the handler first. The other branches
    must not wait any longer, or steps that the handler starts together would run one after the other.
    """
    sagas = steps.sagas
    if blocking:
        await steps.come_to_rest(blocking)
    else:
        await steps.replay().at_rest_unless(lambda: not sagas.is_any_leaving and not sagas.has_cancelled)


def _end_orphaned_branch(steps: Steps, blocking: bool) -> None:
    if not blocking and steps.replay().orphaned:
        raise asyncio.CancelledError


async def _check_errors(steps: Steps, subject: str, blocking: bool, step: str) -> None:
    with steps.lock:
        unrecorded = steps.unrecorded.find(step)
    if unrecorded is None:
        return
    await steps.come_to_rest(blocking)  # gives the error the time to end the handler. A retry must not repeat running steps.
    _end_orphaned_branch(steps, blocking)
    with steps.lock:
        unrecorded = steps.unrecorded.find(step)
    if unrecorded is None:
        return
    explained = unrecorded.explain(subject)
    if blocking and threading.get_ident() != steps.thread and unrecorded.error is not None:
        # The error may be on its way to a saga on the handler's thread, which has to compensate.
        steps.barred = explained
        raise unrecorded.error
    await steps.fail(explained, blocking)
