"""Waits for sleeps, child tasks and signals, on an event loop or on a thread."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Collection

from ..errors import Parked
from . import admission
from .context import inside
from .history import (
    BACKOFF,
    CALL,
    CANCELLATION,
    RUN,
    SIGNAL,
    SLEEP,
    Json,
    Key,
    Match,
    SignalWait,
    describe_changed_kind,
    is_marker,
    is_replayed,
    key_of,
    marker_name,
    park_of,
)
from .idle import Activity
from .replay import TWIN_TIMEOUT
from .saga_block import Compensating, awaiting_result, block_of
from .state import Steps


async def wait(steps: Steps, name: str, parks: list[Json], blocking: bool) -> list[Json]:
    """Starts sleeps, backoffs or calls of child tasks, and returns their steps once all of them have finished."""
    history, keys = steps.history, [key_of(p) for p in parks]
    missing = {k: p for k, p in zip(keys, parks, strict=True) if k not in history.positions}
    try:
        if missing:
            await _start(steps, name, missing, blocking)
        if not blocking:
            with contextlib.nullcontext() if missing else awaiting_result():
                await steps.replay().await_finished(keys)
        while key := next((k for k in missing if k not in history.positions), None):
            await _suspend_thread(steps, key, [])
    except asyncio.CancelledError:
        if blocking or not await _awaits_results_anyway(steps, keys):
            if not steps.park and not steps.attempt.stopping:
                _cancel_waits(steps, missing)
            raise
    done = [history.steps[history.positions[k]] for k in keys]
    for step in done:
        history.see(step)
        if history.cancellation is not None and _was_cancelled_with_task(steps, key_of(step)):
            steps.sagas.has_got_cancelled_child = True
        if is_replayed(step):
            steps.consume(step["name"])
    return done


def _cancel_waits(steps: Steps, keys: Collection[Key]) -> None:
    """Cancels the waits of a cancelled branch.

    If the branch's saga is ending, its running child tasks may finish their attempts, because the saga needs their
    outcomes.
    """
    here, is_saga_ending = block_of.get(), False
    with steps.lock:
        for block in () if here is None else here.outwards():
            if block.surrounds_lost_race():
                block.waits.difference_update(keys)  # the loser of a race is interrupted, even if the saga fails next
            else:
                is_saga_ending |= block.stopped or block.is_leaving
        for key in keys:
            steps.history.cancel(key, lets_finish=is_saga_ending and steps.sagas.reports_to_masters)


def _was_cancelled_with_task(steps: Steps, key: Key) -> bool:
    call = steps.history.find(key) if key[0] == CALL and steps.history.follows_cancellation(key) else None
    return call is not None and call.get("error", "").startswith("CANCELLED")


async def _awaits_results_anyway(steps: Steps, keys: list[Key]) -> bool:
    """Lets a cancelled branch receive the results of its finished child tasks, so that its saga can compensate them.

    Returns True once the branch may receive the results. Returns False if the cancellation should proceed without them.
    """
    calls = [steps.history.find(key) if key[0] == CALL else None for key in keys]
    if not all(calls) or all(call.get("error") for call in filter(None, calls)):
        return False
    with awaiting_result():
        if not await steps.sagas.lets_branch_take_result(is_replayed=True):
            return False
        await steps.replay().turn_despite_cancellation(max(steps.history.positions[key] for key in keys))
    return True


async def deliver(steps: Steps, step: Json, position: int, blocking: bool) -> Json:
    """Returns a step of an earlier attempt when its turn has come.

    A cancelled branch also receives the step if its saga has to compensate the step.
    """
    try:
        if not blocking:
            await steps.replay().await_turn(position)
    except asyncio.CancelledError:
        if not await steps.sagas.lets_branch_take_result(is_replayed=True):
            raise
        await steps.replay().turn_despite_cancellation(position)
    steps.history.see(step)
    return step


async def _start(steps: Steps, name: str, parks: dict[Key, Json], blocking: bool) -> None:
    """Checks that these waits may start, and queues the new ones for the next request to the masters."""
    history = steps.history
    if any(key[0] == CALL and not history.has(key) for key in parks):
        await steps.await_rejections(blocking)
    await _admit(steps, name, parks, blocking)
    with steps.lock:
        new = {k: p for k, p in parks.items() if not history.has(k)}
    for key in new:
        await check_kind_unchanged(steps, key, blocking)
    steps.reserve(name, len(new))
    with steps.lock:
        history.starts.update(new)


async def signal(steps: Steps, wait: SignalWait, blocking: bool) -> Json:
    """Returns the step of the next signal that can be decoded, or of the timeout."""
    history = steps.history
    wait.made = history.seen
    try:
        while True:
            if (block := block_of.get()) is not None and block.takes_no_signals:
                raise Compensating
            with steps.lock:
                (match,) = history.match([wait])
                if match.position is not None and (blocking or steps.replay().is_next(match.position)):
                    return steps.receive(match)
            if match.position is None:
                await _admit(steps, wait.name, [(SIGNAL, wait.name, 0)], blocking)
            if not blocking:
                return await steps.replay().signal(wait)
            await _suspend_thread(steps, None, [match])
    except asyncio.CancelledError:
        if not steps.park:
            history.cancel((SIGNAL, wait.name, 0))
        raise


async def _admit(steps: Steps, name: str, keys: Collection[Key], blocking: bool) -> None:
    """Registers waits with the enclosing sagas.

    Raises if the branch must not continue, for example in a failed saga.
    """
    block = block_of.get()
    if block is not None and not inside.get():
        with steps.lock:
            for each in block.outwards():
                each.waits.update(keys)
        if steps.history.compensates and not blocking:  # the replay first has to find all compensations
            await steps.replay().await_history_end()
        if block.closed:
            raise Compensating
    # Whether the SDK has created these waits for its own purposes, rather than the handler.
    is_own = all(kind in (RUN, BACKOFF) or is_marker(each) for kind, each, _ in keys)
    if steps.sagas and not is_own and not blocking:
        await steps.sagas.await_ending()
    is_closed_backoff = steps.history.cancellation is not None and any(kind == BACKOFF for kind, _, _ in keys)
    if not is_own or (is_closed_backoff and name not in steps.sagas.repeats):
        await admission.check(steps, f"the wait for {name!r}", blocking)


async def check_kind_unchanged(steps: Steps, key: Key, blocking: bool) -> None:
    """Fails the task if new code has turned a recorded step into a child task, or the other way round.

    A handler may also use one name for both a step and a child task. The task therefore continues if another branch
    reaches the recorded entry in time.
    """
    history = steps.history
    if (other := history.find_unclaimed_twin(key)) is None:
        return
    if not blocking:
        await steps.replay().await_twin(other)
        return
    with steps.lock:
        alone = threading.get_ident() == steps.thread
        if not steps.lock.wait_for(lambda: other in history.asked, 0 if alone else TWIN_TIMEOUT):
            steps.abort(describe_changed_kind(other))
            raise Parked(steps.park or {})


async def catch_up(steps: Steps, name: str, note: str, blocking: bool) -> None:
    """Suspends the task briefly to synchronize with the masters.

    The masters learn which waits the handler has cancelled, and the handler learns which waits have finished. The
    suspension is recorded as a sleep of zero seconds with the name "NAME (NOTE)".
    """
    with steps.lock:
        key = steps.history.claim_marker(SLEEP, name, note)
    with steps.suspending_promptly():
        await wait(steps, name, [park_of(key) | {"patience": "0s"}], blocking)


async def apply_cancels(steps: Steps, name: str, blocking: bool) -> bool:
    """Tells the masters about cancelled child tasks before a step starts. Returns True if that suspended the task.

    A cancelled child must not keep running while the step undoes its work. The child may also have succeeded in the
    meantime.
    """
    with steps.lock:
        cancelled = any(key[0] == CALL for key in steps.history.cancels) and not inside.get()
    if cancelled:
        await catch_up(steps, name, "after cancelling", blocking)
    return cancelled


async def report_closed_sagas(steps: Steps, name: str, blocking: bool) -> bool:
    """Tells the masters before a step that this child task has left its last saga. Returns True if it did so.

    Otherwise, a cancellation would make the masters interrupt the step in order to compensate, with nothing to undo.

    The report costs a brief suspension. Each step causes at most one, because other branches could keep opening new
    sagas.
    """
    history = steps.history
    if CANCELLATION not in history.cancels or not steps.attempt.assignment.get("is_child") or inside.get() or steps.is_interrupted:
        return False
    if history.find((SLEEP, marker_name(name, "checking waits"), 0)) is not None:
        return False
    await catch_up(steps, name, "checking waits", blocking)
    return True


async def _suspend_thread(steps: Steps, key: Key | None, signals: list[Match]) -> None:
    """Suspends the task from blocking code.

    If the handler stays in memory, this function returns when the task is resumed. Otherwise it raises Parked.
    """
    suspension = steps.suspension
    # A replay test runs no new step, and waits instead. Do not insist on a recorded rejection then, because the
    # rejection may depend on the skipped step's error.
    is_skipped_step = key is not None and key[0] == RUN
    if not is_skipped_step:
        await steps.await_rejections(blocking=True)
    with steps.lock:
        steps.keepable &= threading.get_ident() == steps.thread  # Waits on several threads have no recorded order.
        if suspension.kept:
            await steps.await_attempt(blocking=True)
            return
    if steps.running:
        await suspension.flush(blocking=True)
    prepared = suspension.advised_keep_time and not inside.get() and await suspension.prepare(blocking=True)
    with steps.lock:
        steps.lock.wait_for(lambda: not steps.running or bool(inside.get()))
        if prepared and suspension.keep(signals, Activity.IDLE):
            suspension.block()
            return
        suspension.unwind(key, signals)
    raise Parked(steps.park or {})
