"""Ending a chain of tasks that submit their successors, which would never end in a mode that skips delays."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from .._tasks.call import Call
from ..errors import TaskDead

_MAX_DELAYED_SUCCESSORS = 20  # as of a polling job
_MAX_SUCCESSORS = 500  # as of a job that reads page after page


@dataclass(frozen=True)
class Lineage:
    """The tasks that have led to a task, back to a submit from outside any handler."""

    kinds: frozenset[str]  # with the task's own kind
    # Shared by all descendants of that submit, so that branches and retries do not multiply the limits.
    successors: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    dead_successors: dict[int, TaskDead] = field(default_factory=dict)  # shared too: by id, until their errors are raised
    is_successor: bool = False  # an earlier task has the task's kind

    def extend(self, call: Call[Any]) -> Lineage | None:
        """Returns the lineage of a task that this task submits, or None if that is a successor too many."""
        is_delayed = call.options.get("delay") or call.options.get("run_at")
        limit = _MAX_DELAYED_SUCCESSORS if is_delayed else _MAX_SUCCESSORS
        is_successor = call.kind in self.kinds
        if is_successor and next(self.successors) > limit:
            return None
        return Lineage(self.kinds | {call.kind}, self.successors, self.dead_successors, is_successor)
