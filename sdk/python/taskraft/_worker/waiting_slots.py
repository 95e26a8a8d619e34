"""Warns if all of a worker's handlers wait for other tasks, which may need one of the worker's slots to run."""

from __future__ import annotations

import logging
import math

from .attempt import Attempt

log = logging.getLogger("taskraft")

WARN_AFTER = 10.0  # seconds


class WaitingSlots:
    """Logs one warning each time that the same waiting handlers have occupied all slots for WARN_AFTER seconds."""

    def __init__(self, slots: int) -> None:
        self._slots = slots
        self._waiting: set[Attempt] = set()  # the attempts that were waiting at the last check
        self._warn_at = math.inf

    def check(self, running: list[Attempt], now: float) -> None:
        """Logs the warning if it is due. `running` holds the running attempts of all clusters."""
        waiting = {attempt for attempt in running if attempt._task_waits and "broadcast" not in attempt.assignment}
        if waiting != self._waiting:
            self._waiting = waiting
            self._warn_at = now + WARN_AFTER
        if len(waiting) >= self._slots and now >= self._warn_at:
            self._warn_at = math.inf
            log.warning(
                "all %d slots have been waiting for other tasks for %g s, and those tasks cannot run here meanwhile: "
                "call them as child tasks, ask a workflow with two signals, or add more slots",
                self._slots, WARN_AFTER,
            )
