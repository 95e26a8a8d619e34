"""Sends the outcome of a step to the masters, and opens a recorded result."""

from __future__ import annotations

import asyncio
import base64
import functools
import sys
from concurrent.futures import Future

from .._core.io_waits import settle
from .._transport.background import OnCancel
from ..errors import Permanent, Stopped
from .context import inside
from .history import Json
from .saga_block import Compensating, block_of
from .state import Steps


def check_branch(steps: Steps, blocking: bool) -> None:
    """Raises if the running branch must not continue.

    That is the case if its saga or its handler has failed, or if the attempt has to stop.
    """
    if inside.get():
        return
    # Cleanup code, which runs while an exception is being handled, may continue.
    if steps.attempt._stopping and steps.is_interrupted and sys.exc_info()[1] is None:
        raise Stopped(steps.attempt.stopping) if blocking else asyncio.CancelledError
    if (block := block_of.get()) is not None and block.closed:
        raise Compensating
    if not blocking and steps.replay().orphaned:
        raise asyncio.CancelledError


def open_result(steps: Steps, step: Json) -> tuple[bytes, str]:
    """Returns the decrypted result of a step, and its content type."""
    data, content_type = base64.b64decode(step.get("result", "")), step.get("content_type", "")
    if steps.keys is None:
        return data, content_type
    return steps.keys.open("result", steps.attempt.queue, steps.attempt.kind, data, content_type)


async def record(steps: Steps, step: Json, blocking: bool) -> Json:
    """Records a step, and returns it with its position.

    The wait for the masters continues even if the caller is cancelled.
    """
    done, answer = steps.record(step)
    await await_confirmation(steps, step["name"], answer, blocking)
    return done


async def mark(steps: Steps, marker: Json, blocking: bool) -> None:
    """Records a marker, which is a step that the SDK adds to the history for itself.

    In the history, the marker follows all failures that the handler has received so far.
    """
    failures = steps.history.failures
    with steps.running_step(marker["name"]):
        _, answer = steps.record(marker)
        steps.last_marker = failures, answer
        await await_confirmation(steps, marker["name"], answer, blocking)
    steps.history.marked_failures = max(steps.history.marked_failures, failures)


async def await_confirmation(steps: Steps, name: str, answer: Future[str], blocking: bool) -> None:
    """Waits for the masters' response to a step, and raises the matching error unless the step is recorded."""
    outcome = await outcome_of(steps, answer, blocking)
    if steps.saga_steps.postpones(outcome):
        if inside.get():
            return
        await steps.saga_steps.await_running(blocking)
    steps.confirm(name, outcome)


async def outcome_of(steps: Steps, answer: Future[str], blocking: bool, on_cancel: OnCancel | None = None) -> str:
    """Waits for the masters' response to a step, and returns it.

    If the caller is cancelled, this function calls `on_cancel`, and still waits for the response before it re-raises.
    """
    if blocking:
        return steps.result(answer)
    if answer.done():
        return answer.result()
    loop = asyncio.get_running_loop()
    answered: asyncio.Future[None] = loop.create_future()
    answer.add_done_callback(functools.partial(_wake, loop, answered))  # cheaper than a shield around wrap_future
    try:
        await answered
        return answer.result()
    except asyncio.CancelledError:
        ended = asyncio.wrap_future(answer)
        if on_cancel is not None:
            await on_cancel(ended)
        await asyncio.wait([ended])
        raise


def _wake(loop: asyncio.AbstractEventLoop, waiter: asyncio.Future[None], _: Future[str]) -> None:
    if not loop.is_closed():
        loop.call_soon_threadsafe(settle, waiter, None)


def unreadable(step: Json, why: ValueError) -> Permanent:
    """Returns the error for a recorded result that does not fit its type."""
    return Permanent(f"read what step {step['name']!r} has left: {why}")
