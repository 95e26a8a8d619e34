"""Taskraft's options on a task of django.tasks."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any, TypeVar, Unpack, cast

from .._tasks.call import Options, check_names, normalized

F = TypeVar("F", bound=Callable[..., Any])

_OF_DJANGO = {"queue": "queue_name", "priority": "priority", "run_at": "run_after", "delay": "run_after"}


def options(*, process: bool = False, **options: Unpack[Options]) -> Callable[[F], F]:
    """Sets options such as max_attempts or timeout. It goes below Django's @task.

    Other backends ignore it, so the task stays portable.
    """
    check_options(options)

    def decorate(function: F) -> F:
        if not inspect.isfunction(function):
            raise TypeError("@taskraft.django.options goes below @task")
        if process and inspect.iscoroutinefunction(function):
            raise TypeError(f"{function.__name__}: an async task cannot run in a process")
        vars(function).update(taskraft_options=normalized(options), taskraft_process=process)
        return cast(F, function)

    return decorate


def check_options(options: Mapping[str, Any]) -> None:
    """Raises TypeError for an unknown option, and for one that django.tasks has its own name for."""
    check_names(cast(Options, options))
    for name in options:
        if name in _OF_DJANGO:
            raise TypeError(f"option {name!r}: use Django's {_OF_DJANGO[name]} instead")
