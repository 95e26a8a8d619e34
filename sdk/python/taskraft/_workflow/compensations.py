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

_MAX_LISTED_STEPS = 256

# The compensation that the running code is inside.
compensation_of: contextvars.ContextVar[Compensation | None] = contextvars.ContextVar("taskraft_undo", default=None)


@dataclass(eq=False)
class Compensation:
    """One call of a compensation."""

    is_late: bool  # whether the call runs in the middle of a replay (see History.note_compensation)
    has_place: bool  # whether an earlier run has marked the point at which the compensation failed
    # The inner steps that have raised their recorded final failures, in order.
    _failed_steps: list[str] = field(default_factory=list)
    _failures_before_success: int = 0  # the length of _failed_steps when an inner step last succeeded
    _has_last_step_failed: bool = False

    def note_failure(self, step: str) -> None:
        """Notes that an inner step raises its recorded final failure."""
        self._failed_steps.append(step)

    def note_end(self, has_failed: bool) -> None:
        """Notes that an inner step has returned, or has raised any error."""
        self._has_last_step_failed = has_failed
        if not has_failed:
            self._failures_before_success = len(self._failed_steps)

    def encode_failure(self) -> str:
        """Returns the result field of the compensation's failed try. All SDKs write the same format.

        If the last inner step has failed, the failures before the last success are not listed, because that success may
        be a fallback that has replaced them. Otherwise the compensation has raised by itself, and any failure may be
        the reason.
        """
        first = self._failures_before_success if self._has_last_step_failed else 0
        names = list(dict.fromkeys(self._failed_steps[first:]))
        return base64.b64encode("\0".join(["compensation", *names[:_MAX_LISTED_STEPS]]).encode()).decode()
