"""Storing the schedules that a worker's code declares."""

from __future__ import annotations

import dataclasses
import logging
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ..call import Call
from ..client import Client
from ..errors import NoMaster, Refused, TaskraftError
from ..feature import APP_SCHEDULES, lacks
from ..frameworks import django_settings
from ..masters import Masters
from ..notices import warn_once
from ..records import ScheduleRecord
from ..schedules import create_schedule, names_zone, revision_of, schedule_spec
from ..twins import block
from .link import Link

log = logging.getLogger("taskraft")

REDECLARE = 30.0  # seconds between tries while the masters keep another definition
_PAUSE = 5.0  # seconds between tries while no master responds
_INVALID = "invalid"  # the revision of a schedule that cannot be encoded. It keeps the stored one from becoming dormant.


@dataclasses.dataclass(frozen=True)
class Periodic:
    """A schedule that @taskraft.periodic has declared."""

    name: str
    cron: str
    kind: str
    call: Callable[[], Call[Any]]  # late, because annotations may name classes further down
    options: Mapping[str, Any]  # of schedule_spec
    task: object  # what was decorated


declared: dict[str, Periodic] = {}  # by name


class Declaration:
    """A schedule with its encoded task. An encrypted payload differs each time, so a worker encodes it once."""

    def __init__(self, schedule: Periodic) -> None:
        self.name, self.cron = schedule.name, schedule.cron
        self._call = schedule.call()
        options = dict(schedule.options)
        if options["time_zone"] is None:
            options["time_zone"] = _django_zone(schedule.cron)
        self._spec = schedule_spec(schedule.cron, self._call, **options)
        self.revision = revision_of(self._spec)

    def masters(self, client: Client) -> Masters:
        """Returns the masters of the cluster that has the schedule's queue."""
        return client._of(self._call)

    def store(self, client: Client, app: str, replace: bool) -> ScheduleRecord:
        """Creates the schedule, or updates it. A paused schedule stays paused."""
        body = {"name": self.name, "spec": self._spec, "replace": replace}
        if app:
            body |= {"app": app, "revision": self.revision}
        return block(create_schedule(self.masters(client), body))


def _django_zone(cron: str) -> str | None:
    """Returns Django's TIME_ZONE, or None without Django and for an expression that needs no zone."""
    settings = django_settings()
    if settings is None or names_zone(cron) or cron.lstrip().startswith("@every"):
        return None
    zone: str | None = settings.TIME_ZONE
    return zone


def supports_apps(masters: Masters) -> bool:
    """Asks whether a cluster's schedules can belong to applications, and warns if they cannot."""
    if masters.call("GET", "/v1/cluster/status").json().get("feature_level", 1) >= APP_SCHEDULES:
        return True
    warn_once(f"schedules are stored without their application: {lacks('the option app', APP_SCHEDULES)}")
    return False


class Declarer:
    """Stores the schedules of one worker in the background, because a worker can start before the masters."""

    def __init__(self, client: Client, app: str, kinds: Sequence[str]) -> None:
        self._client, self._app = client, app
        self._declarations: list[Declaration] = []
        # What the worker's sessions announce. It includes the schedules of tasks that other workers
        # handle, or those would become dormant while these other workers are scaled to zero.
        self.revisions: dict[str, str] = {}
        for schedule in declared.values():
            if app or schedule.kind in kinds:
                self._add(schedule, is_handled=schedule.kind in kinds)
        self._pending: list[Declaration] = []
        self._unowned: set[str] = set()  # the schedules that were stored without an application
        self._errors: dict[str, str] = {}  # the error that was last logged, by schedule
        self._session_opened = False
        self._closed = False
        self._wake = threading.Event()

    def _add(self, schedule: Periodic, is_handled: bool) -> None:
        try:
            declaration = Declaration(schedule)
        except Exception as e:  # encoding runs the application's code, and the worker's other tasks do not depend on it
            log.error("schedule %s was not created or updated: %s", schedule.name, e)
            self.revisions[schedule.name] = _INVALID
            return
        self.revisions[schedule.name] = declaration.revision
        if is_handled:
            self._declarations.append(declaration)

    def start(self, links: Sequence[Link]) -> None:
        """Begins to store the schedules."""
        if self._app or self._declarations:
            threading.Thread(target=self._run, args=(links,), name="taskraft-periodic", daemon=True).start()

    def close(self) -> None:
        """Ends the thread, after the request that it is making."""
        self._closed = True
        self._wake.set()

    def on_session_opened(self) -> None:
        """Sends all schedules again: while the worker had no session, other workers could replace them."""
        self._session_opened = True
        self._wake.set()

    def _run(self, links: Sequence[Link]) -> None:
        if not self._app:
            self._pending = self._declarations
        while not self._closed:
            self._wake.clear()
            if self._session_opened:
                self._session_opened = False
                self._pending = self._declarations
            self._pending = [one for one in self._pending if not self._closed and not self._try(one)]
            if not (self._app or self._pending):
                return
            for link in links:
                link.announce_app()
            self._wake.wait(REDECLARE if self._app else _PAUSE)

    def _try(self, declaration: Declaration) -> bool:
        """Sends a schedule. False: it must be sent again."""
        try:
            return self._declare(declaration)
        except NoMaster:  # the worker logs that
            return False
        except (TaskraftError, ValueError) as e:
            if self._errors.get(declaration.name) != str(e):
                self._errors[declaration.name] = str(e)
                log.error("schedule %s was not created or updated: %s", declaration.name, e)
            # An application's declaration can overwrite no newer one, so it is repeated until an operator has
            # removed the cause. The exception is a missing permission, whose repeats would fill the audit log.
            return not self._app or (isinstance(e, Refused) and e.status == 403)

    def _declare(self, declaration: Declaration) -> bool:
        if self._app and supports_apps(declaration.masters(self._client)):
            if declaration.store(self._client, self._app, replace=False).revision != declaration.revision:
                return False
            log.info("schedule %s runs at %s", declaration.name, declaration.cron)
            return True
        if declaration.name not in self._unowned:
            declaration.store(self._client, "", replace=True)
            self._unowned.add(declaration.name)
            log.info("schedule %s runs at %s", declaration.name, declaration.cron)
        return not self._app
