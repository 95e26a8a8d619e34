"""Sets time limits for calls to the masters."""

from __future__ import annotations

import contextlib
import contextvars
import math
import time
from collections.abc import Iterator

from .durations import Duration, to_seconds

# The deadline and the length in seconds of each enclosing timeout block. A block resets both to infinity when it exits,
# so an asyncio task that was created inside the block is no longer limited.
_limits: contextvars.ContextVar[tuple[list[float], ...]] = contextvars.ContextVar(
    "taskraft_timeouts", default=()
)
_UNLIMITED = contextlib.nullcontext()


def timeout(seconds: Duration | None) -> contextlib.AbstractContextManager[None]:
    """Sets one deadline for all Taskraft calls in a `with` block, blocking or awaited.

    A call that passes the deadline raises `CallTimeout`. Your own code is not interrupted.
    If blocks are nested, the earliest deadline applies.

    Args:
        seconds: The time from now, as a number or a `timedelta`. `None` adds no limit.

    Raises:
        ValueError: If `seconds` is not a duration.

    Example:
        ```python
        import taskraft

        with taskraft.timeout(30):
            taskraft.client().submit_sync(taskraft.call("welcome", {"to": "ada@example.org"}))
        ```
    """
    return _UNLIMITED if seconds is None else until(deadline(seconds))


@contextlib.contextmanager
def until(end: float) -> Iterator[None]:
    """Sets the monotonic time `end` as the deadline for the calls in a `with` block. The block must not yield."""
    limit = [end, end - time.monotonic()]
    before = _limits.set((*_limits.get(), limit))
    try:
        yield
    finally:
        limit[:] = math.inf, math.inf
        _limits.reset(before)


def lift_all() -> None:
    """Lifts the limits of the enclosing blocks. The current context must be a copy."""
    _limits.set(())


def enclosing_timeout() -> float | None:
    """Returns the full length in seconds of the shortest enclosing timeout block, or None outside any block.

    A call that is deferred until after the block uses this length as its timeout.
    """
    shortest = min((limit[1] for limit in _limits.get()), default=math.inf)
    return None if shortest == math.inf else shortest


def deadline(seconds: Duration | None = None) -> float:
    """Returns the earliest of now plus `seconds` and all enclosing deadlines, as a monotonic time."""
    end = math.inf
    if seconds is not None:
        try:
            end = time.monotonic() + to_seconds(seconds, "timeout")
        except TypeError:
            end = math.nan
        if math.isnan(end):
            raise ValueError(f"timeout: got {seconds!r}, want seconds or a timedelta")
    for limit in _limits.get():
        end = min(end, limit[0])
    return end
