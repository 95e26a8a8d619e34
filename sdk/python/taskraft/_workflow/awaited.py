"""Distinguishes a child task that has lost a race from a child task that the handler has forgotten to await."""

from __future__ import annotations

import weakref
from collections.abc import Container

from ..errors import Permanent
from . import idle
from .idle import Task

# The most asyncio tasks that one run of a handler inspects. Beyond this limit, all calls of child tasks count as
# awaited, which avoids quadratic time.
_MAX_INSPECTED_TASKS = 50_000


class AwaitedTasks:
    """The asyncio tasks that the handler's main task has awaited at some time, directly or through other tasks."""

    def __init__(self) -> None:
        self._awaited: weakref.WeakSet[Task] = weakref.WeakSet()
        # The asyncio tasks that the handler may have forgotten to await. Each of them is waiting for a child task.
        self._maybe_forgotten: set[Task] = set()
        self._budget = _MAX_INSPECTED_TASKS

    def watch(self, task: Task) -> None:
        """Notes that an asyncio task starts to wait for a child task."""
        if task not in self._awaited:
            self._maybe_forgotten.add(task)

    def unwatch(self, task: Task) -> None:
        """Notes that an asyncio task no longer waits for a child task."""
        self._maybe_forgotten.discard(task)

    def observe(self, view: idle.View, handler: object, root: Task, waiting: Container[Task], receiver: Task | None) -> None:
        """Adds the asyncio tasks that the handler is awaiting now.

        `root` is the handler's main task, `waiting` has the tasks in a durable wait, and `receiver` is the task that is
        about to get a result.

        A queue, an event or a plain future does not reveal which task will complete it. If the handler awaits such an
        object while a branch gets a result, all branches may be in a race. They then all count as awaited.
        """
        is_receiver_known = receiver is None or receiver is root or receiver in self._awaited
        if (is_receiver_known and not self._maybe_forgotten) or self._budget < 0:
            return
        tasks, awaits_unknown = idle.awaited_by([root, *(task for task in self._awaited if not task.done())], waiting)
        if awaits_unknown and receiver is not None:
            tasks.update(view.tasks_of(handler), self._maybe_forgotten)
        self._budget -= len(tasks)
        self._awaited |= tasks
        self._maybe_forgotten -= tasks

    def __contains__(self, task: Task) -> bool:
        return task in self._awaited or self._budget < 0


def describe(names: list[str]) -> Permanent:
    """Returns the error for a handler that has returned without awaiting the child tasks with these names."""
    listed = ", ".join(map(repr, names[:3])) + (f" and {len(names) - 3} more" if len(names) > 3 else "")
    return Permanent(
        f"the handler has returned without awaiting the child tasks {listed}, which would be cancelled or never start: "
        "await or cancel each call. To start a task that outlives its parent, submit it inside a step"
    )
