"""Decides by their classes which of a handler's errors are retried, as `retry_on` and `no_retry_on` specify."""

from __future__ import annotations

import contextvars
from collections.abc import Callable, Sequence
from typing import Any

from ..errors import Refused, TaskFailed, TaskraftError
from .intentions import intention_in, members, reachable

ErrorClasses = type[Exception] | Sequence[type[Exception]]

# Reports whether the definition of the running task makes an error permanent. The value is None outside handlers, and
# inside a step that has its own retry policy.
ruled_permanent: contextvars.ContextVar[Callable[[BaseException], bool] | None] = contextvars.ContextVar(
    "taskraft_ruled_permanent", default=None
)

_FINAL_STATUSES = (400, 403, 404, 409, 413, 422)  # the HTTP statuses of rejections that a retry would get again


class RetryRule:
    """The options `retry_on` and `no_retry_on` of a task. Raises TypeError for a value that is not an exception class."""

    def __init__(self, retry_on: ErrorClasses | None = None, no_retry_on: ErrorClasses | None = None) -> None:
        self._retried = (Exception,) if retry_on is None else _to_classes(retry_on, "retry_on")
        self._permanent = () if no_retry_on is None else _to_classes(no_retry_on, "no_retry_on")
        # A broad class, such as Exception or TimeoutError, does not select Taskraft's transient errors.
        self._own_permanent = tuple(cls for cls in self._permanent if issubclass(cls, TaskraftError))

    def is_permanent(self, error: BaseException) -> bool:
        """Reports whether the rule makes an error permanent. The rule does not apply to a stop or an intention."""
        if not isinstance(error, Exception) or intention_in(error) is not None:
            return False
        return self._is_excluded(error) or not any(isinstance(one, self._retried) or _is_transient(one) for one in reachable(error))

    def _is_excluded(self, error: BaseException) -> bool:
        """Reports whether `no_retry_on` matches an error or a member. A cause does not count, because it has been converted."""
        classes = self._own_permanent if _is_transient(error) else self._permanent
        return isinstance(error, classes) or any(map(self._is_excluded, members(error)))


def _is_transient(error: BaseException) -> bool:
    """Reports whether an error is Taskraft's own, and may not recur in the next attempt."""
    if isinstance(error, Refused):
        return error.status not in _FINAL_STATUSES
    return isinstance(error, TaskraftError) and not isinstance(error, TaskFailed)


def _to_classes(value: Any, name: str) -> tuple[type[Exception], ...]:
    classes = tuple(value) if isinstance(value, Sequence) and not isinstance(value, str) else (value,)
    for cls in classes:
        if not (isinstance(cls, type) and issubclass(cls, Exception)):
            raise TypeError(f"{name}: got {cls!r:.120}, want a subclass of Exception, or a sequence of such classes")
    return classes
