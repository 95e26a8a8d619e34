"""Warns about a task that snoozes in a tight loop. A snooze uses no attempt, so such a task never finishes."""

from __future__ import annotations

import logging

from .._core.durations import seconds
from .attempt import Attempt
from .report import Report

log = logging.getLogger("taskraft")

SHORT_SNOOZE = 1.0  # seconds
WARN_AT_COUNT = 20
MAX_TASKS = 10_000  # bounds the counters, because a task that moves to another worker leaves its count behind


class SnoozeCounter:
    """Counts the consecutive short snoozes of each task on one worker."""

    def __init__(self) -> None:
        self._counts: dict[tuple[str, int], int] = {}  # by cluster and task

    def note(self, attempt: Attempt, report: Report) -> None:
        """Notes the end of an attempt, and warns once of a series of short snoozes."""
        is_short = report.body.get("snooze") and seconds(report.body["retry_after"]) < SHORT_SNOOZE
        if not is_short and not self._counts:
            return
        key = attempt.cluster, attempt.task
        count = self._counts.pop(key, 0) + 1
        if not is_short:
            return
        if len(self._counts) >= MAX_TASKS:
            self._counts.clear()
        self._counts[key] = count
        if count == WARN_AT_COUNT:
            text = "task %d, kind %s, has snoozed for less than a second %d times in a row: pass Snooze a longer delay"
            log.warning(text, attempt.task, attempt.kind, count)
