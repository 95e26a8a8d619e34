"""Runs an agent's output functions as steps."""

from __future__ import annotations

from typing import Any

from pydantic import ValidationError
from pydantic_ai import RunContext, exceptions

from .._workflow.history import Json
from .._workflow.state import current
from .._workflow.step_runner import StepPolicy
from ..errors import Permanent
from . import objects
from .operations import Body, Operation
from .runs import current_runs

_ERRORS_FOR_MODEL = (exceptions.ModelRetry, exceptions.ToolRetryError, exceptions.ToolFailed, ValidationError)


async def process_output(ctx: RunContext[Any], operation: str, function: Body, policy: StepPolicy) -> Any:
    """Runs an output function as a step, so that a replay does not call the function again.

    There are two exceptions, in which every replay calls the function: if it has steps or waits of its own, and if its
    result cannot be recorded.
    """
    steps, runs = current(), current_runs()
    # An earlier SDK version may have recorded the steps of an agent that runs inside the function.
    if runs.of(ctx).from_earlier_sdk:
        return await function()
    name = runs.step_name(operation, (ctx,))
    outcome: Json = {}  # the outcome has the key "returned" or the key "raised"

    async def call() -> Json:
        try:
            outcome["returned"] = await function()
        except _ERRORS_FOR_MODEL as e:
            outcome["raised"] = e
        # Ignore NotALeaf, which means that the function has steps of its own. It may be inside an exception group.
        except BaseException:
            if steps.leaves[name]:
                raise
        if not steps.leaves[name]:
            outcome.clear()
        try:
            return {key: objects.encode(value) for key, value in outcome.items()}
        except objects.UNRECORDABLE as e:
            steps.warn(f"the output function of step {name!r} runs again in every replay, because {e}")
            return {}

    steps.leaves[name] = True
    recorded = await Operation(name, call, policy, metered=ctx.usage).run()
    try:
        outcome = outcome or {key: objects.decode(value) for key, value in recorded.items()}
    except LookupError as e:
        raise Permanent(f"read what step {name!r} has left: {e}") from None
    if "raised" in outcome:
        raise outcome["raised"]
    return outcome["returned"] if outcome else await function()
