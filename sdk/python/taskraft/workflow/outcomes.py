"""The errors for a replay that contradicts what the sender of a request was told."""

from __future__ import annotations

from ..errors import Permanent
from .history import Json

ANSWERED, REJECTED = "REQUEST_ANSWERED", "REQUEST_REJECTED"

_RESTORE = "restore the old code for this task"
_VALIDATE = f"{_RESTORE}, or decide in validate"


class Disagreement(Permanent):
    """Fails an attempt whose code contradicts the history. Other workers may have other code, so they try first."""


def of_reply(request: Json, reply: str) -> Disagreement | None:
    """Compares a reply with the recorded outcome. Values and reasons may differ, because they may contain the time."""
    recorded = request.get("outcome")
    if recorded == ANSWERED and reply == REJECTED:
        return _describe(request, "was answered, but this replay rejects it", _VALIDATE)
    if recorded == REJECTED and reply == ANSWERED:
        # Unchanged code can get here too, because a replay runs a failed step again unless its failure is recorded.
        remedy = f"{_VALIDATE}; if a failed step led to the rejection, give that step a retry policy"
        return _describe(request, "was rejected, but this replay answers it", remedy)
    return None


def of_restart(request: Json) -> Disagreement:
    """Describes a restart that would deliver an answered request again, whose steps would then have new keys."""
    return _describe(request, "was answered, but this replay restarts before it", _RESTORE)


def of_unreplied(requests: list[Json]) -> Disagreement | None:
    """Describes a rejection that a replay test has not repeated. It runs no step, so it cannot reach an answer behind a new one."""
    for request in requests:
        if request.get("outcome_binding") and request.get("outcome") == REJECTED:
            return _describe(request, "was rejected, but this replay continues with it", _VALIDATE)
    return None


def describe_abandoned(requests: list[Json]) -> str | None:
    """Returns the warning for a restart while the handler has these requests in hand."""
    names = sorted({request["name"] for request in requests if request.get("request_id") and not request.get("answered")})
    if not names:
        return None
    return f"the handler restarts without answering the requests {names} that it has received: wait for all branches before a restart"


def _describe(request: Json, problem: str, remedy: str) -> Disagreement:
    return Disagreement(f'request "{request["name"]}" number {request.get("index", 0) + 1} {problem}: {remedy}')
