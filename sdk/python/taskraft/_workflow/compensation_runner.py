"""Runs a compensation as a step, and records its permanent failure (see compensations.py)."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import Callable
from typing import Any

from .. import _values as values
from .._core.feature import COMPENSATIONS
from .._values.tracebacks import is_permanent
from ..errors import Permanent
from .compensations import Compensation, compensation_of
from .history import FAILURE, NESTED, RUN, RUNS_AGAIN, Json, marker_name
from .state import Steps
from .step_records import record
from .step_runner import describe_try, run

# The most seconds for which a repeated compensation holds back the results of other branches. The compensation may be
# waiting for a lock that one of those branches holds.
HOLD_TIMEOUT = 10.0


async def compensate(steps: Steps, name: str, undo: functools.partial[Any], blocking: bool) -> str | None:
    """Runs a compensation as a step. Returns the description of its permanent failure, or None if it has succeeded."""
    marker = marker_name(name, RUNS_AGAIN)
    with steps.lock:
        is_late = steps.history.note_compensation(name, steps.is_sealed_nested)
    place = steps.history.positions.get((RUN, marker, 0))
    compensation = Compensation(is_late, has_place=place is not None)
    before = compensation_of.set(compensation)
    release: Callable[[], None] | None = None
    try:
        if place is not None and not blocking:
            await steps.replay().await_turn(place)
            if not steps.attempt._dry:  # a replay test skips the compensation, and lets the other branches continue
                release = _hold_later_results(steps, marker, place)
        await run(name, undo, None, blocking, discard=True)
    except Exception as e:
        if not is_permanent(e):
            raise
        result = compensation.fail(e)
        failure = steps.sagas.note_failed_compensation(name, e)
        with contextlib.suppress(Permanent):  # the other compensations have to run even if the history is full
            steps.check_name(name)
            if not (steps.attempt._dry or steps.park) and await steps.has_level(COMPENSATIONS, blocking):
                await _record_failed_compensation(steps, name, describe_try(e), result, blocking)
                if place is None:
                    await _mark_place(steps, marker, blocking)
        return failure
    finally:
        compensation_of.reset(before)
        if release is not None:
            release()
    return None


def _hold_later_results(steps: Steps, marker: str, place: int) -> Callable[[], None]:
    """Holds back the results after the position `place`, and returns a function that releases them."""

    def release() -> None:
        timer.cancel()
        with steps.lock:
            steps.unconfirmed.pop(marker, None)
        steps.notify()

    with steps.lock:
        steps.unconfirmed[marker] = place
    timer = asyncio.get_running_loop().call_later(HOLD_TIMEOUT, release)
    return release


async def _record_failed_compensation(steps: Steps, name: str, error: str, result: str, blocking: bool) -> None:
    """Records the failed try that tells a manual retry which steps to run again (see compensations.py).

    The try is marked as nested, so that every replay skips it.
    """
    index = steps.history.count_failures(name)
    latest = steps.history.find((FAILURE, name, index - 1))
    if latest is None or latest.get("result") != result:
        failure = {"name": name, "index": index, "error": error, "result": result}
        await _record_extra(steps, failure | {"content_type": values.CONTENT_TYPE + NESTED}, blocking)


async def _mark_place(steps: Steps, marker: str, blocking: bool) -> None:
    """Records the point at which the handler receives a compensation's failure, and waits until that point."""
    done = await _record_extra(steps, {"name": marker, "result": ""}, blocking)
    if not blocking:
        await steps.replay().await_turn(done["position"])


async def _record_extra(steps: Steps, step: Json, blocking: bool) -> Json:
    """Records an entry for which no space is reserved in the history."""
    with steps.lock:
        steps.history.count += 1
    with steps.running_step(step["name"]):
        return await record(steps, step, blocking)
