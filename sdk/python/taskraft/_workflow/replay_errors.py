"""Builds the errors for a replay that contradicts its history, for example by rejecting a request that was answered.

The module also builds the errors for restarts and cancellations that would lose work. A `succeeded` argument lists the
steps that failed before a rejection in an earlier run, but have a result now (see reruns.py).
"""

from __future__ import annotations

from ..errors import Permanent
from .history import Json

ANSWERED, REJECTED = "REQUEST_ANSWERED", "REQUEST_REJECTED"

_RESTORE = "restore the old code for this task"
_VALIDATE = f"{_RESTORE}, or decide in validate"


class Disagreement(Permanent):
    """Fails an attempt whose code contradicts the history.

    Other workers may run another version of the code, so they get to try the task before it fails permanently.
    """


def describe_reply(request: Json, reply: str, succeeded: list[str]) -> Disagreement | None:
    """Returns the error for a reply that contradicts the request's recorded outcome, or None if the two agree.

    Answer values and rejection reasons are not compared, because they may contain the current time.
    """
    recorded = request.get("outcome")
    if recorded == ANSWERED and reply == REJECTED:
        return _describe(request, "was answered, but this replay rejects it", _VALIDATE)
    if recorded == REJECTED and reply == ANSWERED:
        return _describe(request, "was rejected, but this replay answers it", _remedy_for_rejection(succeeded))
    return None


def describe_restart(request: Json) -> Disagreement:
    """Returns the error for a restart that would deliver an answered request again, and rerun its steps with new keys."""
    return _describe(request, "was answered, but this replay restarts before it", _RESTORE)


def describe_owed(request: Json, succeeded: list[str]) -> Disagreement:
    """Returns the error for a replay that carries on with a request that an earlier run rejected."""
    return _describe(request, "was rejected, but this replay continues with it", _remedy_for_rejection(succeeded))


def describe_signal(signal: Json, is_certain: bool) -> Disagreement:
    """Returns the error for a restart that would deliver a signal again, although steps have followed the signal.

    `is_certain` is false if the history only suggests that an earlier run has handled the signal.
    """
    was = "was" if is_certain else "may have been"
    return _describe(signal, f"{was} handled, but this replay restarts before it", _RESTORE, noun="signal")


def describe_in_progress(request: Json) -> Permanent:
    """Returns the error for a restart while another branch works on a request. The new input would lack that work."""
    subject = f'request "{request["name"]}" number {request.get("index", 0) + 1}'
    problem = f"another branch has begun to carry out {subject}, and has not answered it"
    return Permanent(f"restart: {problem}: wait for all branches before a restart")


def describe_open_saga(compensation: str) -> Permanent:
    """Returns the error for a restart that would lose the compensations of another branch."""
    problem = f"another branch is inside a saga, whose compensation {compensation!r} would be forgotten"
    return Permanent(f"restart: {problem}: wait for all branches before a restart, or cancel them")


def describe_unreached(name: str) -> Disagreement:
    """Returns the error for a cancelled task whose replay stops short of the recorded step `name`.

    Such a replay may not have added all of its compensations.
    """
    problem = f"the task was cancelled, but this replay does not get to {name!r}, and may lack compensations"
    return Disagreement(f"{problem}: {_RESTORE} and retry it, or undo its work by hand")


def describe_abandoned(requests: list[Json]) -> str | None:
    """Returns the warning for a restart that leaves these requests without a reply.

    Returns None if no sender is waiting for a reply.
    """
    names = sorted({request["name"] for request in requests if request.get("request_id") and not request.get("answered")})
    if not names:
        return None
    return f"the handler restarts without answering the requests {names} that it has received: wait for all branches before a restart"


def _remedy_for_rejection(succeeded: list[str]) -> str:
    """Returns advice for a replay that does not repeat a rejection.

    Even unchanged code can diverge in this way, if a step in `succeeded` had failed before the rejection.
    """
    if not succeeded:
        return f"{_VALIDATE}; if a failed step led to the rejection, give that step a retry policy"
    names = " or ".join(f'"{name}"' for name in succeeded[-3:])
    return f"step {names} had failed and has now succeeded, so give that step a retry policy; if the code has changed, {_VALIDATE}"


def _describe(request: Json, problem: str, remedy: str, noun: str = "request") -> Disagreement:
    return Disagreement(f'{noun} "{request["name"]}" number {request.get("index", 0) + 1} {problem}: {remedy}')


def describe_work_after_saga(name: str) -> Permanent:
    """Returns the error for a child task that was cancelled too late to undo its completed saga.

    The step `name` has already finished after the saga. The parent gets no result, so it cannot undo the work either.
    """
    problem = f'the child task was cancelled after its saga had completed and "{name}" had ended, so nothing has undone its work'
    return Permanent(f"{problem}: check its steps, and undo them by hand")


def describe_saga_in_step(step: str, is_in_compensation: bool) -> Permanent:
    """Returns the error for a saga inside a step. A cancelled task does not run the step, so the saga could not compensate."""
    if is_in_compensation:
        return Permanent(f"a saga starts inside a compensation, in {step!r}: call its steps there without a saga, and retry the task")
    problem = f"a saga starts inside step {step!r}, where a cancellation could not undo it"
    return Permanent(f"{problem}: start the saga outside the step, or in a child task, and retry the task")
