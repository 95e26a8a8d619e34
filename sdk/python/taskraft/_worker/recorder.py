"""Recording what handlers have done."""

from __future__ import annotations

import logging
import threading
from concurrent.futures import Future
from typing import Any

from .._transport.masters import Interrupted
from .._transport.wire import Interrupt
from ..errors import NoMaster, NotTrusted, Refused
from .identity import MAX_BYTES, MAX_REPORTS, Identity
from .supervision import SupervisedThread
from .workflow_requests import Requests

log = logging.getLogger("taskraft")

_GONE = {"NO_SESSION", "BOOT_REPLACED"}  # the tasks are others' by now
_BAD = {"INVALID_FIELD", "BODY_TOO_LARGE", "MALFORMED_REQUEST"}  # it is one step's own fault

Recording = tuple[dict[str, Any], Future[str]]


class Recorder(SupervisedThread):
    """Sends the steps of all handlers since its last request, until a master has answered."""

    def __init__(self, me: Identity) -> None:
        super().__init__(name="taskraft-recorder", daemon=True)
        self._me = me
        self._interrupt = Interrupt()
        self.requests = Requests(me, self._interrupt)
        self._came = threading.Condition()
        self._waiting: list[Recording] = []

    def close(self) -> None:
        """Ends the thread. Nobody waits for it any more."""
        self._interrupt.set()
        with self._came:
            self._came.notify()
        self.join()

    def record(self, step: dict[str, Any]) -> Future[str]:
        """Has a step recorded. The answer is a StepOutcome, or why the masters refuse it."""
        if "ask" in step:
            return self.requests.send(step)
        answer: Future[str] = Future()
        answer.set_running_or_notify_cancel()  # a handler that stops does not take it back
        with self._came:
            self._waiting.append((step, answer))
            self._came.notify()
        return answer

    def _serve(self) -> None:
        try:
            while steps := self._next():
                self._send(steps)
        except Interrupted:
            pass

    def _next(self) -> list[Recording]:
        """Waits for steps and returns what fits into a request; none once all is over."""
        with self._came:
            self._came.wait_for(lambda: self._waiting or self._interrupt.event.is_set())
            size = count = 0
            for step, _ in self._waiting[:MAX_REPORTS]:
                size += len(step.get("result", "")) + len(step.get("error", ""))
                if count and size > MAX_BYTES:
                    break
                count += 1
            steps, self._waiting = self._waiting[:count], self._waiting[count:]
            return steps

    def _send(self, steps: list[Recording]) -> None:
        body = {"steps": [step for step, _ in steps]}
        while True:
            try:
                said = self._me.ask("steps", body, interrupt=self._interrupt)
                answers = said.get("outcomes", [])
                if len(answers) != len(steps):
                    answers = [f"{len(answers)} answers for {len(steps)} steps"] * len(steps)
                break
            except (NoMaster, NotTrusted) as e:
                self._me.silence(e)
                self._interrupt.event.wait(1.0 if isinstance(e, NotTrusted) else 0.0)
            except Refused as e:
                if e.status == 401 or not e.reason:  # its file may get a new token soon, or the proxy recover
                    log.warning("the masters refuse to record steps, trying again: %s", e)
                    self._interrupt.event.wait(1.0)
                    continue
                if e.reason in _BAD and len(steps) > 1:
                    for one in steps:
                        self._send([one])
                    return
                answers = ["STEP_VOID" if e.reason in _GONE else str(e)] * len(steps)
                break
        for (_, future), answer in zip(steps, answers):
            future.set_result(answer)
