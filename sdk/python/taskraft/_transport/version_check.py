"""Checks once for each client that the masters are recent enough for this SDK."""

from __future__ import annotations

import threading
import time
from collections.abc import Awaitable, Callable
from typing import Any

from .._core.feature import FLOOR
from .._core.io_waits import pause
from .._core.per_process import PerProcess
from ..errors import CallTimeout, NoMaster, Refused
from .wire import Interrupt

STATUS_PATH = "/v1/cluster/status"
# Seconds for which a call waits for another call's version check, before it sends a request of its own.
SHARE_TIMEOUT = 1.0
_MAX_POLL_INTERVAL = 0.05  # seconds


class TooOld(Refused):
    """A master or its cluster is below the SDK's lowest feature level. No retry can succeed before an upgrade."""

    def __init__(self, detail: str) -> None:
        super().__init__(409, {"reason": "LEVEL_REFUSED", "detail": detail})


class VersionCheck:
    """Reads a master's status before a client's first call. Threads and event loops may share one VersionCheck.

    Only a successful check is cached, so that a client starts to work once its masters are upgraded.
    """

    def __init__(self) -> None:
        self.has_passed = False
        # The call that requests the status on behalf of all calls holds this lock.
        self._reading = PerProcess(threading.Lock)

    async def run(self, read_status: Callable[[], Awaitable[dict[str, Any]]], deadline: float, interrupt: Interrupt | None) -> None:
        """Returns when the check has passed. Raises TooOld, or the error of `read_status`.

        Concurrent calls share one request. If that request is slow, each waiting call sends its own request. There are
        two reasons: each call has its own timeout and patience, and a waiting call may be blocking the event loop of
        the first call.
        """
        reading = self._reading.get()
        until = min(deadline, time.monotonic() + SHARE_TIMEOUT)
        interval = 0.001
        while not self.has_passed:
            if reading.acquire(blocking=False):
                try:
                    await self._check(read_status)
                finally:
                    reading.release()
            elif time.monotonic() >= until or (interrupt is not None and interrupt.event.is_set()):
                await self._check(read_status)
            else:
                await pause(interval)
                interval = min(2 * interval, _MAX_POLL_INTERVAL)

    async def _check(self, read_status: Callable[[], Awaitable[dict[str, Any]]]) -> None:
        try:
            status = await read_status()
        except (NoMaster, CallTimeout) as e:
            e.maybe = False  # the call itself has not been sent
            raise
        if status.get("newest_feature_level", 0) < FLOOR:
            master = f"master {status.get('name', '')} runs version {status.get('version', '')}"
            raise TooOld(f"{master}, which is too old for this SDK: upgrade the masters first (docs/operate/upgrade.md)")
        self.has_passed = True


def cluster_level(status: dict[str, Any]) -> int:
    """Returns the cluster's feature level from a master's status. Raises TooOld if the level is too low for the SDK.

    Only the status of a serving leader causes TooOld, because any other master may still be replaying its log.
    """
    level: int = status.get("feature_level", 1)
    if level < FLOOR and status.get("serving"):
        raise TooOld(f"the cluster is at feature level {level}, and this SDK needs level {FLOOR}: run taskraft cluster finalize")
    return level


def is_level_current(status: dict[str, Any]) -> bool:
    """Reports whether a master's status shows the cluster's present feature level, and not one from earlier in the log."""
    has_leader = bool(status.get("leader", {}).get("name"))
    is_caught_up = int(status.get("applied_index", 0)) >= int(status.get("commit_index", 0)) > 0
    return bool(status.get("serving")) or (status.get("role") == "follower" and has_leader and is_caught_up)
