"""Tracks the handler and the step that the running code belongs to."""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Callable, Iterable, Iterator

from .._core.per_process import PerProcess
from .protocols import HandlerRun

# The workflow state of the running handler.
of_attempt: contextvars.ContextVar[HandlerRun] = contextvars.ContextVar("taskraft_steps")
# The name of the running step, or "" outside steps.
inside: contextvars.ContextVar[str] = contextvars.ContextVar("taskraft_step", default="")

# In a worker's process, this list has a function that returns the handlers running in the process.
process_handlers: PerProcess[list[Callable[[], Iterable[HandlerRun]]]] = PerProcess(list)

VALIDATOR = "the check of validate"  # the value of `inside` while a request's validator runs


class MistakeInStep(BaseException):
    """Unwinds a step's function, so that the step is not recorded and the attempt ends with `error`."""

    def __init__(self, error: Exception) -> None:
        self.error = error


def find_handler(cluster: str, task: int) -> HandlerRun | None:
    """Returns the handler of a task, if this process belongs to a worker and runs that task."""
    running = (steps for handlers in process_handlers.get() for steps in handlers())
    return next((steps for steps in running if (steps.attempt.cluster, steps.attempt.task) == (cluster, task)), None)


@contextlib.contextmanager
def waiting_for_task() -> Iterator[None]:
    """Surrounds a client's wait for another task.

    If the caller is a handler, its attempt counts the wait, because the handler occupies a slot while it waits.
    """
    steps = of_attempt.get(None)
    if steps is None:
        yield
        return
    steps.attempt._count_task_waits(1)
    try:
        yield
    finally:
        steps.attempt._count_task_waits(-1)
