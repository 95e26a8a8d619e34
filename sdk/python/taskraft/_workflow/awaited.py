"""Telling a child task that has lost a race from one that the handler has forgotten to await."""

from __future__ import annotations

import weakref
from collections.abc import Container

from ..errors import Permanent
from . import idle
from .idle import Task

_BUDGET = 50_000  # tasks that are looked at in one run. Beyond it all calls count as awaited, which avoids quadratic time.


class AwaitedTasks:
    """The asyncio tasks that the handler's main task has awaited at some time, directly or through other tasks."""

    def __init__(self) -> None:
        self._awaited: weakref.WeakSet[Task] = weakref.WeakSet()
        self._doubtful: set[Task] = set()  # those that wait for a child task, and are not known to be awaited
        self._budget = _BUDGET

    def watch(self, task: Task) -> None:
        """Notes that a task begins to wait for a child task."""
        if task not in self._awaited:
            self._doubtful.add(task)

    def unwatch(self, task: Task) -> None:
        """Notes the end of that wait."""
        self._doubtful.discard(task)

    def observe(self, view: idle.View, handler: object, root: Task, waiting: Container[Task], receiver: Task | None) -> None:
        """Looks at what the handler awaits now. receiver is about to get a result.

        A queue, an event or a plain future does not show who may feed it. If the handler awaits one
        while a branch gets a result, that may be a race between all branches.
        """
        is_receiver_known = receiver is None or receiver is root or receiver in self._awaited
        if (is_receiver_known and not self._doubtful) or self._budget < 0:
            return
        tasks, awaits_unknown = idle.awaited_by([root, *(task for task in self._awaited if not task.done())], waiting)
        if awaits_unknown and receiver is not None:
            tasks.update(view.tasks_of(handler), self._doubtful)
        self._budget -= len(tasks)
        self._awaited |= tasks
        self._doubtful -= tasks

    def __contains__(self, task: Task) -> bool:
        return task in self._awaited or self._budget < 0


def describe(names: list[str]) -> Permanent:
    """Returns the error for the calls that a handler has left behind."""
    listed = ", ".join(map(repr, names[:3])) + (f" and {len(names) - 3} more" if len(names) > 3 else "")
    return Permanent(
        f"the handler has returned without awaiting the child tasks {listed}, which would be cancelled or never start: "
        "await or cancel each call. To start a task that outlives its parent, submit it inside a step"
    )
