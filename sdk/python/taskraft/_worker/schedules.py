"""Sends the schedules that a worker's code declares to the masters."""

from __future__ import annotations

import contextlib
import dataclasses
import logging
import threading
from collections.abc import Callable, Collection, Mapping
from typing import Any

from .._client.client import Client
from .._client.frameworks import django_settings
from .._core import timeouts
from .._core.feature import DECLARATIONS
from .._core.sync_bridge import block
from .._tasks.call import Call
from .._tasks.schedules import create_schedule, names_zone, revision_of, schedule_spec
from .._transport.masters import Masters
from .._transport.version_check import STATUS_PATH, TooOld, cluster_level
from ..errors import CallTimeout, NoMaster, Refused, TaskraftError
from ..records import ScheduleRecord

log = logging.getLogger("taskraft")

# Seconds before a schedule is sent again, if the masters have kept a different definition of that schedule.
REDECLARE = 30.0
_PAUSE = 5.0  # seconds between tries while no master responds
START_TIME = 3.0  # seconds for which a worker's start waits for a master
ANY_APP = "*"  # the application name of a worker that has not set one


@dataclasses.dataclass(frozen=True)
class Periodic:
    """A schedule that @taskraft.periodic has declared."""

    name: str
    cron: str
    kind: str
    call: Callable[[], Call[Any]]  # deferred, because annotations may name classes that are defined later
    options: Mapping[str, Any]  # the keyword arguments for schedule_spec
    task: object  # the decorated task


declared: dict[str, Periodic] = {}  # by name
muted: list[object] = []  # while this list is not empty, a worker that starts leaves all schedules alone


class Declaration:
    """A schedule with its encoded task.

    A worker encodes the task only once, because an encrypted payload differs each time.
    """

    def __init__(self, schedule: Periodic) -> None:
        self.name, self.cron, self.kind = schedule.name, schedule.cron, schedule.kind
        self._call = schedule.call()
        options = dict(schedule.options)
        if options["time_zone"] is None:
            options["time_zone"] = _django_zone(schedule.cron)
        self._spec = schedule_spec(schedule.cron, self._call, **options)
        self.queue: str = self._spec["task"].get("queue") or "default"
        self.revision = revision_of(self._spec)
        self.summary = {"name": self.name, "queue": self.queue, "kind": self.kind, "revision": self.revision}

    def masters(self, client: Client) -> Masters:
        """Returns the masters of the cluster that has the schedule's queue."""
        return client._of(self._call)

    def store(self, client: Client, level: int, app: str, replace: bool) -> ScheduleRecord:
        """Creates the schedule, or updates it, in a cluster of this feature level. A paused schedule stays paused."""
        body = {"name": self.name, "spec": self._spec, "replace": replace}
        if app:
            body["app"] = app
        if app or level >= DECLARATIONS:
            body["revision"] = self.revision
        return block(create_schedule(self.masters(client), body))


def _django_zone(cron: str) -> str | None:
    """Returns Django's TIME_ZONE, or None without Django and for an expression that needs no zone."""
    settings = django_settings()
    if settings is None or names_zone(cron) or cron.lstrip().startswith("@every"):
        return None
    zone: str | None = settings.TIME_ZONE
    return zone


def feature_level(masters: Masters) -> int:
    """Reads a cluster's feature level from the masters."""
    return cluster_level(masters.get(STATUS_PATH))


def storable_app(app: str, level: int) -> str:
    """Returns `app` if a cluster of this feature level can record that application name, and "" otherwise."""
    return "" if app == ANY_APP and level < DECLARATIONS else app


def _check_declarations(masters: Masters, app: str, asked: list[Declaration]) -> dict[str, dict[str, str]]:
    """Returns the schedules that a cluster has as they are declared, by their declared names."""
    if feature_level(masters) < DECLARATIONS:
        return {}
    answer = masters.call("POST", "/v1/schedules:check", {"app": app, "schedules": [one.summary for one in asked]})
    return {schedule["name"]: schedule for schedule in answer.json().get("stored", [])}


