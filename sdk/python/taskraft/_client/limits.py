"""Validates the limits in a task's definition, which a worker announces to the masters."""

from __future__ import annotations

from typing import Any

from .._admin.queues import Rate, rate_json, to_rate
from .._core.convert import simplify
from .._core.durations import to_seconds

_MAX_COUNT = 1_000_000  # of max_running, and of a rate's tokens and burst
_MIN_PERIOD, _MAX_PERIOD = 0.001, 86400.0  # seconds
_MAX_TOKENS_PER_SECOND = 1_000_000


def kind_limit(max_running: int | None, rate: str | Rate | None, burst: int | None) -> dict[str, Any]:
    """Returns the fields of the API's KindLimit other than its kind. The result is empty if there is no limit.

    Raises TypeError or ValueError for a limit that the masters would reject.
    """
    limit: dict[str, Any] = {}
    if max_running is not None:
        limit["max_running"] = to_count(max_running, "max_running")
    if rate is not None:
        given = to_rate(rate, "rate")
        tokens, period = to_count(given.tokens, "the count of rate"), to_seconds(given.period, "the period of rate")
        if not _MIN_PERIOD <= period <= _MAX_PERIOD or tokens > round(period * _MAX_TOKENS_PER_SECOND):
            raise ValueError(f"rate: got {rate!r}, want a period from 1 ms to 24 hours, and at most one task per microsecond")
        limit["rate"] = rate_json(Rate(tokens, period, to_count(given.burst if burst is None else burst, "burst")), "rate")
    elif burst is not None:
        raise ValueError('burst: given without a rate, such as rate="10/s"')
    return limit


def to_count(value: Any, name: str, most: int = _MAX_COUNT) -> int:
    """Returns a whole number from 1 to `most`. Raises TypeError or ValueError for any other value."""
    count = simplify(value)
    if not isinstance(count, int) or isinstance(count, bool):
        raise TypeError(f"{name}: got {value!r:.120}, want a whole number from 1 to {most:,}")
    if not 1 <= count <= most:
        raise ValueError(f"{name}: got {count}, want 1 to {most:,}")
    return count
