"""Getting tasks: from a stream, or by polling where there is none."""

from __future__ import annotations

import contextlib
import logging
import random
import time
from collections.abc import Callable, Iterable
from typing import Any

from .._core.durations import duration
from .._transport.masters import LONG_WAIT, Interrupted
from .._transport.streams import NoStream
from .._transport.version_check import TooOld
from ..errors import NoMaster, NotTrusted, Refused
from .attempt import Attempt
from .heart import Heart
from .identity import Identity
from .report import released
from .stream import Session
from .supervision import SupervisedThread
from .table import Table
from .workflow_requests import Requests

log = logging.getLogger("taskraft")

ANSWER_TIME = 3.0  # seconds behind the wait after which another master is asked
ACKNOWLEDGE_TIME = 1.0  # seconds for which handlers wait for the answer to an acknowledgement
PATIENCE = 3.0  # seconds without a master before that is logged
BEAR = 15.0  # seconds after which another process has the id, or the token is void, for good
# A poll is replaced by a late copy of itself now and then. So many within so many seconds show a
# clone of this process, such as a restored VM, that polls under the same boot id.
CLONE_POLLS, CLONE_WITHIN = 5, 30.0
_QUIET = {"WORKER_ID_IN_USE", "STREAM_REPLACED", "NO_SESSION"}  # as after a restart
_FOR_GOOD = {"BOOT_REPLACED", "INVALID_FIELD", "MALFORMED_REQUEST"}


