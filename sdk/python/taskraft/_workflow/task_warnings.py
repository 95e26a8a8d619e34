"""Deduplicates warnings about a task within this process, because every replay would find their causes again."""

from __future__ import annotations

from .protocols import Assigned

_MAX_WARNINGS = 10_000  # the most warnings that are stored. Beyond this limit, warnings may be repeated.
_issued: set[tuple[int, str, str]] = set()  # the task id, submit time and topic of each warning


def is_new(attempt: Assigned, topic: str) -> bool:
    """Stores a warning about an attempt's task, and reports whether it is the task's first warning on `topic`."""
    warning = attempt.task, attempt.assignment.get("submit_time", ""), topic
    if warning in _issued:
        return False
    if len(_issued) >= _MAX_WARNINGS:
        _issued.clear()
    _issued.add(warning)
    return True
