"""Decides which steps of a saga have to run again because an earlier attempt may have been cut off in them.

An attempt is cut off if a crash, a shutdown or a timeout ends it. A step that was running then may have had its effect
without being recorded. Running such a step again is called a repeat.

A replay delays each new step until the handler has received all recorded results. One of those results may fail the
step's saga, or make the saga lose a race. The first run would have waited for the step and compensated it. The replay
therefore has to run the step again, with the same step key.

The only evidence that the first run was still waiting for the step is that the history has no later entries. For that
reason, no branch starts new work while an ending saga waits for its steps.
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
    """The reason why a step runs although its saga is going to compensate."""

    TASK_CANCELLED = enum.auto()
    SAGA_FAILED = enum.auto()
    BRANCH_CANCELLED = enum.auto()  # the branch has to receive its cancellation after the step


def precedes_cancellation(steps: Steps, name: str) -> bool:
    """Reports whether a saga's step may have been running before its task was cancelled.

    Call this function when the handler of a cancelled task reaches a step that has no recorded result.
    """
    if not steps.attempt.assignment.get("cut_off") or block_of.get() is None or inside.get():
        return False
    return name in steps.sagas.failed_repeats or not steps.history.has_passed_cancellation


def has_begun_to_compensate(block: Block | None) -> bool:
    """Reports whether an earlier run has recorded that this saga, or an enclosing saga, is compensating."""
    return block is not None and any(each.recorded is not None for each in block.outwards())


async def await_replay(steps: Steps, is_before_cancellation: bool) -> Repeat | None:
    """Delays a new step of a saga until the replay shows whether the step is a repeat.

    Returns the reason for the repeat, or None if the step is an ordinary new step. Only async code calls this function.
    `is_before_cancellation` is the result of precedes_cancellation.
    """
    block = block_of.get()
    if block is None or inside.get() or _has_ended(block) or not (is_before_cancellation or _may_lack_steps(steps)):
        return None
    if idle.is_cancellation_due():  # the branch was cancelled before this step, so earlier runs did not start it either
        return None
    with awaiting_result():
        try:
            await steps.replay().await_history_end_unless(lambda: _has_ended(block))
        except asyncio.CancelledError:
            if not await steps.sagas.is_cancelled_with_branch(is_replayed=True) or not _was_still_waiting(steps, block):
                raise
            return Repeat.BRANCH_CANCELLED
    return Repeat.SAGA_FAILED if _has_ended(block) and _was_still_waiting(steps, block) else None


def _has_ended(block: Block) -> bool:
    """Reports whether a saga may start no further step.

    A step's branch may outlive its cancelled saga, for example in a `gather` that has failed.
    """
    return block.is_ending or any(each.is_cancelled for each in block.outwards())


def _may_lack_steps(steps: Steps) -> bool:
    """Reports whether an earlier attempt may have reached this point, and ended before its running steps were recorded.

    The result is always False for a cancelled task.
    """
    attempt, history = steps.attempt, steps.history
    if history.cancellation is not None:
        return False
    if attempt.assignment.get("resumes") or attempt.assignment.get("attempt", 1) == 1:
        return False
    return bool(history.steps) and history.progress != math.inf


def _was_still_waiting(steps: Steps, block: Block) -> bool:
    """Reports whether no earlier run has got past the point at which this ending saga waits for its running steps."""
    if steps.park or steps.is_interrupted or steps.requests.owed or steps.sagas.has_met_cancellation:
        return False
    return not has_begun_to_compensate(block) and steps.find_next_recorded() is None and not steps.history.has_awaited_steps_later()
