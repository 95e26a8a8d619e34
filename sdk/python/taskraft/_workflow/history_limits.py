"""The size of a history, and its limits."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from .._transport.size_limits import decoded_size

MAX_STEPS, MAX_BYTES = 20_000, 2 << 20
MAX_RESULT_BYTES = 64 << 20  # of all steps
_REFERENCE = 73  # bytes of the longest reference of a blob


@dataclass
class HistorySize:
    """Adds up the steps of a history."""

    inline: int = 0  # bytes without blobs
    blobs: int = 0  # bytes of large results, except those of child tasks
    results: int = 0  # the part of inline that is the results of the handler's functions
    early_signals: int = 0  # that arrived before a wait asked for them
    early_bytes: int = 0  # their part of inline

    def add(self, step: dict[str, Any]) -> None:
        """Counts a step of an assignment, or a new one, which has no kind."""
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
        """Returns the limit that keeps a history of count steps from growing, or ""."""
        results = self.blobs + max(self.results - MAX_BYTES, 0)  # that much has always fitted beside the blobs
        if results >= MAX_RESULT_BYTES:
            return f"{MAX_RESULT_BYTES >> 20} MiB of results"
        if count - self.early_signals > MAX_STEPS or self.inline - self.early_bytes - self.results >= MAX_BYTES:
            return f"{MAX_STEPS} steps and {MAX_BYTES >> 20} MiB of names, errors and signals"
        return ""
