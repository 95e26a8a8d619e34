"""Limits the slots that are occupied by second runs that cannot be kept (see kept.py).

Such a run holds its slot while it waits, and is called a holder.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable

from .._workflow import allowance
from .attempt import Attempt

# Seconds without a wait after which a holder counts as an ordinary task, for example during a long step.
ABSENCE = 60.0


class SlotHolders:
    """Limits holders to half of the worker's slots. Further second runs are postponed, and are woken one at a time.

    A run is postponed only because of holders that are waiting. Each such holder reaches its time limit or
    continues before the postponed run's timer expires.
    """

    def __init__(self, slots: int, wake: Callable[[int, int], None]) -> None:
        self._most = max(slots // 2, 1)
        self._wake = wake
        self._lock = threading.Lock()
        self._holders: dict[Attempt, float] = {}  # the monotonic time at which each holder was last admitted
        self._rejected: set[Attempt] = set()  # the attempts that were rejected and are still unwinding
        # The postponed runs, oldest first. Each entry has the expiry time of the masters' timer, the task and the fence.
        self._postponed: deque[tuple[float, int, int]] = deque()

    def admit(self, attempt: Attempt) -> bool:
        """Reports whether a second run may hold its slot. A waiting run calls this method again every few seconds."""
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
