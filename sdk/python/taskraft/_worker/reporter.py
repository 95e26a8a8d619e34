"""Telling the masters what has ended."""

from __future__ import annotations

import logging
import time

from ..errors import NoMaster, NotTrusted, Refused
from .attempt import Attempt
from .handler import log_failure
from .heart import Heart
from .identity import Identity
from .report import Report, failed, note_outcome
from .stream import Session, message_of
from .supervision import SupervisedThread
from .table import Table

log = logging.getLogger("taskraft")

_GONE = {"NO_SESSION", "BOOT_REPLACED"}  # the tasks are others' by now
_BAD = {"INVALID_FIELD", "BODY_TOO_LARGE", "MALFORMED_REQUEST"}  # it is a report's own fault


class Reporter(SupervisedThread):
    """Sends everything that has finished since its last message: on the stream, or as a request."""

    def __init__(self, me: Identity, table: Table, heart: Heart, session: Session) -> None:
        super().__init__(name="taskraft-reporter", daemon=True)
        self._me, self._table, self._heart = me, table, heart
        self._session = session
        self.given_up = False  # nobody waits for it any more

    def _serve(self) -> None:
        while reports := self._table.next_reports():
            self._tell_last_news([a for a, _ in reports])
            if not self._session.report(reports):
                self._send(reports)
                self._table.settled()

    def _tell_last_news(self, ended: list[Attempt]) -> None:
        """Sends the last progress of handlers, in as many heartbeats as it takes."""
        left = [a for a in ended if a.has_news()]
        while left and self._heart.tell(left):
            before, left = left, [a for a in left if a.has_news()]
            if len(left) == len(before):
                return  # the masters do not take it

    def _send(self, reports: list[tuple[Attempt, Report]]) -> None:
        body = message_of(reports)
        while not self.given_up:
            try:
                outcomes = {o.get("fence"): o.get("outcome", "") for o in self._me.ask("report", body).get("outcomes", ())}
                for attempt, report in reports:
                    note_outcome(attempt, report, outcomes.get(report.body["fence"], "ACCEPTED"))
                return
            except NoMaster as e:
                self._me.silence(e)
            except NotTrusted as e:
                self._me.silence(e)
                time.sleep(1)
            except Refused as e:
                if e.reason in _GONE:
                    log.warning("%d results came too late: %s", len(reports), e)
                elif e.reason in _BAD:
                    self._divide(reports, e)
                else:
                    log.warning("the masters refuse reports, trying again: %s", e)
                    time.sleep(1)
                    continue
                return

    def _divide(self, reports: list[tuple[Attempt, Report]], why: Refused) -> None:
        """Finds the report that the masters do not take, such as one with too large a result."""
        if len(reports) > 1:
            for one in reports:
                self._send([one])
            return
        attempt, report = reports[0]
        note_outcome(attempt, report, why.reason)
        if report.body.get("permanent"):
            log.error("the masters take no report of task %d: %s", attempt.task, why)
            return
        text = f"the masters refused the report: {why}"
        report = failed(attempt, text, permanent=True)
        log_failure(attempt, report)
        self._send([(attempt, report)])
