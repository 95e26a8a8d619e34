"""Tracks the steps directly inside one outer step, across the tries of that step."""

from __future__ import annotations

from collections import deque

from .history import Json
from .unrecorded_errors import UnrecordedError

type Outcome = Json | Exception  # a step's record, or the error of its recorded final failure


class InnerSteps:
    """The steps inside an outer step that has not succeeded yet. The caller must hold Steps.lock."""

    def __init__(self) -> None:
        self.outcomes: list[tuple[str, Outcome]] = []  # the recorded outcomes that the running try has got, in order
        # The history of a run lacks the run's own records, so a later try gets them from here, as a replay would.
        self._earlier: dict[str, deque[Outcome]] = {}
        # The errors of the steps without a policy. A later try would run those steps again, so no other may follow them.
        self.unrecorded: dict[str, Exception] = {}
        self.refusal: Exception | None = None  # once a step is refused, the try raises this error instead of returning

    def begin_try(self) -> None:
        """Prepares a later try of the outer step. A failure that no success has followed gets new tries."""
        while self.outcomes and isinstance(self.outcomes[-1][1], Exception):
            self.outcomes.pop()
        for step, outcome in reversed(self.outcomes):
            self._earlier.setdefault(step, deque()).appendleft(outcome)
        self.outcomes, self.unrecorded, self.refusal = [], {}, None

    def take_earlier(self, step: str) -> Outcome | None:
        """Returns the outcome that the step has had in an earlier try, or None."""
        if not (left := self._earlier.get(step)):
            return None
        self.outcomes.append((step, left[0]))
        return left.popleft()

    def admit(self, step: str) -> None:
        """Raises if the step would follow the unrecorded error of another step."""
        if self.unrecorded.pop(step, None) is None and self.unrecorded:
            failed, error = next(iter(self.unrecorded.items()))
            self.refusal = UnrecordedError(failed, error, None, set()).explain(f"step {step!r}")
            raise self.refusal
