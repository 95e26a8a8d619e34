"""Finds a handler's intention in the exception that the handler has raised.

An intention is an exception, such as Snooze or Permanent, that tells the worker what to do with the task.
"""

from __future__ import annotations

from collections.abc import Iterator

from ..errors import CannotRun, Permanent, RetryAfter, Snooze, TaskraftError, Unwell

Intention = Permanent | CannotRun | Unwell | Snooze | RetryAfter

_BY_STRENGTH = (RetryAfter, Snooze, Unwell, CannotRun, Permanent)  # the weakest first
_HOLDS = ("", "key", "queue")  # the narrowest first


def intention_in(error: BaseException | None) -> Intention | None:
    """Finds the exception in `error` that tells the worker what to do with the task, such as Snooze or Permanent.

    If `error` is such an exception, it is returned. Otherwise its group members and causes are searched, and the
    strongest match wins. Returns None if there is no match.
    """
    found = [one for one in reachable(error) if isinstance(one, _BY_STRENGTH)]
    if len(found) == 1:
        return found[0]
    return max(found, key=_strength, default=None)


def reachable(error: BaseException | None) -> Iterator[BaseException]:
    """Yields `error`, and its group members and causes at any depth.

    An implicit __context__ is ignored, because the handler has dealt with that exception. The cause of an intention or
    a TaskraftError is ignored too, such as another task's exception behind a TaskDead.
    """
    seen: set[int] = set()
    pending = [error]
    while pending:
        one = pending.pop()
        if one is None or id(one) in seen:
            continue
        seen.add(id(one))
        yield one
        if not isinstance(one, (*_BY_STRENGTH, TaskraftError)):
            pending.append(one.__cause__)
            pending.extend(reversed(members(one)))


def members(error: BaseException) -> tuple[BaseException, ...]:
    """Returns the members of an exception group, and nothing for any other error."""
    return error.exceptions if isinstance(error, BaseExceptionGroup) else ()


def _strength(intention: Intention) -> tuple[int, int, float]:
    """Returns the sort key that decides which of several exceptions, such as Snooze and Permanent, the worker obeys.

    The class counts first. Next is how much the exception pauses (nothing, a key or the queue), and last is the delay.
    """
    rank = max(i for i, kind in enumerate(_BY_STRENGTH) if isinstance(intention, kind))
    hold = _HOLDS.index(intention._hold) if isinstance(intention, Snooze) else 0
    delay = intention.seconds if isinstance(intention, (Snooze, RetryAfter)) else None
    return rank, hold, delay or 0.0
