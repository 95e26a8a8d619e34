"""The errors for a replay that contradicts what the sender of a request was told."""

from __future__ import annotations

from ..errors import Permanent
from .history import Json

ANSWERED, REJECTED = "REQUEST_ANSWERED", "REQUEST_REJECTED"

_RESTORE = "restore the old code for this task"
_VALIDATE = f"{_RESTORE}, or decide in validate"


class Disagreement(Permanent):
    """Fails an attempt whose code contradicts the history. Other workers may have other code, so they try first."""


def of_reply(request: Json, reply: str, succeeded: list[str]) -> Disagreement | None:
    """Compares a reply with the recorded outcome. Values and reasons may differ, because they may contain the time."""
    recorded = request.get("outcome")
    if recorded == ANSWERED and reply == REJECTED:
        return _describe(request, "was answered, but this replay rejects it", _VALIDATE)
    if recorded == REJECTED and reply == ANSWERED:
        return _describe(request, "was rejected, but this replay answers it", _remedy_for_rejection(succeeded))
    return None


def of_restart(request: Json) -> Disagreement:
    """Describes a restart that would deliver an answered request again, whose steps would then have new keys."""
    return _describe(request, "was answered, but this replay restarts before it", _RESTORE)


def of_owed(request: Json, succeeded: list[str]) -> Disagreement:
    """Describes a run that cannot get to a recorded rejection without doing something new."""
    return _describe(request, "was rejected, but this replay continues with it", _remedy_for_rejection(succeeded))


def of_signal(signal: Json, is_certain: bool) -> Disagreement:
    """Describes a restart that would deliver a signal again, although steps have followed it."""
    was = "was" if is_certain else "may have been"
    return _describe(signal, f"{was} handled, but this replay restarts before it", _RESTORE, noun="signal")


def of_cut_off(request: Json) -> Permanent:
    """Describes a restart whose input would lack what another branch is doing for a request."""
    subject = f'request "{request["name"]}" number {request.get("index", 0) + 1}'
    problem = f"another branch has begun to carry out {subject}, and has not answered it"
    return Permanent(f"restart: {problem}: wait for all branches before a restart")


def of_open_saga(compensation: str) -> Permanent:
    """Describes a restart that would forget the compensations of another branch."""
    problem = f"another branch is inside a saga, whose compensation {compensation!r} would be forgotten"
    return Permanent(f"restart: {problem}: wait for all branches before a restart, or cancel them")


def of_unreached(name: str) -> Disagreement:
    """Describes a cancelled task whose replay needs something new before it has found all compensations."""
    problem = f"the task was cancelled, but this replay does not get to {name!r}, and may lack compensations"
    return Disagreement(f"{problem}: {_RESTORE} and retry it, or undo its work by hand")


def describe_abandoned(requests: list[Json]) -> str | None:
    """Returns the warning for a restart while the handler has these requests in hand."""
    names = sorted({request["name"] for request in requests if request.get("request_id") and not request.get("answered")})
    if not names:
        return None
    return f"the handler restarts without answering the requests {names} that it has received: wait for all branches before a restart"


def _remedy_for_rejection(succeeded: list[str]) -> str:
    """succeeded has the steps that had failed before a rejection, and have a result now. Unchanged code gets here through them."""
    if not succeeded:
        return f"{_VALIDATE}; if a failed step led to the rejection, give that step a retry policy"
    names = " or ".join(f'"{name}"' for name in succeeded[-3:])
    return f"step {names} had failed and has now succeeded, so give that step a retry policy; if the code has changed, {_VALIDATE}"


def _describe(request: Json, problem: str, remedy: str, noun: str = "request") -> Disagreement:
    return Disagreement(f'{noun} "{request["name"]}" number {request.get("index", 0) + 1} {problem}: {remedy}')


def of_work_after_saga(name: str) -> Permanent:
    """Describes a cancelled child task whose completed saga neither it nor its parent can undo."""
    problem = f'the child task was cancelled after its saga had completed and "{name}" had ended, so nothing has undone its work'
    return Permanent(f"{problem}: check its steps, and undo them by hand")
