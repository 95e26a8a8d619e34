"""Decides which steps of a saga have to run again because a crash may have interrupted them.

An attempt is cut off if a crash, a shutdown or a timeout ends it. A step that was running then may have had its effect
without being recorded. Running such a step again is called a repeat.

For example, a saga runs "hotel" and "flight" concurrently. The failure of "flight" is recorded, and the worker crashes
while "hotel" is running. A replay receives the failure first, and would normally never start "hotel". The hotel may be
booked, however. The replay therefore runs "hotel" again with the same step key, and then compensates it. The same
applies if the saga loses a race.

A repeat is needed only if the first run was still waiting for the step. The only evidence for that is that the history
has no later entries. For that reason, no branch starts new work while an ending saga waits for its steps.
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
    BRANCH_CANCELLED = enum.auto()  # the step's branch is cancelled, and receives the cancellation after the step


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
    """Finds out whether a saga's unrecorded step has to run again because a crash may have interrupted it.

    The function waits until the replay has got far enough to tell. It returns the reason for running the step again, or
    None for an ordinary new step. Only async code calls this function. `is_before_cancellation` is the result of
    precedes_cancellation.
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
    """Reports whether the history may lack steps because an earlier attempt ended while they were running.

    The result is always False for a cancelled task.
    """
    attempt, history = steps.attempt, steps.history
    if history.cancellation is not None:
        return False
    if attempt.assignment.get("resumes") or attempt.assignment.get("attempt", 1) == 1:
        return False
    return bool(history.steps) and history.progress != math.inf


def _was_still_waiting(steps: Steps, block: Block) -> bool:
    """Reports whether earlier runs ended while this saga was still waiting for its running steps.

    A saga waits for those steps before it compensates. If an earlier run got past that wait, no step was interrupted.
    """
    if steps.park or steps.is_interrupted or steps.requests.owed or steps.sagas.has_met_cancellation:
        return False
    return not has_begun_to_compensate(block) and steps.find_next_recorded() is None and not steps.history.has_awaited_steps_later()