class Declarer:
    """Sends one worker's schedules to the masters when the worker starts.

    A background thread retries until the masters have all of the schedules.
    """

    def __init__(self, client: Client, app: str, kinds: Collection[str], queues: Collection[str]) -> None:
        """Raises ValueError for a schedule that cannot be encoded."""
        self._client = client
        self._app = app or ANY_APP
        self._queues = queues
        # A schedule becomes dormant and stops firing if the application has workers on its queue, but none of them
        # announces it. A worker with an application name therefore announces all schedules that its process has
        # declared, even for tasks that it does not handle. Those schedules then keep firing while their own workers are
        # scaled to zero.
        known = [_encoded(schedule) for schedule in declared.values() if app or schedule.kind in kinds]
        self.announced = [one.summary for one in known]
        self._declarations = [one for one in known if one.kind in kinds]
        self._pending = self._declarations
        self._accepted: set[str] = set()  # the schedules that the masters have accepted at least once
        self._unowned: set[str] = set()  # the schedules that were stored without an application
        self._logged: dict[str, str] = {}  # the message that was last logged, by schedule
        self._session_opened = False
        self._closed = False
        self._wake = threading.Event()

    def declare_at_start(self) -> None:
        """Sends all schedules.

        Raises TaskraftError if a rejection must fail the worker's start. An outage only delays the schedules.
        """
        self._send_pending(START_TIME)

    def start(self, on_rejection: Callable[[Exception], None]) -> None:
        """Starts the thread that sends the remaining schedules.

        `on_rejection` receives any error that `declare_at_start` would have raised.
        """
        if self._declarations:
            threading.Thread(target=self._run, args=(on_rejection,), name="taskraft-periodic", daemon=True).start()

    def close(self) -> None:
        """Stops the thread after its current request."""
        self._closed = True
        self._wake.set()

    def on_session_opened(self) -> None:
        """Sends all schedules again: while the worker had no session, other workers could replace them."""
        self._session_opened = True
        self._wake.set()

    def _run(self, on_rejection: Callable[[Exception], None]) -> None:
        while not self._closed:
            is_delayed = any(one.name not in self._accepted for one in self._pending)
            self._wake.wait(_PAUSE if is_delayed else REDECLARE)
            self._wake.clear()
            if self._session_opened:
                self._session_opened = False
                self._pending = self._declarations
            try:
                self._send_pending(None)
            except TaskraftError as e:
                on_rejection(e)
                return

    def _send_pending(self, timeout: float | None) -> None:
        """Sends the pending schedules until a master fails to respond. timeout is for each request."""
        with contextlib.suppress(NoMaster, CallTimeout, TooOld):  # the worker logs these errors elsewhere
            self._drop_stored(timeout)
            for declaration in self._pending:
                with timeouts.timeout(timeout):
                    is_done = not self._closed and self._try(declaration)
                if is_done:
                    self._pending = [one for one in self._pending if one is not declaration]

    def _drop_stored(self, timeout: float | None) -> None:
        """Removes the pending schedules that the masters already have as they are declared."""
        by_cluster: dict[Masters, list[Declaration]] = {}
        stored: dict[str, dict[str, str]] = {}
        try:
            for one in self._pending:
                by_cluster.setdefault(one.masters(self._client), []).append(one)
            for masters, asked in by_cluster.items():
                with timeouts.timeout(timeout):
                    stored |= {} if self._closed else _check_declarations(masters, self._app, asked)
        except (NoMaster, CallTimeout, TooOld):
            raise
        except (TaskraftError, ValueError):  # creating the schedules reports the cause
            return
        for one in self._pending:
            if schedule := stored.get(one.name):
                self._accepted.add(one.name)
                self._log_once(one, logging.INFO, f"schedule {schedule['stored_name']} runs at {schedule['cron']}")
        self._pending = [one for one in self._pending if one.name not in stored]

    def _try(self, declaration: Declaration) -> bool:
        """Sends a schedule. Returns False if the schedule must be sent again."""
        level = 0
        try:
            level = feature_level(declaration.masters(self._client))
            return self._declare(declaration, level)
        except (NoMaster, CallTimeout, TooOld):
            raise
        except (TaskraftError, ValueError) as e:
            text = f"schedule {declaration.name} was not created or updated: {e}"
            if isinstance(e, Refused) and self._fails_start(declaration, e, level):
                raise TaskraftError(text) from e
            self._log_once(declaration, logging.ERROR, text)
            return isinstance(e, Refused) and e.status == 403  # do not retry, which would fill the audit log

    def _fails_start(self, declaration: Declaration, error: Refused, level: int) -> bool:
        """Reports whether a rejection must fail the worker's start, because the schedule would otherwise never run."""
        if declaration.name in self._accepted or level == 0:
            return False
        if error.status == 400:
            return bool(error.reason)  # a response without a reason comes from a proxy
        # These two rejections are harmless if the schedule has already been applied, so they fail the start only if the
        # masters can rule that out. They can do so only above feature level 7, and only for a worker that serves the
        # schedule's queue.
        return error.reason in ("NO_RIGHT", "SCHEDULE_EXISTS") and level >= DECLARATIONS and declaration.queue in self._queues

    def _declare(self, declaration: Declaration, level: int) -> bool:
        app = storable_app(self._app, level)
        if not app and declaration.name in self._unowned:
            return True  # a second replace could undo a newer worker's definition
        stored = declaration.store(self._client, level, app, replace=not app)
        self._accepted.add(declaration.name)
        if not app:
            self._unowned.add(declaration.name)
        elif stored.revision != declaration.revision:
            return False
        self._log_once(declaration, logging.INFO, f"schedule {stored.name} runs at {stored.spec.cron}")
        return True

    def _log_once(self, declaration: Declaration, level: int, text: str) -> None:
        if self._logged.get(declaration.name) != text:
            self._logged[declaration.name] = text
            log.log(level, "%s", text)


def _encoded(schedule: Periodic) -> Declaration:
    try:
        return Declaration(schedule)
    except Exception as e:  # encoding runs the application's code
        raise ValueError(f"schedule {schedule.name} is invalid: {e}") from e
