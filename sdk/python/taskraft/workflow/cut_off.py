"""The steps of a saga that an earlier attempt may have been running when it was cut off.

A replay holds a new step back until the handler has got all recorded results. One of them may fail
the step's saga, or make it lose a race. The first run would have waited for the step and compensated
it, so the replay has to run the step again under its key.
"""

from __future__ import annotations

import asyncio
import enum
import math

from .block import Block, awaiting_result, block_of
from .context import inside
from .state import Steps


class Repeat(enum.Enum):
    """Why a step runs although its saga is going to compensate."""

    SAGA_FAILED = enum.auto()
    BRANCH_CANCELLED = enum.auto()  # the branch has to get its cancellation after the step


async def await_replay(steps: Steps) -> Repeat | None:
    """Is called before a new step on an event loop. None: the step starts, or not, like any other."""
    block = block_of.get()
    if block is None or inside.get() or block.closed or not _may_lack_steps(steps):
        return None
    with awaiting_result():
        try:
            await steps.replay().caught_up_unless(lambda: block.closed)
        except asyncio.CancelledError:
            if not await steps.sagas.is_cancelled_with_branch(is_replayed=True) or not _was_still_waiting(steps, block):
                raise
            return Repeat.BRANCH_CANCELLED
    return Repeat.SAGA_FAILED if block.closed and _was_still_waiting(steps, block) else None


def _may_lack_steps(steps: Steps) -> bool:
    """Reports whether an earlier attempt may have got to this point, and ended without recording its running steps."""
    attempt, history = steps.attempt, steps.history
    if history.cancellation is not None:
        return bool(attempt.assignment.get("cut_off")) and not history.has_passed_cancellation
    if attempt.inline or attempt.assignment.get("resumes") or attempt.assignment.get("attempt", 1) == 1:
        return False
    return bool(history.steps) and history.progress != math.inf


def _was_still_waiting(steps: Steps, block: Block) -> bool:
    """Reports whether no earlier run has got past the wait for the running steps of a saga that is ending."""
    if steps.park or steps.is_interrupted or steps.requests.owed or steps.sagas.has_met_cancellation:
        return False
    if any(each.recorded is not None for each in block.outwards()):
        return False
    return steps.went_on() is None and not steps.history.has_rested_later()
