"""Lists the steps that are currently running, for the worker's heartbeat."""

from __future__ import annotations

import heapq
import time
from collections.abc import Iterable
from typing import Any

from .._core.durations import duration
from .attempt import Attempt

MAX_OF_ATTEMPT = 16  # the leader stores at most this many running steps for one attempt
MAX_LISTED = 1000  # this many steps fit into one heartbeat request together with the progress reports


class RunningSteps:
    """Decides which running steps each heartbeat of a worker reports."""

    def __init__(self) -> None:
        self._leader_has_some = False

    def report(self, attempts: Iterable[Attempt]) -> dict[str, Any] | None:
        """Returns the API's RunningSteps message, or None if the heartbeat does not need the message."""
        now = time.monotonic()
        running = [
            (began, attempt.task, attempt.fence, name)
            for attempt in attempts
            for name, began in list(attempt._running_steps.copy().items())[:MAX_OF_ATTEMPT]
        ]
        if not running and not self._leader_has_some:
            return None
        self._leader_has_some = True  # the leader may store these steps even if its response is lost
        steps = [
            {"task": str(task), "fence": str(fence), "name": name, "elapsed": duration(max(now - began, 0.0))}
            for began, task, fence, name in heapq.nsmallest(MAX_LISTED, running)
        ]
        return {"steps": steps}

    def accepted(self, report: dict[str, Any]) -> None:
        """Notes that the leader has accepted a heartbeat with this RunningSteps message."""
        self._leader_has_some = bool(report["steps"])
