"""Finding the step that has failed an attempt. Such a step records nothing, so the attempt's report names it."""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

KEPT = 16  # errors of steps that one run of a handler remembers
MAX_CAUSES = 100  # that are searched behind one error


class Try(NamedTuple):
    """One call of a step's function."""

    name: str
    began: float  # on the monotonic clock


class _FailedTry(NamedTuple):
    culprit: Try
    outer: str  # the step that it runs in, or ""
    error: BaseException


class FailedSteps:
    """The latest errors of steps that are not recorded. Many threads may use it."""

    def __init__(self) -> None:
        self._failed: deque[_FailedTry] = deque(maxlen=KEPT)

    def add(self, failed: Try, outer: str, error: BaseException) -> None:
        """Notes an error. A step that only passes on the error of a step inside it is not the culprit."""
        inner = next((one.culprit for one in self._causing(error) if one.outer == failed.name), None)
        self._failed.append(_FailedTry(inner or failed, outer, error))

    def culprit(self, error: BaseException) -> Try | None:
        """Returns the try whose error is this one, or its cause."""
        return next((one.culprit for one in self._causing(error)), None)

    def _causing(self, error: BaseException) -> list[_FailedTry]:
        causes = _causes(error)
        return [one for one in reversed(self._failed.copy()) if id(one.error) in causes]


def _causes(error: BaseException) -> set[int]:
    """Returns the ids of an error and of those that its traceback shows."""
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
