"""Ends a run of a handler with a restart, after checking that the restart neither loses nor repeats work."""

from __future__ import annotations

from typing import NoReturn

from ..errors import Parked
from . import replay_errors
from .history import CALL, FAILURE, RUN, Json, count_received, is_replayed, key_of
from .matching import stem
from .state import Steps


async def restart(steps: Steps, fields: Json, blocking: bool) -> NoReturn:
    """Ends the attempt with the API's Restart message, which gets the new input from `fields`.

    The new input is already fixed, so the restart does not wait for other branches to finish.
    """
    history, requests = steps.history, steps.requests
    if history.cancellation is not None:
        await steps.sagas.meet_cancellation(blocking)
    await steps.check_awaited(blocking)
    with steps.lock:
        cut_off = requests.find_in_progress()
    steps.keepable = False
    await steps.await_attempt(blocking)
    with steps.lock:
        disagreement = _find_disagreement(steps)
    if disagreement is not None:
        await steps.fail(disagreement, blocking)
    if cut_off is not None:
        await steps.fail(replay_errors.describe_in_progress(cut_off), blocking)
    if steps.sagas:
        await _finish_sagas(steps, blocking)
    if steps.sagas.failed_compensations:
        await steps.fail(steps.sagas.describe_failed_compensations(), blocking)
    warning = replay_errors.describe_abandoned(list(requests.unreplied.values()))
    if warning:
        steps.warn(warning)
    steps.failure = {"restart": {**fields, "received": history.received()}}
    steps.park = {"kind": "STEP_RESTART", "name": "restart"}
    raise Parked(steps.park)


async def _finish_sagas(steps: Steps, blocking: bool) -> None:
    """Compensates the sagas that the handler has left unfinished, and fails the task if another branch is in a saga.

    A saga that encloses the restart counts as completed.
    """
    sagas = steps.sagas
    if sagas.is_any_leaving:
        await steps.come_to_rest(blocking)
    if (compensation := sagas.find_other_branch()) is not None:
        await steps.fail(replay_errors.describe_open_saga(compensation), blocking)
    await sagas.compensate_interrupted(blocking)
    if steps.undo_error is not None:
        await steps.fail(steps.undo_error, blocking)


def _find_disagreement(steps: Steps) -> replay_errors.Disagreement | None:
    """Returns an error if the history shows that an earlier run continued past this restart, and otherwise None."""
    requests, left = steps.requests, steps.history.unreceived_signals()
    if requests.owed:
        return steps.owed_error()
    for request in (*requests.unreplied.values(), *left):
        if request.get("outcome_binding"):
            return replay_errors.describe_restart(request)
    return _find_handled_signal(steps, left) if left else None


def _find_handled_signal(steps: Steps, left: list[Json]) -> replay_errors.Disagreement | None:
    """Checks that the restart does not deliver a signal that an earlier run has already handled.

    `left` has the signals that this run has not received. Such a signal may have been handled if it is followed in the
    history by work that this run has not reached. Returns the error for such a signal, and otherwise None.
    """
    history = steps.history
    reached, unreached = _work_positions(steps)
    end = max(unreached.values(), default=-1)
    suspects = [signal for signal in left if history.positions[key_of(signal)] < end]
    if not suspects:
        return None
    received = count_received(history.steps, history.open.values())
    for signal in suspects:
        if signal.get("index", 0) < received[signal["name"]]:
            return (
                replay_errors.describe_restart(signal)
                if signal.get("answered")
                else replay_errors.describe_signal(signal, is_certain=True)
            )
    # The history does not show whether these signals were received, so guess from the steps that this run has not
    # reached. Such a step is harmless if new code has simply removed it. A step counts as removed if the handler has
    # reached a later step, and no reached step has the same name apart from numbers.
    is_beyond = end > max(reached.values(), default=-1)
    if is_beyond or not set(map(stem, reached)).isdisjoint(map(stem, unreached)):
        return replay_errors.describe_signal(suspects[0], is_certain=False)
    return None


def _work_positions(steps: Steps) -> tuple[dict[str, int], dict[str, int]]:
    """Returns two maps from names to positions: the steps and child tasks that this run has asked for, and the rest."""
    history = steps.history
    reached: dict[str, int] = {}
    unreached = {key[1]: len(history.steps) for key in history.open if key[0] == CALL and key not in history.asked}
    for position, step in enumerate(history.steps):
        key = (RUN, step["name"], 0) if step["kind"] == FAILURE else key_of(step)
        if key[0] not in (RUN, CALL) or not is_replayed(step):
            continue
        if key in history.asked:
            reached[key[1]] = position
        elif not steps.is_sealed_nested(step):
            unreached[key[1]] = position
    return reached, unreached
