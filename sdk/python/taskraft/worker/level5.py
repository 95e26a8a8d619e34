"""Suspensions at feature level 5, whose masters take no reports on handlers.

Their only timer is Suspend.keep, which cannot be cancelled. So the worker remembers its own reports, and applies them
when it is offered the task again.
"""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass

from ..durations import duration, seconds
from ..workflow import allowance
from ..workflow.history import CALL, Json
from .attempt import Attempt

MAX_KEEP = 600.0  # seconds
REMEMBERED = 3600.0  # seconds after its suspension for which a task may be waiting for a slot


@dataclass(slots=True)
class _SuspensionNote:
    fence: int
    since: float
    timer: float  # seconds
    calls: int  # that the handler waits for
    cut_off: bool
    second_run: bool = False


class Level5Notes:
    """The suspensions of a worker that have a timer of level 5. Many threads may use it."""

    def __init__(self, has_resources: bool) -> None:
        self._has_resources = has_resources
        self._lock = threading.Lock()
        self._notes: dict[int, _SuspensionNote] = {}  # by task, the oldest first

    def translate(self, attempt: Attempt, suspend: Json) -> Json:
        """Returns a suspension with keep in place of handler."""
        handler = suspend["handler"]
        timer = min(seconds(handler.get("replay_after", "")) or 2 * allowance.MINUTE, MAX_KEEP)
        calls = attempt.steps.history.count_calls() if handler.get("kept") else 0
        with self._lock:
            self._notes.pop(attempt.task, None)
            self._notes[attempt.task] = _SuspensionNote(attempt.fence, time.monotonic(), timer, calls, "cut_off" in handler)
        return {"start": suspend["start"], "cancel": suspend["cancel"], "keep": duration(timer)}

    def remember(self, task: int, fence: int, news: dict[str, bool]) -> bool:
        """Notes the fields of a HandlerReport. False: that suspension is not of level 5."""
        note = self._notes.get(task)
        if note is None or note.fence != fence:
            return False
        note.cut_off |= news.get("cut_off", False)
        note.second_run |= news.get("resume", False)
        return True

    def has_lapsed(self, attempt: Attempt) -> bool:
        """Reports whether nothing but the timer has caused an attempt that resumes a handler."""
        note = self._notes.get(attempt.task)
        if note is None or note.fence != int(attempt.assignment["resumes"]) or not attempt.assignment.get("no_keep"):
            return False
        return time.monotonic() - note.since >= 0.9 * note.timer  # no_keep is also set for tasks that need resources

    def settle(self, attempt: Attempt) -> bool:
        """Reports whether a task can be suspended again after a lapse, without a replay. Otherwise it gets a second run."""
        note = self._notes.get(attempt.task)
        if note is None:
            return False
        started = sum(wait["kind"] == CALL for wait in attempt.assignment.get("waits", ()))
        if note.cut_off or started < note.calls:  # the masters defer calls for which they have no room
            note.second_run = True
            return False
        self.forget(attempt.task)
        return True

    def prepare_replay(self, attempt: Attempt) -> None:
        """Completes an assignment as masters of level 6 would."""
        assignment = attempt.assignment
        if note := self.forget(attempt.task):
            assignment["second_run"] = note.second_run
            assignment.pop("keep", None)  # the last handler was kept in vain
        elif assignment.get("no_keep") and not self._has_resources:  # the timer of another worker has lapsed
            assignment["second_run"] = True
            del assignment["no_keep"]

    def forget(self, task: int) -> _SuspensionNote | None:
        """Removes and returns the note on a task."""
        with self._lock:
            return self._notes.pop(task, None)

    def expire(self, now: float) -> None:
        """Forgets the tasks that have not come back."""
        with self._lock:
            while self._notes:
                task, note = next(iter(self._notes.items()))
                if now - note.since < REMEMBERED:
                    return
                del self._notes[task]
