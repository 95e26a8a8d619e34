"""Periodic tasks: cron schedules that are declared in code, and created by the workers."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import logging
import re
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Literal, TypeVar

from . import hooks
from .call import Call
from .client import Client, client
from .convert import to_dict, to_text
from .durations import Duration, to_cron
from .errors import NoMaster, TaskraftError
from .notices import warn_once
from .task import Task

if TYPE_CHECKING:
    from .worker import Worker

log = logging.getLogger("taskraft")

T = TypeVar("T")

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}")
_NEEDS_NO_ZONE = ("@every", "TZ=", "CRON_TZ=")  # the beginnings of cron expressions
_PAUSE = 5.0  # seconds between tries while no master responds


@dataclasses.dataclass(frozen=True)
class Periodic:
    """A declared schedule."""

    name: str
    cron: str
    kind: str
    call: Callable[[], Call[Any]]  # late, because annotations may name classes further down
    policies: Mapping[str, Any]
    task: object  # what was decorated

    def apply(self, to: Client) -> None:
        """Creates the schedule, or updates it. A paused schedule stays paused."""
        policies: dict[str, Any] = dict(self.policies)
        if policies["time_zone"] == "UTC":
            self._warn_of_django_zone()
        to.schedule_sync(self.name, self.cron, self.call(), **policies)

    def _warn_of_django_zone(self) -> None:
        """Warns that the schedule ignores TIME_ZONE. Following the setting would move the schedules of existing programs."""
        conf = sys.modules.get("django.conf")
        if conf is None or not conf.settings.configured or self.cron.lstrip().startswith(_NEEDS_NO_ZONE):
            return
        zone = conf.settings.TIME_ZONE
        if zone not in (None, "UTC", "Etc/UTC"):
            remedy = "pass time_zone=settings.TIME_ZONE to @taskraft.periodic, or time_zone=datetime.timezone.utc to confirm UTC"
            warn_once(f"schedule {self.name} runs in UTC, and not in Django's TIME_ZONE {zone}: {remedy}")


declared: dict[str, Periodic] = {}  # by name


def periodic(
    cron: str | datetime.timedelta,
    *,
    name: str = "",
    kwargs: Mapping[str, Any] | None = None,
    time_zone: str | datetime.tzinfo = "UTC",
    misfire: Literal["last", "all", "skip"] = "last",
    overlap: Literal["allow", "skip", "queue", "cancel_old"] = "allow",
    jitter: Duration = 0,
) -> Callable[[T], T]:
    """Submits a task with kwargs at the times of a cron expression, such as "0 9 * * MON".

    It goes above @taskraft.task or Django's @task, and can be repeated with different names. The
    default name is the task's kind in lower case. Every worker that handles the task creates or
    updates the schedule when it starts. The default time zone is UTC, also under Django. See
    docs/guides/schedules.md for the policies.
    """
    expression = to_cron(cron)
    policies = {"time_zone": time_zone, "misfire": misfire, "overlap": overlap, "jitter": jitter}

    def decorate(task: T) -> T:
        arguments = {to_text(key, "kwargs"): value for key, value in to_dict(kwargs or {}, "kwargs").items()}
        kind, call = _describe(task, arguments)
        new = Periodic(to_text(name or kind.lower(), "name"), expression, kind, call, policies, task)
        if not _NAME.fullmatch(new.name):
            raise ValueError(
                f"schedule {new.name!r}: pass a name of up to 128 of the characters A-Z a-z 0-9 _ . -"
            )
        there = declared.get(new.name)
        # A module that is imported again declares the same schedule for a new Task object.
        if there is not None and (there.kind != kind or there.task is task):
            raise ValueError(f"there are two schedules named {new.name!r}: pass name= to one")
        declared[new.name] = new
        hooks.on_worker_start(_start_applying)
        hooks.on_worker_stop(_stop_applying)
        return task

    return decorate


def _describe(task: Any, kwargs: dict[str, Any]) -> tuple[str, Callable[[], Call[Any]]]:
    """Returns the kind of a task, and a function that returns its call."""
    if isinstance(task, Task):
        task.bind(kwargs)
        return task.kind, lambda: task.encode(task.bind(kwargs))
    if hasattr(task, "get_backend"):  # a task of django.tasks
        from .django.handlers import call_of

        return task.module_path, lambda: call_of(task, (), kwargs)
    raise TypeError(f"{task!r} is not a task: put @taskraft.periodic above @taskraft.task")


def apply_schedules_sync(to: Client | None = None) -> list[str]:
    """Creates or updates all declared schedules now, and returns their names.

    Call it in a deployment if the workers' token lacks the role `submit`.
    """
    for schedule in declared.values():
        schedule.apply(to or client())
    return list(declared)


@contextlib.contextmanager
def not_applied() -> Iterator[None]:
    """Keeps workers that start meanwhile from creating schedules, which would fire during a test."""
    hidden = dict(declared)
    declared.clear()
    try:
        yield
    finally:
        declared.update(hidden)


_stopped: dict[Worker, threading.Event] = {}


def _start_applying(worker: Worker) -> None:
    """Applies a worker's schedules in the background: a worker can start before the masters."""
    if worker.under_test:
        return
    schedules = [s for s in declared.values() if s.kind in worker.tasks]
    stopped = _stopped[worker] = threading.Event()
    threading.Thread(
        target=_apply, args=(schedules, worker.client, stopped), name="taskraft-periodic", daemon=True
    ).start()


def _stop_applying(worker: Worker) -> None:
    _stopped.pop(worker, threading.Event()).set()


def _apply(schedules: list[Periodic], to: Client, stopped: threading.Event) -> None:
    for schedule in schedules:
        while not stopped.is_set():
            try:
                schedule.apply(to)
            except NoMaster:  # the worker logs that
                stopped.wait(_PAUSE)
                continue
            except (TaskraftError, TypeError, ValueError) as e:
                log.error("schedule %s was not created or updated: %s", schedule.name, e)
            else:
                log.info("schedule %s runs at %s", schedule.name, schedule.cron)
            break
