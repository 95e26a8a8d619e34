"""Converts durations and times between the forms that callers pass and the form of the API's JSON."""

from __future__ import annotations

import contextlib
import datetime
import decimal
import email.utils
import math
import re
import time
from collections.abc import Sized
from typing import Any

from .convert import simplify

Duration = float | datetime.timedelta | str  # a number of seconds, a timedelta, or text such as "90s" or "1h 30m"
Time = datetime.datetime
RetryDelay = Duration | Time | None  # text may also be the HTTP date of a Retry-After header

# The delay in seconds that replaces a negative delay, so that a provider whose clock is behind is not flooded with
# requests.
_OVERDUE_DELAY = 1.0
# Tells a Unix time from a delay: a number that is within this many seconds of the current Unix time is read as a time.
_LONGEST_DELAY = 364 * 86400

# The length in seconds of each unit that the masters accept, by its lower-case spelling.
_UNITS = {
    name: length
    for names, length in (
        ("ns", 1e-9),
        ("us µs μs", 1e-6),
        ("ms msec msecs millisecond milliseconds", 1e-3),
        ("s sec secs second seconds", 1.0),
        ("m min mins minute minutes", 60.0),
        ("h hr hrs hour hours", 3600.0),
        ("d day days", 86400.0),
        ("w week weeks", 604800.0),
    )
    for name in names.split()
}
_NUMBER = re.compile(r"[0-9]+(?:\.[0-9]+)?|\.[0-9]+")
_TERM = re.compile(rf"({_NUMBER.pattern})\s*([A-Za-zµμ]+)\s*")
_DURATION_HINT = 'seconds or a timedelta, or text such as "90s" and "1h30m"'


def duration(value: Duration, option: str = "duration") -> str:
    """Formats a duration for the API's JSON, such as "1.5s". An error message starts with `option`."""
    number = to_seconds(value, option)
    if not math.isfinite(number):
        raise ValueError(f"{option}: got {number}, want {_DURATION_HINT}")
    exact = value if isinstance(value, decimal.Decimal) else number  # a float lacks the nanoseconds of a long duration
    return f"{exact:.9f}".rstrip("0").rstrip(".") + "s"


def to_cron(value: Any) -> str:
    """Returns a cron expression. A timedelta is a fixed interval."""
    value = simplify(value)
    if isinstance(value, datetime.timedelta):
        return f"@every {duration(value)}"
    if not isinstance(value, str):
        raise TypeError(f'cron: got {type(value).__name__}, but a schedule needs a cron expression, such as "0 9 * * MON", or a timedelta')
    return value


def to_seconds(value: Duration, option: str = "duration") -> float:
    """Converts a duration to seconds. If `value` is not a duration, the error message starts with `option`."""
    if type(value) is float:  # a fast path, because every step reports its duration
        return value
    value = simplify(value)
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    if isinstance(value, str):
        parsed = parse(value)
        if parsed is None:
            raise ValueError(f"{option}: got {value!r}, want {_DURATION_HINT}")
        return parsed
    if hasattr(value, "__float__"):
        with contextlib.suppress(TypeError, ValueError, OverflowError):
            return float(value)
    raise TypeError(f"{option}: got the {type(value).__name__} {value} as a duration, want {_DURATION_HINT}")


def parse(text: str) -> float | None:
    """Returns the seconds in a text such as "1h30m", or None if it is not a duration."""
    text = text.strip()
    if _NUMBER.fullmatch(text):
        return float(text)
    terms = _TERM.findall(text)
    if not terms or _TERM.sub("", text):
        return None
    if any(unit == "M" or unit.lower() not in _UNITS for _, unit in terms):  # M may mean a month
        return None
    return sum(float(count) * _UNITS[unit.lower()] for count, unit in terms)


def retry_delay(value: RetryDelay) -> float | None:
    """Converts a delay, a time or a Retry-After header to the seconds until a retry or the end of a snooze.

    Returns None if the header is missing or unreadable.

    Raises TypeError for a value that is neither a delay nor a header.
    """
    value = simplify(value)
    try:
        delay = _seconds_until(value)
    except Exception:  # the date parser has no documented errors
        if value is None or isinstance(value, (str, bytes)):
            return None
        raise TypeError(f"seconds: got {type(value).__name__}, want a duration, a datetime or the header Retry-After") from None
    if math.isnan(delay):
        return None
    if abs(until_unix_time := delay - time.time()) < _LONGEST_DELAY:  # some providers send a Unix time
        delay = until_unix_time
    return _OVERDUE_DELAY if delay < 0 else delay


def _seconds_until(value: Any) -> float:
    if isinstance(value, datetime.datetime):
        return value.timestamp() - time.time()
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    if isinstance(value, bytes):  # a raw header
        value = value.decode()
    if isinstance(value, str):
        if (parsed := parse(value)) is not None:
            return parsed
        if date := email.utils.parsedate_tz(value):
            return email.utils.mktime_tz(date) - time.time()
    return float(value)


def backoff_seconds(value: tuple[Duration, Duration]) -> tuple[float, float]:
    """Returns the first and the longest delay of a backoff."""
    delays: Any = simplify(value)
    wrong = f'backoff: got {delays!r}, want a first and a longest delay, such as ("1s", "10m")'
    if isinstance(delays, str):  # the characters of "10s" would pass for delays
        raise TypeError(wrong)
    try:
        first = delays[0]
        longest = delays[1]
    except (TypeError, LookupError):
        raise TypeError(wrong) from None
    if isinstance(delays, Sized) and len(delays) > 2:
        raise TypeError(f"{wrong}. For a list of delays, raise RetryAfter(delays[taskraft.attempt().failures])")
    return to_seconds(first, "backoff"), to_seconds(longest, "backoff")


def backoff(value: tuple[Duration, Duration]) -> dict[str, str]:
    """Formats a backoff for the API's JSON."""
    base, most = backoff_seconds(value)
    return {"base": duration(base, "backoff"), "max": duration(most, "backoff")}


def seconds(text: str) -> float:
    """Parses a duration in an API response, such as "1.5s", and returns its seconds."""
    return float(text.rstrip("s") or 0)


def rfc3339(value: Time, option: str = "time") -> str:
    """Formats a datetime as RFC 3339. A datetime without a zone is taken as local time.

    If `value` is not a datetime, the error message starts with `option`.
    """
    if not isinstance(value, datetime.datetime):
        raise TypeError(
            f"{option}: got the {type(value).__name__} {value!r} as a time, want a datetime, "
            "such as datetime(2030, 1, 31, tzinfo=timezone.utc)"
        )
    try:
        return (value if value.tzinfo else value.astimezone()).isoformat()
    except (OverflowError, ValueError) as e:  # such as datetime.max
        raise ValueError(f"{option}: got {value}, which has no local time: {e}") from None
