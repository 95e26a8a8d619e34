"""The warnings that this process has given about tasks, because every replay finds their causes again."""

from __future__ import annotations

from .protocols import Assigned

_MAX_WARNINGS = 10_000  # beyond them, warnings may be repeated
_given: set[tuple[int, str, str]] = set()  # by the task's id and submit time, and the topic


def is_new(attempt: Assigned, topic: str) -> bool:
    """Remembers a warning about the task of an attempt, and reports whether it is the first on its topic."""
    warning = attempt.task, attempt.assignment.get("submit_time", ""), topic
    if warning in _given:
        return False
    if len(_given) >= _MAX_WARNINGS:
        _given.clear()
    _given.add(warning)
    return True
