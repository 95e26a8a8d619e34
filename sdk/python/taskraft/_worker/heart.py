"""Telling the masters what is held, and learning what has to stop."""

from __future__ import annotations

import logging
import random
import threading
import time
from typing import Any

from .._transport.masters import Interrupted
from .._transport.version_check import TooOld
from .._transport.wire import Interrupt
from ..errors import NoMaster, NotTrusted, Refused
from .attempt import Attempt
from .identity import MAX_BYTES, Identity
from .running_steps import RunningSteps
from .standby import Standby
from .supervision import SupervisedThread
from .table import Table

FIRST = 0.02  # seconds until the first one, by when a poll has told the masters of the worker

log = logging.getLogger("taskraft")


class Heart(SupervisedThread):
    """Sends a heartbeat each third of the time that masters wait for a silent worker.

    It does so from the start, also while nothing runs: masters wait for a worker that never sent
    one as long as its tasks may take. contact is when the last one that was answered was sent: the
    masters have kept the tasks at least since then.
    """

    def __init__(self, me: Identity, table: Table) -> None:
        super().__init__(name="taskraft-heart", daemon=True)
        self._me, self._table = me, table
        self.contact = time.monotonic()
        self.known = threading.Event()  # the masters count on heartbeats of this worker
        self.answered = False  # a leader has accepted the last heartbeat
        self.standby = Standby(me, table.begun)
        self._interrupt = Interrupt()
        self._wake = threading.Event()
        self._lock = threading.Lock()  # one heartbeat at a time
        self._running_steps = RunningSteps()
        self._term = ""
        self._sessionless = 0.0  # since when it has attempts but no session
        self._refusal = ""  # that was logged

    def close(self) -> None:
        """Ends the thread."""
        self._interrupt.set()
        self._wake.set()
        self.join()
        self.standby.close()

    def last_contact(self) -> float:
        """Returns when the last heartbeat that was answered was sent, here or by the standby."""
        return max(self.contact, self.standby.contact())

    def beat_now(self) -> None:
        """Sends a heartbeat at once: a handler has told something."""
        self._wake.set()

    def _serve(self) -> None:
        heard = False
        while not self._interrupt.event.is_set():
            self._wake.wait(self._me.ttl / 3 if heard else FIRST)
            self._wake.clear()
            if not self._interrupt.event.is_set():
                heard = self.tell(self._table.running())

    def tell(self, attempts: list[Attempt]) -> bool:
        """Sends a heartbeat, with what these attempts have to tell. False: try again soon."""
        with self._lock:
            try:
                self._beat(attempts)
                self.answered = True
                self.known.set()
                return True
            except NoMaster as e:
                self.answered = False
                self._me.silence(e)
            except Interrupted:
                pass
            except TooOld:
                return True  # the poller stops the worker with this error
            except NotTrusted as e:
                self.answered = False
                self._me.silence(e)
                return True  # soon would be no better
            except Refused as e:
                self.answered = False
                if e.reason not in ("NO_SESSION", "BOOT_REPLACED"):
                    if str(e) != self._refusal:
                        log.warning("the masters refuse heartbeats: %s", e)
                    self._refusal = str(e)
                    return True
                self.known.clear()
                if not attempts:  # as before its first session
                    self._sessionless = 0.0
                    return False
                # The next session takes the attempts along, but a worker that asks for no tasks opens none.
                self._sessionless = self._sessionless or time.monotonic()
                if e.reason == "BOOT_REPLACED" or time.monotonic() - self._sessionless > self._me.ttl:
                    for attempt in attempts:
                        attempt.stop("lost")
        return False

    def _beat(self, attempts: list[Attempt]) -> None:
        told = [(a.live, new) for a in attempts if a.live and (new := a.live.news())]
        told = random.sample(told, min(len(told), MAX_BYTES // 512))  # the rest is in the next one
        body: dict[str, Any] = {"held": self._table.held()}
        if told:
            body["progress"] = [new for _, new in told]
        sent = time.monotonic()
        self.standby.rest(self._table.running)
        answer = self._send(body)
        self.contact, self._refusal, self._sessionless = sent, "", 0.0
        self._me.ttl = self._me.ttl_of(answer)
        for live, new in told:
            live.sent = new
        term = answer.get("position", {}).get("term", "")
        if term != self._term:  # a new leader has none of it
            self._term = term
            for attempt in self._table.running():
                if attempt.live is not None:
                    attempt.live.sent = None
                if attempt.output is not None:
                    attempt.output.leader_is(int(term or 0))
        self._table.abort(answer.get("aborts", []))

    def _send(self, body: dict[str, Any]) -> dict[str, Any]:
        """Sends a heartbeat with the running steps."""
        running = self._running_steps.report(self._table.running())
        if running is not None:
            body = {**body, "running": running}
        third = self._me.ttl / 3
        answer = self._me.ask("heartbeat", body, patience=third, answer_time=third, interrupt=self._interrupt)
        if running is not None:
            self._running_steps.accepted(running)
        return answer
