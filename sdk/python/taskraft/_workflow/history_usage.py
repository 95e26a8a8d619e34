"""The part of its history that a run of a handler has consumed, which decides when it should restart."""

from __future__ import annotations

from .history_limits import MAX_BYTES, MAX_RESULT_BYTES, MAX_STEPS

NEARLY_FULL = (
    "the history has passed three quarters of a limit, and a full history takes no more steps or signals: "
    "call taskraft.restart when taskraft.should_restart() is true"
)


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

    def calls_for_restart(self, has_requests: bool) -> bool:
        """Is should_restart. It waits a while for a moment without requests in hand, which a restart would drop."""
        return self.reaches(5 / 8 if has_requests else 1 / 2)
