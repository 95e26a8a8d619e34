"""The progress that a handler reports while it runs."""

from __future__ import annotations

import datetime
import math
from typing import Any

from .._core.convert import simplify, to_number
from .._core.notices import warn_once
from .._values.tracebacks import text_of

MAX_MESSAGE = 256  # bytes
_MAX_COUNT = 2**63 - 1


def fraction_state(fraction: Any) -> dict[str, Any]:
    """Returns the fields of a Progress that every master accepts, or no fields if the fraction is not a number."""
    try:
        return {"fraction": min(_amount(fraction), 1)}
    except Exception:  # also from the application's __float__
        warn_once(f"progress: ignoring a fraction of type {type(fraction).__name__} that is not a number")
        return {}


def count_state(done: Any, total: Any) -> dict[str, Any]:
    """Does what fraction_state does, for done of total. The API's counts are whole, so other amounts become only a fraction."""
    try:
        finished = _amount(done)
        whole = max(_amount(total), finished)  # an import may find more rows than it has counted
        fraction = finished / whole if whole else 0.0
    except Exception:  # also from the application's __float__
        fraction = math.nan
    if math.isnan(fraction):
        warn_once(f"progress_of: ignoring done ({type(done).__name__}) and total ({type(total).__name__}): want two finite numbers")
        return {}
    if isinstance(finished, int) and isinstance(whole, int) and whole <= _MAX_COUNT:
        return {"fraction": fraction, "done": str(finished), "total": str(whole)}
    return {"fraction": fraction}


def _amount(value: Any) -> Any:
    if isinstance(value, datetime.timedelta):
        value = value.total_seconds()
    return max(to_number(value, "progress"), 0)


def message_text(message: Any) -> str:
    """Returns any object as a progress message: printable text of at most MAX_MESSAGE bytes."""
    if message is None:
        return ""
    text = message.decode(errors="replace") if isinstance(message, bytes) else _text(message)
    text = text[:MAX_MESSAGE]
    if not text.isprintable():
        text = "".join(c if c.isprintable() else " " for c in text)
    return text.encode()[:MAX_MESSAGE].decode(errors="ignore")


def output_bytes(output: Any) -> bytes:
    """Returns the bytes of a buffer, and the text of any other object in UTF-8."""
    if not issubclass(type(output), str):  # isinstance is also true for a proxy
        try:
            return bytes(memoryview(simplify(output)))
        except Exception:  # also from the translation of a lazy string
            output = _text(output)
    return str.encode(output, errors="backslashreplace")  # a file name can have lone surrogates


def _text(value: Any) -> str:
    return str.__str__(value) if issubclass(type(value), str) else text_of(value)


class Live:
    """The latest progress of an attempt."""

    def __init__(self, task: str, fence: str) -> None:
        self._name = {"task": task, "fence": fence}
        self._state: dict[str, Any] = {}
        self._progress: dict[str, Any] | None = None
        self.sent: dict[str, Any] | None = None  # the progress that the leader has

    def progress(self, state: dict[str, Any], message: str) -> None:
        """Notes how far the handler is. An empty state keeps the earlier numbers. message is from message_text."""
        self._state = state or self._state
        self._progress = {**self._name, **self._state, "message": message}

    def follow(self, fence: str) -> None:
        """Makes this the progress of a later attempt."""
        self._name["fence"] = fence
        self._progress = self._progress and {**self._progress, **self._name}

    def news(self) -> dict[str, Any] | None:
        """Returns the progress, unless the leader has it."""
        return None if self._progress is self.sent else self._progress
