"""Which handler, and which of its steps, the running code belongs to."""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Callable, Iterable, Iterator

from .._core.per_process import PerProcess
from .protocols import HandlerRun

of_attempt: contextvars.ContextVar[HandlerRun] = contextvars.ContextVar("taskraft_steps")
inside: contextvars.ContextVar[str] = contextvars.ContextVar("taskraft_step", default="")

# For a process that belongs to a worker, a function that returns the handlers that run in it.
process_handlers: PerProcess[list[Callable[[], Iterable[HandlerRun]]]] = PerProcess(list)

VALIDATOR = "the check of validate"  # the value of inside while such a check runs


def find_handler(cluster: str, task: int) -> HandlerRun | None:
    """Returns the handler of a task, if this process belongs to a worker and runs that task."""
    running = (steps for handlers in process_handlers.get() for steps in handlers())
    return next((steps for steps in running if (steps.attempt.cluster, steps.attempt.task) == (cluster, task)), None)


@contextlib.contextmanager
def waiting_for_task() -> Iterator[None]:
    """Surrounds a client's wait for another task. If the caller is a handler, it occupies a slot meanwhile."""
    steps = of_attempt.get(None)
    if steps is None:
        yield
        return
    steps.attempt._count_task_waits(1)
    try:
        yield
    finally:
        steps.attempt._count_task_waits(-1)
