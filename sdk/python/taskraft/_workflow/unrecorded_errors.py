"""Tracks the step errors that are missing from the history, and that a replay would therefore not get.

After such an error, a handler may raise another error, return, or call the step again. It must not start any other
work. The step could succeed in a replay, and the task would then have the effects of both code paths.
"""

from __future__ import annotations

from dataclasses import dataclass

from .._values.intentions import intention_in
from .._values.tracebacks import headline, is_permanent
from ..errors import CannotRun, Permanent, RetryAfter, Snooze, TaskraftError, Unwell
from .history import History, Json, Key
from .saga_block import Block

_CATCH = "Catch the error inside the step and return a value, or use StepPolicy(max_attempts=1).step and catch StepFailed."
_TIME = "Use StepPolicy(timeout=…).step and catch StepFailed, or taskraft.wait_for."


@dataclass
class UnrecordedError:
    """The failure of a step's last try, which the history does not contain."""

    step: str
    error: Exception | None  # the step's error, or None if a timeout of asyncio or anyio has cancelled the step
    block: Block | None  # the step's saga
    # The recorded steps and waits that the handler had not reached when the try failed. Reaching one of them proves
    # that an earlier run continued after the error.
    ahead: set[Key]
    failure: Json | None = None  # the fields with which a saga can record the error

    def explain(self, going_on: str) -> Exception:
        """Returns the error that ends the attempt when the handler tries to continue.

        `going_on` describes the new work.
        """
        if self.error is None:
            problem = f"step {self.step!r} was cancelled by an asyncio or anyio timeout, and may have had its effect"
            return Permanent(f"{problem}\nA replay would not time out, so the handler cannot go on to {going_on}. {_TIME}")
        if isinstance(intention_in(self.error), (RetryAfter, Snooze, CannotRun, Unwell)):
            return self.error
        problem = f"step {self.step!r} failed without a retry policy: {headline(self.error)}"
        kind = Permanent if is_permanent(self.error) else TaskraftError
        explained = kind(f"{problem}\nA replay would run it again, so the handler cannot go on to {going_on}. {_CATCH}")
        explained.__cause__ = self.error
        return explained


class UnrecordedErrors:
    """The unrecorded errors of one run of a handler. The caller must hold Steps.lock."""

    def __init__(self, history: History) -> None:
        self._history = history
        self.by_step: dict[str, UnrecordedError] = {}

    def add(self, step: str, error: Exception | None, block: Block | None, failure: Json | None = None) -> None:
        """Stores the failure of a try that has left no entry in the history."""
        self.by_step[step] = UnrecordedError(step, error, block, self._history.ahead(), failure)

    def find(self, next_step: str) -> UnrecordedError | None:
        """Finds an unrecorded step error that forbids the handler to start the step `next_step`.

        Pass "" for new work other than a step. Returns None if the work may start.
        """
        is_retry = next_step in self.by_step
        for one in list(self.by_step.values()):
            # A run with an earlier SDK release has continued after this error, so the replay may continue too.
            if not one.ahead.isdisjoint(self._history.asked):
                del self.by_step[one.step]
                continue
            # A failed saga prevents the step from running again, so the error is harmless.
            has_failed_saga = one.block is not None and one.block.closed
            if not has_failed_saga and (one.error is None or not is_retry):
                return one
        return None

    def find_timeout(self, block: Block | None) -> UnrecordedError | None:
        """Finds a step in the saga `block` that a timeout has cancelled. The saga cannot compensate such a step.

        If `block` is None, all sagas are searched. Returns None if there is no such step.
        """
        for one in self.by_step.values():
            if one.error is not None or one.block is None or not one.ahead.isdisjoint(self._history.asked):
                continue
            if block is None or block in one.block.outwards():
                return one
        return None

    def take_failures(self, block: Block) -> dict[str, Json]:
        """Removes the errors of a saga's steps, and returns the records to write for them, by step name."""
        found = [one for one in self.by_step.values() if one.block is not None and block in one.block.outwards()]
        for one in found:
            del self.by_step[one.step]
        return {one.step: one.failure for one in found if one.failure is not None}
