"""Limits how long a handler may keep working outside steps while one of its branches is in a durable wait.

An example of such work is an HTTP request in a background asyncio task. A suspension may interrupt that work. The task
then gets a second run, which is a replay with higher limits. All times are in seconds.
"""

from __future__ import annotations

from .history import Json
from .idle import Activity

# The limit for a handler that may be idle. It is short because the handler may hold a lock that other tasks need.
BRIEF_TIMEOUT = 5.0
FIRST_RUN_TIMEOUT = 60.0  # the limit for I/O that the handler awaits in an ordinary run
SECOND_RUN_TIMEOUT = 600.0  # The limit for I/O in a second run, which is a replay that gives interrupted I/O more time.
REPORT_MARGIN = 10.0  # the extra time for a report to reach the masters before their timer expires
# The limit in a replay test. A plain future looks like I/O, and would otherwise delay the test by a minute.
REPLAY_TEST_TIMEOUT = 1.0
# How long a second run (a replay with higher limits) is put off if the worker has no capacity for it.
POSTPONED_DELAY = 900.0


class Allowance:
    """The time limits for work outside steps in one run of a handler."""

    def __init__(self, assignment: Json, inline: bool) -> None:
        self.second_run = bool(assignment.get("second_run"))
        self.longest = SECOND_RUN_TIMEOUT if self.second_run else FIRST_RUN_TIMEOUT
        # Give some attempts more time, so that slow I/O eventually finishes. Every 4th attempt gets twice the time,
        # every 8th attempt four times the time, and so on. A task whose waits finish often needs this, because it is
        # always replayed before its second run is due.
        number: int = 1 if inline else assignment.get("attempt", 1)
        self._factor = max((number & -number) // 2, 1)

    def end_second_run(self) -> None:
        """Lowers the limits to the values of an ordinary run."""
        self.second_run = False
        self.longest = FIRST_RUN_TIMEOUT

    def kept(self, activity: Activity) -> float:
        """Returns the seconds for which a suspended handler with this activity may stay in the worker's memory."""
        if activity is Activity.IDLE:
            return 0.0
        if self.second_run or activity is Activity.AWAITED_IO:
            return self.longest
        if activity is Activity.BACKGROUND_IO:
            return min(BRIEF_TIMEOUT * self._factor, self.longest)
        return BRIEF_TIMEOUT

    def in_slot(self, activity: Activity) -> float:
        """Returns the seconds for which a handler with this activity may delay its suspension, and so hold its slot.

        This limit applies if the handler cannot stay in memory during the suspension.
        """
        if activity is Activity.IDLE:
            return 0.0
        if self.second_run:
            return SECOND_RUN_TIMEOUT if activity.is_io else FIRST_RUN_TIMEOUT
        if activity.is_io:
            return min(progress_timeout(activity) * self._factor, SECOND_RUN_TIMEOUT)
        return BRIEF_TIMEOUT if activity is Activity.EVENT else 0.0


def progress_timeout(activity: Activity) -> float:
    """Returns the seconds within which a handler with this activity is expected to make progress."""
    if activity is Activity.IDLE:
        return 0.0
    return FIRST_RUN_TIMEOUT if activity is Activity.AWAITED_IO else BRIEF_TIMEOUT
