"""Tells the masters about kept handlers, which stay in the worker's memory while their tasks are suspended.

This module also asks which of those tasks have finished, so that the worker can free their handlers.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable

from .._transport.masters import Interrupted
from .._transport.wire import Interrupt
from .._workflow.history import Json
from ..errors import NoMaster, NotTrusted, Refused
from .identity import Identity
from .supervision import SupervisedThread

log = logging.getLogger("taskraft")

MAX_ITEMS = 1000  # the maximum length of each list in a request


class HandlerReporter(SupervisedThread):
    """A thread that sends the queued reports in batches, and retries until a master responds.

    The thread also finds suspended handlers that are still in memory although their tasks have finished. For each such
    handler, it calls `drop` with the task's ID and the attempt's fence.
    """

    def __init__(self, me: Identity, drop: Callable[[int, int], None]) -> None:
        super().__init__(name="taskraft-handlers", daemon=True)
        self._me = me
        self._drop = drop
        self._interrupt = Interrupt()
        self._changed = threading.Condition()
        self._reports: list[Json] = []  # the unconfirmed reports, including the batch that is being sent
        # The suspended handlers in memory whose tasks may have finished, each as a task ID and an attempt's fence.
        self._kept: list[tuple[int, int]] = []

    def report(self, task: int, fence: int, news: dict[str, bool]) -> None:
        """Queues a HandlerReport."""
        with self._changed:
            self._reports.append({"task": str(task), "fence": str(fence), **news})
            self._changed.notify_all()

    def ask_about(self, kept: list[tuple[int, int]]) -> None:
        """Queues a question to the masters: have the tasks of these suspended handlers finished?

        `kept` has a task ID and a fence for each handler. The call is ignored while an earlier question is still
        queued.
        """
        with self._changed:
            self._kept = self._kept or kept
            self._changed.notify_all()

    def close(self, timeout: float) -> None:
        """Waits up to `timeout` seconds for the masters to receive all reports, and stops the thread."""
        with self._changed:
            self._changed.wait_for(lambda: not self._reports, timeout)
            self._interrupt.set()
            self._changed.notify_all()
        self.join()

    def _serve(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._reports or self._kept or self._interrupt.event.is_set())
                reports = self._reports[:MAX_ITEMS]
                fences = dict(self._kept[:MAX_ITEMS])
                del self._kept[:MAX_ITEMS]
            try:
                answer = self._send({"reports": reports, "kept": list(map(str, fences))})
            except Interrupted:
                return
            with self._changed:
                del self._reports[: len(reports)]
                self._changed.notify_all()
            for task in map(int, answer.get("gone", ())):
                self._drop(task, fences[task])

    def _send(self, body: Json) -> Json:
        while not self._interrupt.event.is_set():
            try:
                return self._me.ask("handlers", body, interrupt=self._interrupt)
            except (NoMaster, NotTrusted) as e:
                self._me.silence(e)
            except Refused as e:
                # give up: the masters' timers will replay these tasks
                if e.status < 500 and e.status not in (401, 429):
                    log.warning("the masters reject reports on suspended handlers: %s", e)
                    return {}
            self._interrupt.event.wait(0.5)
        raise Interrupted
