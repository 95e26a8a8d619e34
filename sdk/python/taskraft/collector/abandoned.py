"""The calls that still run although their tasks have timed out, and the tasks that they may be blocking.

Such a call may hold the locks of all its items while it waits for one of them. A later call with
another of these items then hangs too, through no fault of that item.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import dataclass

from ..worker.attempt import Attempt

_MAX_HUNG_PROBES = 2  # each may hold a connection
_MEMORY = 3600.0  # seconds after which a call that never returns no longer counts

type _TaskKey = tuple[str, int]  # cluster and id


@dataclass
class _Abandoned:
    """One call whose function has not returned."""

    tasks: set[_TaskKey]  # without those for which a later call has returned in time
    is_probe: bool
    forget_at: float


class AbandonedCalls:
    """The abandoned calls of one queue. A probe is a call with only the item of a blocked task."""

    def __init__(self) -> None:
        self._calls: dict[object, _Abandoned] = {}

    def add(self, call: object, attempts: Iterable[Attempt], is_probe: bool) -> None:
        """Notes that a task has timed out in a call, or that the call was given up."""
        if call not in self._calls:
            self._calls[call] = _Abandoned(set(map(_key_of, attempts)), is_probe, time.monotonic() + _MEMORY)

    def note_return(self, call: object, in_time: Iterable[Attempt]) -> None:
        """Notes that a function has returned. in_time has the attempts that were still waiting for it."""
        self._calls.pop(call, None)
        if not self._calls:
            return
        cleared = set(map(_key_of, in_time))
        for other in self._calls.values():
            other.tasks -= cleared

    def blocks(self, attempt: Attempt) -> bool:
        """Reports whether an abandoned call has a task's item, and that of another task which may be the cause of its hang."""
        return any(len(call.tasks) > 1 and _key_of(attempt) in call.tasks for call in self._recent())

    def may_probe(self, attempt: Attempt) -> bool:
        """Reports whether a blocked task may get a call now."""
        probes = [call for call in self._recent() if call.is_probe]
        return len(probes) < _MAX_HUNG_PROBES and not any(_key_of(attempt) in call.tasks for call in probes)

    def _recent(self) -> list[_Abandoned]:
        now = time.monotonic()
        return [call for call in self._calls.values() if now < call.forget_at]


def _key_of(attempt: Attempt) -> _TaskKey:
    return attempt.cluster, attempt.task
