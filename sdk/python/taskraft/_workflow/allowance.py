"""How long a handler may do work outside steps beside a wait. All times are in seconds."""

from __future__ import annotations

from .history import Json
from .idle import Activity

BRIEF = 5.0  # for a handler that may be doing nothing, and may hold a lock
MINUTE = 60.0
SECOND_RUN = 600.0
SLACK = 10.0  # for a report to reach the masters before their timer ends
DRY = 1.0  # in a replay test, where a plain future would cost a minute, because it looks like I/O
POSTPONED = 900.0  # the timer of a second run that its worker has no room for


class Allowance:
    """The times of one run of a handler."""

    def __init__(self, assignment: Json, inline: bool) -> None:
        self.second_run = bool(assignment.get("second_run"))
        self.longest = SECOND_RUN if self.second_run else MINUTE
        # A task whose waits end often is always replayed before its second run is due. So that its I/O still finishes,
        # every 4th attempt gets twice the time, every 8th four times, and so on.
        number: int = 1 if inline else assignment.get("attempt", 1)
        self._factor = max((number & -number) // 2, 1)

    def end_second_run(self) -> None:
        """Gives a handler the times of a first run from now on."""
        self.second_run = False
        self.longest = MINUTE

    def kept(self, activity: Activity) -> float:
        """Returns the time after which a kept handler is dropped."""
        if activity is Activity.IDLE:
            return 0.0
        if self.second_run or activity is Activity.AWAITED_IO:
            return self.longest
        if activity is Activity.BACKGROUND_IO:
            return min(BRIEF * self._factor, self.longest)
        return BRIEF

    def in_slot(self, activity: Activity) -> float:
        """Returns the time for which a handler that cannot be kept holds its slot."""
        if activity is Activity.IDLE:
            return 0.0
        if self.second_run:
            return SECOND_RUN if activity.is_io else MINUTE
        if activity.is_io:
            return min(usual(activity) * self._factor, SECOND_RUN)
        return BRIEF if activity is Activity.EVENT else 0.0


def usual(activity: Activity) -> float:
    """Returns the time within which a handler is expected to move on."""
    if activity is Activity.IDLE:
        return 0.0
    return MINUTE if activity is Activity.AWAITED_IO else BRIEF
