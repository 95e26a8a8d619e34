"""The part of its history that a run of a handler has consumed, which decides when it should restart."""

from __future__ import annotations

from .needs import Assigned
from .sizes import MAX_BYTES, MAX_RESULT_BYTES, MAX_STEPS

NEARLY_FULL = (
    "the history has passed three quarters of a limit, and a full history takes no more steps or signals: "
    "call taskraft.restart when taskraft.should_restart() is true"
)

_MAX_WARNED = 10_000
_warned: set[tuple[int, str]] = set()  # the ids and submit times of the tasks that have got NEARLY_FULL from this process


class Consumed:
    """Counts only what every replay gets too, so its figures are the same at the same point of each run."""

    def __init__(self) -> None:
        self._entries = 0
        self._text_bytes = 0  # of names, errors and signals
        self._result_bytes = 0

    def add(self, text: str, payload_bytes: int, result_bytes: int) -> None:
        """Counts one entry. text is its name, with its error or request id."""
        self._entries += 1
        self._text_bytes += len(text.encode(errors="replace")) + payload_bytes
        self._result_bytes += result_bytes

    def reaches(self, share: float) -> bool:
        """Reports whether it has reached this share of any limit."""
        return self._entries >= share * MAX_STEPS or self._text_bytes >= share * MAX_BYTES or self._result_bytes >= share * MAX_RESULT_BYTES

    def needs_warning(self, attempt: Assigned) -> bool:
        """Reports whether the task is due for NEARLY_FULL. It is true once, although each replay passes the same point."""
        if not self.reaches(3 / 4):
            return False
        task = attempt.task, attempt.assignment.get("submit_time", "")
        if task in _warned:
            return False
        if len(_warned) >= _MAX_WARNED:
            _warned.clear()
        _warned.add(task)
        return True
