"""Measures how much of its history a run of a handler has consumed, which decides when the handler should restart."""

from __future__ import annotations

from .history_limits import MAX_BYTES, MAX_RESULT_BYTES, MAX_STEPS

NEARLY_FULL = (
    "the history has passed three quarters of a limit, and a full history takes no more steps or signals: "
    "call taskraft.restart when taskraft.should_restart() is true"
)


class HistoryUsage:
    """Counts the history entries that a handler has received.

    Only entries that every replay receives too are counted, so all runs have the same totals at the same point.
    """

    def __init__(self) -> None:
        self._entries = 0
        self._text_bytes = 0  # the bytes of names, errors and signal payloads
        self._result_bytes = 0

    def add(self, text: str, payload_bytes: int, result_bytes: int) -> None:
        """Counts one entry. `text` is the entry's name, followed by its error or request id."""
        self._entries += 1
        self._text_bytes += len(text.encode(errors="replace")) + payload_bytes
        self._result_bytes += result_bytes

    def reaches(self, share: float) -> bool:
        """Reports whether the usage has reached the fraction `share` of any limit."""
        return self._entries >= share * MAX_STEPS or self._text_bytes >= share * MAX_BYTES or self._result_bytes >= share * MAX_RESULT_BYTES

    def calls_for_restart(self, has_requests: bool) -> bool:
        """Reports whether the history is so full that the handler should restart.

        The threshold is half of a limit. It is 5/8 while requests await a reply (`has_requests`), because a restart
        would drop those requests.
        """
        return self.reaches(5 / 8 if has_requests else 1 / 2)
