"""Implements periodic tasks: cron schedules that are declared in code and created by the workers."""

from __future__ import annotations

import contextlib
import datetime
import logging
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Literal, TypeVar

from ._client.client import Client, client
from ._client.task import Task
from ._core.convert import to_dict, to_text
from ._core.durations import Duration, Time, rfc3339, to_cron
from ._tasks.call import Call
from ._worker.schedules import Declaration, Periodic, declared, feature_level, muted, storable_app

log = logging.getLogger("taskraft")

T = TypeVar("T")

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}")


def periodic(
    cron: str | datetime.timedelta,
    *,
    name: str = "",
    kwargs: Mapping[str, Any] | None = None,
    time_zone: str | datetime.tzinfo | None = None,
    misfire: Literal["last", "all", "skip"] = "last",
    overlap: Literal["latest", "allow", "skip", "queue", "cancel_old"] | None = None,
    jitter: Duration = 0,
    start: Time | None = None,
    end: Time | None = None,
    run_at_create: bool = False,
) -> Callable[[T], T]:
    """Returns a decorator that submits a task on a cron schedule.

    Put the decorator above `@taskraft.task` or Django's `@task`. You can repeat it with different names. Every worker
    that handles the task creates or updates the schedule when the worker starts. A schedule that you remove from the
    code stops firing. See docs/guides/schedules.md for the policies.

    Args:
        cron: A cron expression, such as `"0 9 * * MON"`, or a `timedelta` for a fixed interval.
        name: The name of the schedule. The default is the task's kind in lower case.
        kwargs: The task's arguments by name. By default, there are none.
        time_zone: The time zone of the expression. The default is Django's `TIME_ZONE`, or UTC.
        misfire: The missed fire times that run after an outage: the `"last"` (the default), `"all"`, or none (`"skip"`).
        overlap: The policy for a fire time at which the previous run has not finished. By default, the new run waits
            for the previous run (`"latest"`, or usually `"queue"` with `misfire="all"`). Below feature level 8, the
            default is `"allow"`.
        jitter: The maximum random delay of a run, in seconds or as a `timedelta`. The default is 0.
        start: If set, the schedule fires only at or after this time.
        end: If set, the schedule fires only before this time.
        run_at_create: If true, creating the schedule also submits the task. The default is false.

    Raises:
        TypeError: If the decorated object is not a task, or if `cron`, `start` or `end` has the wrong type.
        ValueError: If the name is invalid, or another schedule has the same name.

    Example:
        ```python
        import taskraft


        @taskraft.periodic("0 9 * * MON", kwargs={"team": "sales"}, time_zone="Europe/Berlin")
        @taskraft.task
        def weekly_report(team: str) -> None:
            print("reporting for", team)


        # A worker creates the schedule when it starts. This call creates the schedule without a worker.
        print(taskraft.apply_schedules_sync())
        ```
    """
    expression = to_cron(cron)
    for option, time in (("start", start), ("end", end)):
        if time is not None:
            rfc3339(time, option)
    policies = {"time_zone": time_zone, "misfire": misfire, "overlap": overlap, "jitter": jitter}
    options = {**policies, "start": start, "end": end, "run_at_create": run_at_create}

    def decorate(task: T) -> T:
        arguments = {to_text(key, "kwargs"): value for key, value in to_dict(kwargs or {}, "kwargs").items()}
        kind, encode = _describe(task, arguments)
        new = Periodic(to_text(name or kind.lower(), "name"), expression, kind, encode, options, task)
        if not _NAME.fullmatch(new.name):
            raise ValueError(
                f"schedule {new.name!r}: pass a name of up to 128 of the characters A-Z a-z 0-9 _ . -"
            )
        there = declared.get(new.name)
        # A module that is imported again declares the same schedule for a new Task object.
        if there is not None and (there.kind != kind or there.task is task):
            raise ValueError(f"there are two schedules named {new.name!r}: pass name= to one")
        declared[new.name] = new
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


def apply_schedules_sync(to: Client | None = None, *, app: str = "") -> list[str]:
    """Creates or updates all schedules that `@taskraft.periodic` has declared, and returns their names.

    Workers normally do this when they start. Call this function during a deployment if the workers' token does not have
    the role `submit`.

    Args:
        to: The client to use. The default is `taskraft.client()`.
        app: The application name that the workers use. By default, there is none.
    """
    to, app = to or client(), to_text(app or "", "app")
    for schedule in declared.values():
        declaration = Declaration(schedule)
        level = feature_level(declaration.masters(to))
        stored = declaration.store(to, level, storable_app(app, level), replace=True)
        log.info("schedule %s runs at %s", stored.name, declaration.cron)
    return list(declared)


@contextlib.contextmanager
def not_applied() -> Iterator[None]:
    """Hides the declared schedules from workers that start inside the `with` block.

    Such workers neither create schedules, which would fire during a test, nor stop existing schedules.
    """
    hidden = dict(declared)
    declared.clear()
    muted.append(hidden)
    try:
        yield
    finally:
        muted.pop()
        declared.update(hidden)
