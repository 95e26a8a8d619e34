"""Terminates the subprocesses of handlers that a shutdown has interrupted, if the worker owns its process.

There is no way to tell which handler has started a subprocess. All subprocesses that are younger than the worker are
therefore terminated together, and the tasks of all stopped handlers are requeued only afterwards.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection

from .attempt import Attempt
from .process_tree import LaterDescendants
from .report import Report

_POLL_INTERVAL = 0.05  # seconds


class Leftovers:
    """Tracks the subprocesses that handlers leave running at a shutdown.

    Create this object before the first handler starts. `own_pids` returns the pids of the worker's own children, which
    are spared.
    """

    def __init__(self, own_pids: Callable[[], Collection[int | None]]) -> None:
        self._programs = LaterDescendants(own_pids)
        self._lock = threading.Lock()
        self._is_holding = False
        self._held: dict[Attempt, Report] = {}

    def begin(self) -> None:
        """Records the current subprocesses, and starts to hold back reports.

        Call this method before stopping the handlers, whose cleanup may orphan the children of a subprocess.
        """
        self._programs.members()
        self._is_holding = True

    def hold(self, attempt: Attempt, report: Report) -> bool:
        """Delays an attempt's report during a shutdown, so that the task's retry cannot overlap with a leftover
        subprocess.

        Returns False if the report is not held, in which case the caller must send it.
        """
        if not self._is_holding or report.to == "completions" or attempt._in_pool or not self._programs.members():
            return False
        with self._lock:
            if self._is_holding:
                self._held[attempt] = report
            return self._is_holding

    def holds(self, attempt: Attempt) -> bool:
        """Reports whether an attempt's handler has ended, and its report is held back."""
        return attempt in self._held

    def terminate(self, timeout: float) -> None:
        """Sends SIGTERM to the subprocesses, and waits up to `timeout` seconds for them to exit."""
        end = time.monotonic() + timeout
        self._programs.terminate()
        while time.monotonic() < end and self._programs.members():
            time.sleep(_POLL_INTERVAL)

    def kill(self) -> dict[Attempt, Report]:
        """Kills the subprocesses, and returns the reports that were held back."""
        self._programs.kill_members()
        with self._lock:
            self._is_holding = False
            held, self._held = self._held, {}
        return held
