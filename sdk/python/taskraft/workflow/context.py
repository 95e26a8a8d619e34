"""Which handler, and which of its steps, the running code belongs to."""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .state import Steps

of_attempt: contextvars.ContextVar[Steps] = contextvars.ContextVar("taskraft_steps")
inside: contextvars.ContextVar[str] = contextvars.ContextVar("taskraft_step", default="")

VALIDATOR = "the check of validate"  # the value of inside while such a check runs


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
