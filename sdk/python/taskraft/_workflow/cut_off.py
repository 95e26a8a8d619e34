"""The steps of a saga that an earlier attempt may have been running when it was cut off.

A replay holds a new step back until the handler has got all recorded results. One of them may fail
the step's saga, or make it lose a race. The first run would have waited for the step and compensated
it, so the replay has to run the step again under its key.

A history shows that the first run was still waiting only by having nothing later. So no branch
starts anything while a saga that is ending waits for its steps.
"""

from __future__ import annotations

import asyncio
import enum
import math

from . import idle
from .context import inside
from .saga_block import Block, awaiting_result, block_of
from .state import Steps


class Repeat(enum.Enum):
    """Why a step runs although its saga is going to compensate."""

    TASK_CANCELLED = enum.auto()
    SAGA_FAILED = enum.auto()
    BRANCH_CANCELLED = enum.auto()  # the branch has to get its cancellation after the step


def precedes_cancellation(steps: Steps, name: str) -> bool:
    """Is called when a cancelled task asks for a step that has no result. True: it may have been running before the cancellation."""
    if not steps.attempt.assignment.get("cut_off") or block_of.get() is None or inside.get():
        return False
    return name in steps.sagas.failed_repeats or not steps.history.has_passed_cancellation


def has_begun_to_compensate(block: Block | None) -> bool:
    """Reports whether an earlier run has recorded the marker of a saga, or of one around it."""
    return block is not None and any(each.recorded is not None for each in block.outwards())


async def await_replay(steps: Steps, is_before_cancellation: bool) -> Repeat | None:
    """Is called before a new step on an event loop. None: its saga has not ended in the replay."""
    block = block_of.get()
    if block is None or inside.get() or _has_ended(block) or not (is_before_cancellation or _may_lack_steps(steps)):
        return None
    if idle.is_cancellation_due():  # the branch was cancelled before it got here, also in earlier runs
        return None
    with awaiting_result():
        try:
            await steps.replay().caught_up_unless(lambda: _has_ended(block))
        except asyncio.CancelledError:
            if not await steps.sagas.is_cancelled_with_branch(is_replayed=True) or not _was_still_waiting(steps, block):
                raise
            return Repeat.BRANCH_CANCELLED
    return Repeat.SAGA_FAILED if _has_ended(block) and _was_still_waiting(steps, block) else None


def _has_ended(block: Block) -> bool:
    """Reports whether a saga starts no further step. The branch of a step may outlive a cancelled block, for example in a failed gather."""
    return block.is_ending or any(each.is_cancelled for each in block.outwards())


def _may_lack_steps(steps: Steps) -> bool:
    """Reports whether an earlier attempt of a task that is not cancelled may have got to this point, and lost its running steps."""
    attempt, history = steps.attempt, steps.history
    if history.cancellation is not None:
        return False
    if attempt.assignment.get("resumes") or attempt.assignment.get("attempt", 1) == 1:
        return False
    return bool(history.steps) and history.progress != math.inf


def _was_still_waiting(steps: Steps, block: Block) -> bool:
    """Reports whether no earlier run has got past the wait for the running steps of a saga that is ending."""
    if steps.park or steps.is_interrupted or steps.requests.owed or steps.sagas.has_met_cancellation:
        return False
    return not has_begun_to_compensate(block) and steps.went_on() is None and not steps.history.has_rested_later()
