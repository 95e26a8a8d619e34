"""Sends a workflow's requests to the masters, other than the requests that record steps.

These requests pass through Attempt.record like steps, so they work from every kind of pool. Each request is a dict
whose "ask" is "level", "waits", "inputs" or "blob".
"""

from __future__ import annotations

import contextlib
import json
import threading
import time
from concurrent.futures import Future, wait
from typing import Any
from urllib.parse import urlencode

from .._core.feature import FLOOR
from .._core.sync_bridge import block
from .._transport import blobs
from .._transport.background import Threads
from .._transport.version_check import STATUS_PATH, TooOld, cluster_level
from .._transport.wire import Interrupt
from ..errors import NoMaster, NotTrusted, Refused
from .identity import Identity

RECHECK = 5.0  # seconds for which a feature level that was too low is cached

_threads = Threads("taskraft-request", 16)
_downloads = Threads("taskraft-download", 8)  # separate, so that downloads do not delay other requests


class Requests:
    """Sends workflow requests, and retries each request until a master responds or the interrupt is set."""

    def __init__(self, me: Identity, interrupt: Interrupt) -> None:
        self.level = FLOOR  # the cluster's last known feature level, which never decreases
        self.too_old: TooOld | None = None  # set once a read of the level has shown that the worker must stop
        self._recheck = 0.0
        # After a read of the feature level was rejected, the monotonic time before which the level is not read again.
        # An outage does not set this time.
        self._refused_until = 0.0
        self._refreshing = threading.Lock()  # held while _refresh_level runs in the background
        self._wakes: set[Future[str]] = set()  # unanswered requests to resume a handler
        self._me, self._interrupt = me, interrupt

    def has_level(self, level: int) -> bool | None:
        """Reports whether the cluster has a feature level. Returns None if the level must be read from the masters."""
        return self.level >= level or (False if time.monotonic() < self._recheck else None)

    def allows(self, level: int) -> bool:
        """Reports whether the cluster is known to have a feature level. Use this method for an optional field.

        If the cached level is too low and stale, this method first reads the level from the masters.
        """
        if self._should_refresh(level):
            self._refresh_level()
        return self.level >= level

    def allows_now(self, level: int) -> bool:
        """Reports whether the cluster is known to have a feature level, without blocking.

        A stale cached level is refreshed in the background, for later calls.
        """
        if self._should_refresh(level) and self._refreshing.acquire(blocking=False):
            with contextlib.suppress(RuntimeError):  # the machine has no more threads, and the job stays queued
                _threads.run(self._refresh_in_background)
        return self.level >= level

    def check_floor(self) -> None:
        """Raises TooOld if a read of the level has shown that the worker cannot work in this cluster."""
        if self.too_old is not None:
            raise self.too_old

    def _should_refresh(self, level: int) -> bool:
        return self.has_level(level) is None and time.monotonic() >= self._refused_until

    def _refresh_in_background(self) -> None:
        self._refresh_level()
        self._refreshing.release()

    def _refresh_level(self) -> None:
        """Reads the cluster's feature level from the masters. It does not retry, so that no report is delayed by the
        read.
        """
        try:
            self._read_level()
        except NoMaster:
            pass  # the caller's own request fails too, and its retry reads the level again
        except TooOld as e:
            self.too_old = e
        except Exception:
            self._refused_until = time.monotonic() + RECHECK

    def _read_level(self) -> None:
        status = self._me.read(STATUS_PATH, self._interrupt)
        self.level = max(self.level, cluster_level(status))
        self._recheck = time.monotonic() + RECHECK

    def send(self, request: dict[str, Any]) -> Future[str]:
        """Sends a request in the background, and returns a future for the response as JSON.

        The response for an error has the fields "refused" and "permanent".
        """
        answer: Future[str] = Future()
        answer.set_running_or_notify_cancel()
        if request.get("resume"):
            self._wakes.add(answer)
            answer.add_done_callback(self._wakes.discard)
        threads = _downloads if request["ask"] == "blob" else _threads
        threads.run(lambda: answer.set_result(json.dumps(self._answer(request))))
        return answer

    def settle(self, timeout: float) -> None:
        """Waits up to `timeout` seconds for the pending requests that resume suspended tasks.

        The worker calls this method before it closes its session, because no handler waits for these requests.
        """
        wait(self._wakes.copy(), timeout)

    def _answer(self, request: dict[str, Any]) -> dict[str, Any]:
        while True:
            try:
                return self._ask(**request)
            except (NoMaster, NotTrusted) as e:
                self._me.silence(e)
                if self._interrupt.event.wait(1.0 if isinstance(e, NotTrusted) else 0.0):
                    return {"refused": str(e), "permanent": False}
            except Refused as e:
                # an empty reason comes from a proxy
                if e.reason in ("TOKEN_EXPIRED", "") and e.status != 413 and not self._interrupt.event.wait(0.5):
                    continue
                if e.reason in ("NO_SESSION", "BOOT_REPLACED"):
                    return {"outcome": "STEP_VOID"}
                return {"refused": str(e), "permanent": bool(e.reason) and e.status in (400, 403, 413, 422)}
            except BaseException as e:  # the handler must get an answer
                return {"refused": f"the worker has given up: {e!r}", "permanent": False}

    def _ask(self, ask: str, task: str, fence: str, **more: Any) -> dict[str, Any]:
        if ask == "waits":
            if foreign := self._me.check_children(more["start"]):
                return {"refused": foreign, "permanent": True}
            return self._me.ask("waits", {"task": task, "fence": fence, **more}, interrupt=self._interrupt)
        if ask == "inputs":
            query = urlencode({"page_size": 1000, **more}, doseq=True)
            return self._me.read(f"/v1/tasks/{task}/inputs?{query}", self._interrupt)
        if ask == "blob":
            block(blobs.fill(self._me.masters, task, more, "result", more["input"]))
            return more
        if self.level < more["want"]:
            self._read_level()
        return {"level": self.level}