class Poller(SupervisedThread):
    """Takes tasks as long as the worker lives. Once it has had to poll, it stays with that."""

    def __init__(
        self,
        me: Identity,
        table: Table,
        start: Callable[[list[Attempt]], None],
        ended: Callable[[Exception | None], None],
        heart: Heart,
        session: Session,
        requests: Requests,
    ) -> None:
        super().__init__(name="taskraft-poller", daemon=True)
        self._me, self._table, self._begin, self._ended = me, table, start, ended
        self._heart, self._session, self._requests = heart, session, requests
        self._polls = table.shared  # a poll asks for as many tasks as other clusters leave slots
        self._full = False  # more tasks came than there are slots
        self._interrupt = session.interrupt
        self._seq = 0
        self._epoch = 0  # of the standby, when the stream or the poll began
        self._asking: dict[str, Any] = {}  # the request that has no answer
        self._refused = 0.0  # since when, for a reason that may pass
        self._replaced: list[float] = []  # when polls were replaced lately
        self._answered = False  # once at least
        self._refusal = ""  # that was logged
        self._pause = 0.0  # the next one, if the worker is still unwell
        self._resume = 0.0  # when the present one ends

    def why_not_ready(self) -> str:
        """Returns why the worker cannot get tasks from this cluster, or ""."""
        if self._session.draining:
            return "draining"
        connected = self._polls or self._session.attached
        if not (self.is_alive() and connected and self._heart.answered):
            return "not attached to a leader"
        return ""

    def drain(self) -> None:
        """Takes no more tasks. A stream stays open, for the reports of those that run."""
        self._session.drain()
        if self._polls:
            self.close()

    def close(self) -> None:
        """Ends the thread. It gives up a request that waits."""
        self._session.close()
        self.join()
        if self._asking:
            self._hand_back()
            self._asking = {}

    def _hand_back(self) -> None:
        """Asks for the lost answer again, and releases what was in it.

        Otherwise these tasks would wait until the handlers that still run have ended.
        """
        body = {**self._asking, "wait": "0s", "held": self._table.held()}
        try:
            answer = self._me.ask("poll", body)
        except (NoMaster, NotTrusted) as e:
            self._me.silence(e)
            return
        except Refused:
            return  # the tasks that were under way are others'
        for attempt in self._table.take([Attempt(a) for a in answer.get("assignments", ())]):
            self._table.finish(attempt, released(attempt))

    def unwell(self) -> None:
        """Takes no tasks for a while: 1 s, and twice as long each time until a task succeeds."""
        now = time.monotonic()
        if now >= self._resume:
            self._pause = min(max(2 * self._pause, 1.0), 60.0)
            self._resume = now + self._pause * random.uniform(0.75, 1.25)
            self._session.pause(self._resume)
            log.warning("the worker is unwell and takes no tasks for %.1f s", self._pause)

    def pause(self, seconds: float) -> None:
        """Takes no tasks for at least so many seconds."""
        self._resume = max(self._resume, time.monotonic() + seconds)
        self._session.pause(self._resume)

    def well(self) -> None:
        """Notes that a task has succeeded."""
        self._pause /= 2

    def _serve(self) -> None:
        error: Exception | None = None
        try:
            if not self._polls:
                self._listen()
            self._polls = True
            while not self._session.draining:
                self._interrupt.event.wait(self._resume - time.monotonic())
                if self._interrupt.event.is_set() or not self._poll():
                    return
        except Interrupted:
            pass
        except Exception as e:
            error = e
        finally:
            self._ended(error)

    def _listen(self) -> None:
        """Takes tasks from the stream. It returns if the masters offer none."""
        while True:
            if not self._session.attached:
                self._epoch = self._heart.standby.epoch
            try:
                message = self._session.receive()
            except NoStream:
                return
            except NoMaster as e:
                self._me.silence(e)
                continue
            except Refused as e:
                self._after(e)
                continue
            if "attached" in message:
                self._note_answer(message["attached"])
                self._heart.known.set()
            if "assignments" in message:
                self._accept(message["assignments"])
            if self._is_outdated():
                self._session.reattach()
            if message.get("no_more_tasks") and self._me.exit_when_done:
                self._session.drain()
                self._ended(None)

    def _poll(self) -> bool:
        """Makes one request, until it is answered. False: there are no more tasks."""
        most, held = self._table.room()
        if self._full or most == 0:
            self._full = not self._table.wait_free(0.25)
            return True
        try:
            self._me.check_limits(self._interrupt)
        except NoMaster as e:
            self._me.silence(e)
            return True
        except Refused as e:
            self._after(e)
            return True
        self._seq += 1
        self._epoch = self._heart.standby.epoch
        # A request that waits keeps the session alive, also that of a machine which is gone.
        wait = 0.5 if self._me.exit_when_done else min(self._me.ttl / 2, LONG_WAIT)
        hello = self._me.hello(self._requests.allows)
        self._requests.check_floor()
        self._asking = body = {
            **hello,
            "slots": self._table.slots,
            "max": most,
            "held": held,
            "poll_seq": str(self._seq),
            "wait": duration(wait),
            "acknowledges": True,
        }
        patience = 0.0
        while True:
            try:
                answer = self._me.ask(
                    "poll", body, wait=wait, patience=patience, answer_time=ANSWER_TIME, interrupt=self._interrupt
                )
                break
            except NoMaster as e:
                if patience:
                    self._me.silence(e)
                # A proxy may have cut the poll short, which is no outage. Only a poll that does not wait can tell.
                body, wait, patience = {**body, "wait": "0s"}, 0.0, PATIENCE
            except Refused as e:
                self._asking = {}
                self._after(e)
                return True
        self._asking = {}
        self._note_answer(answer)
        assignments = answer.get("assignments", ())
        if self._me.needs_acknowledgement(assignments):
            self._acknowledge()
        self._accept(assignments)
        return not (self._me.exit_when_done and answer.get("no_more_tasks"))

    def _acknowledge(self) -> None:
        """Sends one heartbeat, whatever becomes of it, because the timeouts are running."""
        with contextlib.suppress(NoMaster, NotTrusted, Refused):
            self._me.ask("heartbeat", {"held": self._table.held()}, patience=0.0, answer_time=ACKNOWLEDGE_TIME)

    def _note_answer(self, answer: dict[str, Any]) -> None:
        self._me.note_answer(answer)
        self._refused = 0.0
        self._answered, self._refusal = True, ""

    def _is_outdated(self) -> bool:
        """Reports whether the standby has declared the worker blocked since the stream began, so that no attempt of it can begin."""
        return self._epoch % 2 == 1 or self._epoch != self._heart.standby.epoch

    def _accept(self, assignments: Iterable[dict[str, Any]]) -> None:
        """Begins the handlers of assignments, or releases those for which there is no room."""
        attempts = [Attempt(a) for a in assignments]
        for attempt in attempts:
            attempt._epoch = self._epoch
        new = self._table.take(attempts)
        if self._session.draining or time.monotonic() < self._resume:  # they were on their way
            for attempt in new:
                self._table.finish(attempt, released(attempt))
        elif new:
            # A handler goes on though its task was cancelled or timed out: the masters count its
            # slot as free.
            if excess := self._table.excess(new):
                self._session.tell_slots(patience=0.0)
                for attempt in excess:
                    self._table.finish(attempt, released(attempt))
                self._full = True
                self._heart.beat_now()  # it tells which handler has to stop
                new = [a for a in new if a not in excess]
            if self._polls:
                # If a handler takes the process down before the first heartbeat, its task would
                # wait for its whole timeout.
                self._heart.known.wait(self._me.ttl)
            self._begin(new)

    def _after(self, refusal: Refused) -> None:
        """Goes on after a refusal that may pass, and raises any other."""
        if isinstance(refusal, TooOld) or not self._bear(refusal):
            raise refusal
        if refusal.reason == "STREAM_REPLACED":
            self._part_from_clone()

    def _part_from_clone(self) -> None:
        """Notes a replaced poll, and takes a new identity after many, once no task is held."""
        now = time.monotonic()
        self._replaced = [at for at in self._replaced if now - at < CLONE_WITHIN] + [now]
        if len(self._replaced) < CLONE_POLLS or self._table.held():
            return
        self._replaced = []
        self._me.renew()
        self._heart.known.clear()
        self._heart.beat_now()
        log.warning("a clone of this process polls for tasks: continuing as worker %s", self._me.id)

    def _bear(self, refusal: Refused) -> bool:
        """Waits a little after a refusal that may pass."""
        now = time.monotonic()
        renewed = refusal.status == 401 and self._answered  # its file may get the new token soon
        proxy_fails = not refusal.reason and self._answered
        if refusal.reason == "TOKEN_EXPIRED" or proxy_fails:  # the provider or proxy may be down for any length of time
            self._refused = 0.0
        elif refusal.reason == "WORKER_ID_IN_USE" or renewed:
            self._refused = self._refused or now
            if now - self._refused > BEAR:
                return False
        elif refusal.reason in _FOR_GOOD or refusal.status in (401, 403) or not refusal.reason:  # no reason: a wrong address
            return False
        if refusal.reason not in _QUIET and str(refusal) != self._refusal:
            self._refusal = str(refusal)
            log.warning("the masters refuse to give tasks, trying again: %s", refusal)
        self._interrupt.event.wait(0.5)
        return True
