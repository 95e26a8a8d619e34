"""Sets Taskraft's options on a task of `django.tasks`."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any, TypeVar, Unpack, cast

from .._admin.queues import Rate
from .._client.limits import kind_limit
from .._tasks.call import Options, check_names, normalized
from .._values.retry_rule import ErrorClasses, RetryRule

F = TypeVar("F", bound=Callable[..., Any])

_DJANGO_OPTION_NAMES = {"queue": "queue_name", "priority": "priority", "run_at": "run_after", "delay": "run_after"}


def options(
    *,
    process: bool = False,
    max_running: int | None = None,
    rate: str | Rate | None = None,
    burst: int | None = None,
    retry_on: ErrorClasses | None = None,
    no_retry_on: ErrorClasses | None = None,
    **options: Unpack[Options],
) -> Callable[[F], F]:
    """Returns a decorator that sets Taskraft's options on a Django task. Put the decorator below Django's `@task`.

    Other backends ignore the options, so the task stays portable.

    Args:
        process: Whether the task runs in a pool process instead of a thread. The default is `False`.
        max_running: The concurrency limit across all workers, as in `taskraft.task`. By default, there is no limit.
        rate: The rate limit across all workers, such as `"10/s"`, as in `taskraft.task`. By default, there is no limit.
        burst: The most attempts that `rate` lets start together. The default is 1.
        retry_on: The only exception classes that are retried, as in `taskraft.task`. By default, all are retried.
        no_retry_on: The exception classes that are never retried, as in `taskraft.task`. By default, there are none.
        **options: Task options, such as `max_attempts` or `timeout`. Instead of `queue`, `priority`, `run_at` and
            `delay`, use Django's `queue_name`, `priority` and `run_after`.

    Raises:
        TypeError: If an option is unknown or has a Django equivalent, if the decorator is above `@task`, or if
            `process` is set for an async function.
        ValueError: If a limit is out of range, or `burst` lacks a `rate`.

    Example:
        ```python
        import django
        from django.conf import settings
        from django.tasks import task

        import taskraft.django

        settings.configure(
            INSTALLED_APPS=["taskraft.django"],
            TASKS={"default": {"BACKEND": "taskraft.django.backend.TaskraftBackend"}},
        )
        django.setup()

        @task
        @taskraft.django.options(max_attempts=5, timeout="30s")
        def welcome(to):
            print(f"Welcome, {to}")

        welcome.enqueue("ada@example.org")
        ```
    """
    check_options(options)
    definition = {"process": process, "retry_rule": RetryRule(retry_on, no_retry_on), "limit": kind_limit(max_running, rate, burst)}

    def decorate(function: F) -> F:
        if not inspect.isfunction(function):
            raise TypeError("@taskraft.django.options goes below @task")
        if process and inspect.iscoroutinefunction(function):
            raise TypeError(f"{function.__name__}: an async task cannot run in a process")
        vars(function).update(taskraft_options=normalized(options), taskraft_definition=definition)
        return cast(F, function)

    return decorate


def check_options(options: Mapping[str, Any]) -> None:
    """Raises TypeError if an option is unknown, or if django.tasks has an equivalent option."""
    check_names(cast(Options, options))
    for name in options:
        if name in _DJANGO_OPTION_NAMES:
            raise TypeError(f"option {name!r}: use Django's {_DJANGO_OPTION_NAMES[name]} instead")
