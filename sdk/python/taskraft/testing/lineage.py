"""Limits chains of tasks that submit their own successors.

A successor is a task with the same kind as one of the tasks that led to its submit. A polling job that resubmits itself
would otherwise run forever in a test mode, which skips delays.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from .._tasks.call import Call
from ..errors import TaskDead

_MAX_DELAYED_SUCCESSORS = 20  # the most times that a task may resubmit itself with a delay, as in polling
_MAX_SUCCESSORS = 500  # the most times that a task may resubmit itself without a delay, as in paging


@dataclass(frozen=True)
class Lineage:
    """The ancestry of a task: the chain of tasks that led to its submit, back to a submit from outside any handler."""

    kinds: frozenset[str]  # the kinds of the task and of all its ancestors
    # Counts the tasks in the chain that have the same kind as an ancestor. All descendants of the first submit share
    # the counter, so that branches and retries do not multiply the limits.
    successors: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    # The errors of resubmitted tasks that are DEAD, by task id. An error stays here until it is raised to the test. All
    # descendants of the first submit share this dictionary.
    dead_successors: dict[int, TaskDead] = field(default_factory=dict)
    is_successor: bool = False  # whether an ancestor has the same kind as the task

    def extend(self, call: Call[Any]) -> Lineage | None:
        """Returns the lineage for a new task that this task submits.

        Returns None if the chain has resubmitted its own kinds too often, and may be endless.
        """
        is_delayed = call.options.get("delay") or call.options.get("run_at")
        limit = _MAX_DELAYED_SUCCESSORS if is_delayed else _MAX_SUCCESSORS
        is_successor = call.kind in self.kinds
        if is_successor and next(self.successors) > limit:
            return None
        return Lineage(self.kinds | {call.kind}, self.successors, self.dead_successors, is_successor)
