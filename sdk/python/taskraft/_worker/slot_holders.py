"""Keeps waiting workflows from occupying all of a worker's slots.

The limit applies only to second runs, which are replays with higher time limits (see kept.py). If a second run cannot
stay in memory without a slot, it waits in its slot, and is called a holder.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable

from .._workflow import allowance
from .attempt import Attempt

# A handler stops counting as a slot holder if it has not waited for this many seconds. It is then doing ordinary work,
# such as a long step.
ABSENCE = 60.0


class SlotHolders:
    """Lets at most half of a worker's slots be occupied by holders, which are second runs that wait in their slots.

    A second run over the limit is postponed: its task is suspended with a timer, and is woken early when there is room.
    Tasks are woken one at a time. Only holders that are waiting count towards the limit. The timer is long enough for
    each of them to continue or to reach its time limit.
    """

    def __init__(self, slots: int, wake: Callable[[int, int], None]) -> None:
        self._most = max(slots // 2, 1)
        self._wake = wake
        self._lock = threading.Lock()
        self._holders: dict[Attempt, float] = {}  # the monotonic time at which each holder was last admitted
        self._rejected: set[Attempt] = set()  # the attempts that were rejected and are still unwinding
        # The tasks that were postponed because too many handlers wait in their slots, oldest first. Each entry has the
        # time at which the masters wake the task anyway, the task's ID and the attempt's fence.
        self._postponed: deque[tuple[float, int, int]] = deque()

    def admit(self, attempt: Attempt) -> bool:
        """Reports whether a handler may wait in its slot. A waiting handler calls this method again every few seconds."""
        with self._lock:
            if attempt in self._holders or len(self._holders) < self._most:
                self._holders[attempt] = time.monotonic()
                return True
            self._rejected.add(attempt)
            return False

    def leave(self, attempt: Attempt) -> None:
        """Notes that an attempt frees its slot."""
        if attempt not in self._holders and attempt not in self._rejected:
            return
        with self._lock:
            if attempt in self._rejected:
                self._rejected.remove(attempt)
                self._postponed.append((time.monotonic() + allowance.POSTPONED_DELAY, attempt.task, attempt.fence))
                return
            self._holders.pop(attempt, None)
        self.wake_next()

    def wake_next(self) -> None:
        """Wakes the oldest postponed task, if there is room for it."""
        with self._lock:
            now = time.monotonic()
            self._holders = {attempt: admitted for attempt, admitted in self._holders.items() if now - admitted < ABSENCE}
            while self._postponed and self._postponed[0][0] < now:
                self._postponed.popleft()
            if not self._postponed or len(self._holders) >= self._most:
                return
            _, task, fence = self._postponed.popleft()
        self._wake(task, fence)
