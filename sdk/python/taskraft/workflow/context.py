"""Which handler, and which of its steps, the running code belongs to."""

from __future__ import annotations

import contextvars
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .state import Steps

of_attempt: contextvars.ContextVar[Steps] = contextvars.ContextVar("taskraft_steps")
inside: contextvars.ContextVar[str] = contextvars.ContextVar("taskraft_step", default="")

VALIDATOR = "the check of validate"  # the value of inside while such a check runs
