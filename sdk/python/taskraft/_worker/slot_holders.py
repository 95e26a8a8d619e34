"""The second runs that cannot be kept, and hold their slots instead."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable

from .._workflow import allowance
from .attempt import Attempt

ABSENCE = 60.0  # seconds without a wait after which a holder counts as an ordinary task, as in a long step


class SlotHolders:
    """Leaves half of the slots to other tasks. Further second runs are postponed, and woken one by one.

    A run is postponed only for holders that wait, and each of those settles or moves on before that run's timer ends.
    """

    def __init__(self, slots: int, wake: Callable[[int, int], None]) -> None:
        self._most = max(slots // 2, 1)
        self._wake = wake
        self._lock = threading.Lock()
        self._holders: dict[Attempt, float] = {}  # when each was last admitted
        self._rejected: set[Attempt] = set()  # still unwinding
        self._postponed: deque[tuple[float, int, int]] = deque()  # the end of the masters' timer, task and fence

    def admit(self, attempt: Attempt) -> bool:
        """Reports whether a second run may hold its slot. It asks again every few seconds while it waits."""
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
                self._postponed.append((time.monotonic() + allowance.POSTPONED, attempt.task, attempt.fence))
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
