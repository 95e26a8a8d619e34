"""Measures the size of a history, and compares the size with the limits."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from .._transport.size_limits import decoded_size

MAX_STEPS, MAX_BYTES = 20_000, 2 << 20
MAX_RESULT_BYTES = 64 << 20  # the limit for the results of all steps together
_REFERENCE = 73  # the bytes of the longest reference to a blob


@dataclass
class HistorySize:
    """The accumulated sizes of a history's steps."""

    inline: int = 0  # the bytes of all steps, not counting the contents of blobs
    blobs: int = 0  # the bytes of results stored as blobs, except for the results of child tasks
    results: int = 0  # the bytes within `inline` that are results of step functions
    early_signals: int = 0  # the number of signals that arrived before the handler waited for them
    # The part of `inline` that belongs to signals that arrived before the handler waited for them.
    early_bytes: int = 0

    def add(self, step: dict[str, Any]) -> None:
        """Adds a step to the totals. A step that this attempt records has no "kind" field yet."""
        kind = step.get("kind", "STEP_FAILURE" if "error" in step else "STEP_RUN")
        result = _REFERENCE if "result_blob" in step else decoded_size(step.get("result", ""))
        error = "" if step.get("omitted") else step.get("error", "")
        size = len((step.get("name", "") + step.get("content_type", "") + error).encode()) + result
        self.inline += size
        if "result_blob" in step and kind != "STEP_CALL":
            self.blobs += int(step["result_blob"].partition("-")[2] or decoded_size(step["result"]))
        if kind == "STEP_RUN":
            self.results += result
        elif kind in ("STEP_SIGNAL", "STEP_REPEATED_SIGNAL") and not error and "since" not in step:
            self.early_signals += 1
            self.early_bytes += size

    def exceeded(self, count: int) -> str:
        """Describes the limit that a history of this size with `count` steps exceeds, or returns "" if the history fits."""
        # For compatibility with existing histories, the first MAX_BYTES of inline results do not count towards the
        # limit.
        results = self.blobs + max(self.results - MAX_BYTES, 0)
        if results >= MAX_RESULT_BYTES:
            return f"{MAX_RESULT_BYTES >> 20} MiB of results"
        if count - self.early_signals > MAX_STEPS or self.inline - self.early_bytes - self.results >= MAX_BYTES:
            return f"{MAX_STEPS} steps and {MAX_BYTES >> 20} MiB of names, errors and signals"
        return ""
