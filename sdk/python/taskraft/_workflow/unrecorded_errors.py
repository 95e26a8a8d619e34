"""The errors of steps that a replay would not get, because the history does not have them.

A handler may translate such an error, return, or call the step again. It must not go on to
anything else: in a replay the step could succeed, and both paths would have their effects.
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
    """The way in which a step's last try has ended."""

    step: str
    error: Exception | None  # None: a timeout of asyncio or anyio has cancelled the step
    block: Block | None  # the step's saga
    ahead: set[Key]  # History.ahead when the try ended
    failure: Json | None = None  # the fields with which a saga can record the error

    def explain(self, going_on: str) -> Exception:
        """Returns the error with which the attempt ends instead of going on."""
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
    """The unrecorded errors of one run of a handler. Steps.lock guards it."""

    def __init__(self, history: History) -> None:
        self._history = history
        self.by_step: dict[str, UnrecordedError] = {}

    def add(self, step: str, error: Exception | None, block: Block | None, failure: Json | None = None) -> None:
        """Notes that a try has ended without a record."""
        self.by_step[step] = UnrecordedError(step, error, block, self._history.ahead(), failure)

    def find(self, next_step: str) -> UnrecordedError | None:
        """Returns an error that keeps the handler from calling a step, or from doing anything else new if next_step is ""."""
        is_retry = next_step in self.by_step
        for one in list(self.by_step.values()):
            if not one.ahead.isdisjoint(self._history.asked):  # an earlier SDK has gone on from this error
                del self.by_step[one.step]
                continue
            has_failed_saga = one.block is not None and one.block.closed  # which keeps the step from running again
            if not has_failed_saga and (one.error is None or not is_retry):
                return one
        return None

    def find_timeout(self, block: Block | None) -> UnrecordedError | None:
        """Returns a step that a timeout has cancelled in a saga, which therefore cannot compensate it. None stands for any saga."""
        for one in self.by_step.values():
            if one.error is not None or one.block is None or not one.ahead.isdisjoint(self._history.asked):
                continue
            if block is None or block in one.block.outwards():
                return one
        return None

    def take_failures(self, block: Block) -> dict[str, Json]:
        """Removes the errors of a saga's steps, and returns their records by step."""
        found = [one for one in self.by_step.values() if one.block is not None and block in one.block.outwards()]
        for one in found:
            del self.by_step[one.step]
        return {one.step: one.failure for one in found if one.failure is not None}
