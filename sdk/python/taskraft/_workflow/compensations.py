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
    # For each inner step that is running or has succeeded, the length of _failed_steps at its start.
    _failures_at_start: dict[str, int] = field(default_factory=dict)
    _error: Exception | None = None  # the compensation's permanent failure

    def note_start(self, step: str) -> None:
        """Notes that the compensation calls an inner step."""
        self._failures_at_start[step] = len(self._failed_steps)

    def note_error(self, step: str) -> None:
        """Notes that an inner step raises any error."""
        self._failures_at_start.pop(step, None)

    def note_failure(self, step: str, error: Exception) -> None:
        """Notes that an inner step raises its recorded final failure."""
        self._failed_steps.append((step, error))

    def check_running(self) -> None:
        """Raises if the compensation has failed. A branch that it has left behind must then start no fallback."""
        if self._error is not None:
            raise self._error

    def fail(self, error: Exception) -> str:
        """Notes the compensation's permanent failure, and returns the result field of its failed try.

        A manual retry keeps a failure after which a step has started that has not failed, because that may be a
        fallback, unless the compensation has raised that failure again. The kept steps are listed after an empty name.
        All SDKs write the same format.
        """
        self._error, reason = error, find_permanent(error)
        members = error.exceptions if isinstance(error, ExceptionGroup) else ()
        handled = max(self._failures_at_start.copy().values(), default=0)
        repeated: dict[str, None] = {}
        kept: dict[str, None] = {}
        for i, (step, failure) in enumerate(self._failed_steps):
            is_repeated = i >= handled or failure is reason or failure in members
            (repeated if is_repeated else kept)[step] = None
        fields = ["compensation", *islice(repeated, _MAX_LISTED_STEPS)]
        if kept:
            fields += ["", *islice(kept, _MAX_LISTED_STEPS)]
        return base64.b64encode("\0".join(fields).encode()).decode()
