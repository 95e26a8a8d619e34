"""What becomes of a task when its handler has ended."""

from __future__ import annotations

import asyncio
import base64
import json
import time
from typing import TYPE_CHECKING, Any, NamedTuple

from .. import _values as values
from .._core.durations import duration
from .._values.intentions import intention_in
from .._values.tracebacks import MAX_ERROR, cut, describe, is_permanent
from .._workflow.failed_steps import Try
from .._workflow.replay_errors import Disagreement
from ..errors import CannotRun, Permanent, RetryAfter, Snooze, Stopped, Unwell
from .attempt import Attempt

if TYPE_CHECKING:
    from ..sealed import Keys

_YEAR = 364 * 86400.0


class Report(NamedTuple):
    """An item of one of the lists in POST /v1/workers/{id}:report."""

    to: str  # completions, failures or releases
    body: dict[str, Any]

    @property
    def size(self) -> int:
        """How many bytes of results and payloads it has, in base64."""
        if self.to == "completions":
            return len(self.body.get("result", ""))
        waits = self.body.get("suspend") or self.body.get("restart")
        return len(json.dumps(waits)) if waits else 0


def returned(attempt: Attempt, value: Any, keys: Keys | None = None) -> Report:
    """The handler returned a value. Raises Permanent if it cannot be encoded."""
    if attempt.steps.failure:  # a middleware has caught what should have ended it
        return parked(attempt)
    body = _name(attempt)
    if attempt.steps.receipts:
        body["signals"] = attempt.steps.receipts
    data, content_type = b"", ""
    if value is not None:  # nothing is what every language reads as its empty value
        try:
            secrets = keys is not None and keys.seals_results_of(attempt)
            data, content_type = attempt.handler.encode_result(value, secrets), values.CONTENT_TYPE
        except (TypeError, ValueError) as e:
            raise Permanent(f"the result cannot be sent: {e if keys is None else values.WITHHELD}") from None
    if keys is not None:
        data, content_type = keys.seal_result(attempt, data, content_type)
    if content_type:
        body["result"] = base64.b64encode(data).decode()
        body["content_type"] = content_type
    return Report("completions", body)


def raised(attempt: Attempt, error: BaseException) -> Report:
    """The handler raised an exception."""
    report = _classify(attempt, error)
    if "error" in report.body and "snooze" not in report.body:
        failed_steps = attempt.steps.failed_steps
        report.body.update(step_fields(attempt._timed_out_in or (failed_steps.culprit(error) if failed_steps else None)))
    return report


def step_fields(culprit: Try | None) -> dict[str, Any]:
    """Returns the fields of a Failure that name the step in which it happened."""
    return {} if culprit is None else {"step": culprit.name, "step_elapsed": duration(time.monotonic() - culprit.began)}


def _classify(attempt: Attempt, error: BaseException) -> Report:
    if attempt.steps.has_compensated:  # the masters make the task CANCELLED, or DEAD for a deadline
        return Report("completions", _name(attempt))
    if isinstance(attempt.steps.error, Disagreement):
        return failed(attempt, str(attempt.steps.error), permanent=True, elsewhere=True)
    intention = intention_in(error)
    plain = intention is error
    if is_permanent(error):
        return failed(attempt, describe(error, plain), permanent=True)
    if attempt.steps.failure and not attempt.steps.must_release:
        return parked(attempt)
    if attempt._stopping in ("draining", "lost"):  # it did not fail by itself
        return released(attempt)
    if isinstance(intention, Snooze):
        hold = {"hold": f"HOLD_{intention._hold.upper()}"} if intention._hold else {}
        return failed(attempt, describe(error, plain), snooze=True, retry_after=_wait(intention.seconds), **hold)
    if isinstance(intention, RetryAfter):
        delay = {} if intention.seconds is None else {"retry_after": _wait(intention.seconds)}
        return failed(attempt, describe(error, plain), **delay)
    if isinstance(intention, CannotRun):
        return released(attempt, "CANNOT_RUN", str(intention))
    if isinstance(intention, Unwell):
        return released(attempt, "UNWELL", str(intention))
    if isinstance(error, (asyncio.CancelledError, Stopped)):
        return failed(attempt, attempt._stopping or "the handler cancelled itself")
    return failed(attempt, describe(error))


def failed(attempt: Attempt, error: str, **more: Any) -> Report:
    """The attempt failed, with what a Failure may have besides its error."""
    if attempt.steps.has_failed_compensations and more.get("permanent"):
        error = attempt.steps.sagas.format_task_error(error)
    return Report("failures", {**_name(attempt), "error": cut(error, MAX_ERROR), **more})


def parked(attempt: Attempt) -> Report:
    """The handler waits for something, and starts again when that is there."""
    return Report("failures", {**_name(attempt), **(attempt.steps.failure or {})})


def suspended(attempt: Attempt, suspend: dict[str, Any]) -> Report:
    """The handler waits for something, and may be kept alive."""
    return Report("failures", {**_name(attempt), "suspend": suspend})


def note_outcome(attempt: Attempt, report: Report, outcome: str) -> None:
    """Stops a kept handler if the masters have rejected its suspension."""
    if outcome not in ("ACCEPTED", "DUPLICATE") and "handler" in report.body.get("suspend", ()):
        attempt.stop("lost")


def released(attempt: Attempt, reason: str = "", detail: str = "") -> Report:
    """The task goes to another worker, and no attempt is counted."""
    body = _name(attempt)
    if reason:
        body.update(reason=reason, detail=cut(detail, 1024))
    return Report("releases", body)


def _name(attempt: Attempt) -> dict[str, Any]:
    return {"task": attempt.assignment["task"], "fence": attempt.assignment["fence"]}


def _wait(seconds: float) -> str:
    return duration(min(max(seconds, 0.001), _YEAR))
