"""Ending the programs of handlers that a shutdown has cut short, in a process that belongs to its worker.

Nothing tells which handler has started a program. So all programs that are younger than the worker
are ended together, and the tasks of all stopped handlers are requeued only afterwards.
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
    """Create it before the first handler starts. own_pids returns the worker's own child processes."""

    def __init__(self, own_pids: Callable[[], Collection[int | None]]) -> None:
        self._programs = LaterDescendants(own_pids)
        self._lock = threading.Lock()
        self._is_holding = False
        self._held: dict[Attempt, Report] = {}

    def begin(self) -> None:
        """Precedes the stop of the handlers, whose cleanup may orphan the children of a program."""
        self._programs.members()
        self._is_holding = True

    def hold(self, attempt: Attempt, report: Report) -> bool:
        """Holds back a report that would let another attempt start beside a program. False: the caller sends it."""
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
        """Sends SIGTERM to the programs, and waits for them to exit."""
        end = time.monotonic() + timeout
        self._programs.terminate()
        while time.monotonic() < end and self._programs.members():
            time.sleep(_POLL_INTERVAL)

    def kill(self) -> dict[Attempt, Report]:
        """Kills the programs, and returns the reports that have waited for that."""
        self._programs.kill_members()
        with self._lock:
            self._is_holding = False
            held, self._held = self._held, {}
        return held
