"""Finds the step whose error has failed an attempt.

Such a step leaves no entry in the history, so the attempt's report has to name the step.
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

MAX_STORED_ERRORS = 16  # the most step errors that one run of a handler stores
MAX_CAUSES = 100  # the most exceptions that are searched in the chain of one error


class Try(NamedTuple):
    """One call of a step's function."""

    name: str
    began: float  # the start time, on the monotonic clock


class _FailedTry(NamedTuple):
    culprit: Try
    outer: str  # the name of the enclosing step, or ""
    error: BaseException


class FailedSteps:
    """The latest step errors that the history does not contain. This class is thread-safe."""

    def __init__(self) -> None:
        self._failed: deque[_FailedTry] = deque(maxlen=MAX_STORED_ERRORS)

    def add(self, failed: Try, outer: str, error: BaseException) -> None:
        """Stores the error of a try.

        If the error comes from a nested step, the nested step is stored as the culprit.
        """
        inner = next((one.culprit for one in self._find_causing_tries(error) if one.outer == failed.name), None)
        self._failed.append(_FailedTry(inner or failed, outer, error))

    def culprit(self, error: BaseException) -> Try | None:
        """Returns the try that raised `error` or one of its causes, or None if no stored try did."""
        return next((one.culprit for one in self._find_causing_tries(error)), None)

    def _find_causing_tries(self, error: BaseException) -> list[_FailedTry]:
        causes = _causes(error)
        return [one for one in reversed(self._failed.copy()) if id(one.error) in causes]


def _causes(error: BaseException) -> set[int]:
    """Returns the `id` of an error, and of each exception that the error's traceback shows."""
    found: set[int] = set()
    left: list[object] = [error]
    while left and len(found) < MAX_CAUSES:
        one = left.pop()
        if not isinstance(one, BaseException) or id(one) in found:
            continue
        found.add(id(one))
        left.append(one.__cause__ if one.__suppress_context__ else one.__context__)
        if isinstance(one, BaseExceptionGroup):
            left.extend(one.exceptions)
    return found
