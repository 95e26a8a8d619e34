"""The steps whose functions are running, which a heartbeat lists."""

from __future__ import annotations

import heapq
import time
from collections.abc import Iterable
from typing import Any

from .._core.durations import duration
from .attempt import Attempt

MAX_OF_ATTEMPT = 16  # the leader keeps no more
MAX_LISTED = 1000  # fit into a request beside the progress


class RunningSteps:
    """Decides what each heartbeat of a worker says about its steps."""

    def __init__(self) -> None:
        self._leader_has_some = False

    def report(self, attempts: Iterable[Attempt]) -> dict[str, Any] | None:
        """Returns the API's RunningSteps, or None if the heartbeat needs none."""
        now = time.monotonic()
        running = [
            (began, attempt.task, attempt.fence, name)
            for attempt in attempts
            for name, began in list(attempt._running_steps.copy().items())[:MAX_OF_ATTEMPT]
        ]
        if not running and not self._leader_has_some:
            return None
        self._leader_has_some = True  # even if the response is lost
        steps = [
            {"task": str(task), "fence": str(fence), "name": name, "elapsed": duration(max(now - began, 0.0))}
            for began, task, fence, name in heapq.nsmallest(MAX_LISTED, running)
        ]
        return {"steps": steps}

    def accepted(self, report: dict[str, Any]) -> None:
        """Notes that the leader has a report."""
        self._leader_has_some = bool(report["steps"])
