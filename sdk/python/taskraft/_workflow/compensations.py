"""Tracks the steps inside a compensation, so that a manual retry can run the compensation again.

The masters keep a step's recorded failure if other work has started after it. A compensation that has failed through
such a step would therefore fail after every retry. To prevent that, the SDK records a failed try of the compensation
that lists the inner steps to run again.

Every replay calls a failed compensation again, and a manual retry drops its failed try. The SDK therefore also records a
marker, which keeps the compensation's place in the history. A replay repeats the compensation at that place, and holds
back later results meanwhile. Otherwise the compensation's branch could lose a race that it has won.
"""

from __future__ import annotations

import base64
import contextvars
from dataclasses import dataclass, field
from itertools import islice

from .._values.tracebacks import find_permanent

_MAX_LISTED_STEPS = 256

# The compensation that the running code is inside.
compensation_of: contextvars.ContextVar[Compensation | None] = contextvars.ContextVar("taskraft_undo", default=None)


@dataclass(eq=False)
class Compensation:
    """One call of a compensation."""

    is_late: bool  # whether the call runs in the middle of a replay (see History.note_compensation)
    has_place: bool  # whether an earlier run has marked the point at which the compensation failed
    # The inner steps that have raised their recorded final failures, in order, with those errors.
    _failed_steps: list[tuple[str, Exception]] = field(default_factory=list)
    _failures_before_success: int = 0  # the length of _failed_steps when an inner step last succeeded

    def note_failure(self, step: str, error: Exception) -> None:
        """Notes that an inner step raises its recorded final failure."""
        self._failed_steps.append((step, error))

    def note_success(self) -> None:
        """Notes that an inner step has returned."""
        self._failures_before_success = len(self._failed_steps)

    def describe_failure(self, error: Exception) -> tuple[str, str]:
        """Returns the result field of the compensation's failed try, and advice to append to the text of its error.

        A manual retry keeps the failures that a success has followed, because that may be a fallback, unless the
        compensation has raised their errors. They are listed after an empty name. All SDKs write the same format.
        """
        reason = find_permanent(error)
        repeated: dict[str, None] = {}
        kept: dict[str, None] = {}
        for i, (step, failure) in enumerate(self._failed_steps):
            is_repeated = i >= self._failures_before_success or find_permanent(failure) is reason
            (repeated if is_repeated else kept)[step] = None
        fields = ["compensation", *islice(repeated, _MAX_LISTED_STEPS)]
        advice = ""
        if kept:
            fields += ["", *islice(kept, _MAX_LISTED_STEPS)]
            advice = (
                f" (step {next(iter(kept))!r} stays failed, because a later step has succeeded: "
                "if that was no fallback, retry the task from the failed step)"
            )
        return base64.b64encode("\0".join(fields).encode()).decode(), advice
