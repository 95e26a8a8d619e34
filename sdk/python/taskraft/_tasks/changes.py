"""Converts the option changes of an update or a retry to the API's JSON."""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, TypedDict

from .._core.convert import to_json
from .._core.durations import Duration, duration, rfc3339, to_seconds

if TYPE_CHECKING:
    from .call import Call

# the keywords of Changes that differ from their option's name
_KEYWORDS = {"queue": "to_queue", "timeout": "task_timeout"}


class Changes(TypedDict, total=False):
    """The options that an update or a retry can change in an existing task. See docs/guides/updating.md.

    Attributes:
        to_queue: The queue to move the task to. The task keeps its ID and its other options.
        priority: The task's new priority.
        delay: The time from now until the task starts, in seconds or as a `timedelta`. 0 runs the task now.
        run_at: The task's new start time.
        keep_start: Only for a retry. By default, a task that has never started keeps a start time that is in the
            future. False runs the task now.
        task_timeout: The time limit of each further attempt, in seconds or as a `timedelta`. It sets the task's option
            `timeout`, because the keyword `timeout` limits the update call itself.
        max_attempts: The most attempts, including the failed attempts. The task always keeps at least one more attempt.
    """

    to_queue: str
    priority: int
    delay: Duration
    run_at: datetime.datetime
    keep_start: bool
    task_timeout: Duration
    max_attempts: int


def to_changes(given: Mapping[str, Any]) -> dict[str, Any]:
    """Converts keyword arguments to changes in the API's JSON. A value of None is ignored."""
    changes: dict[str, Any] = {}
    for name, value in given.items():
        if name not in Changes.__annotations__:
            raise TypeError(f"cannot change {name!r}: want {', '.join(Changes.__annotations__)}")
        if value is None:
            continue
        if name == "delay" and to_seconds(value, name) < 0:
            value = "0s"  # the task is due, also for the test modes
        elif name in ("delay", "task_timeout"):
            value = duration(value, name)
        elif name == "run_at":
            value = rfc3339(value, name)
        else:
            value = to_json(value, name)
        changes[option_of(name)] = value
    return changes


def option_of(keyword: str) -> str:
    """Returns the name of the option that a keyword of Changes sets."""
    return keyword.removeprefix("task_").removeprefix("to_")


def with_options_of(call: Call[Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Merges the options that the caller set on `call` with the changes of a retry. The changes take precedence."""
    own = {name: value for name, value in given.items() if value is not None}
    names_start = "delay" in own or "run_at" in own or "keep_start" in own
    options: dict[str, Any] = {}
    for name, value in call.options.items():
        if name in call.declared or value is None:
            continue
        keyword = _KEYWORDS.get(name, name)
        if keyword not in Changes.__annotations__:
            raise TypeError(f"a retry cannot change the option {name!r}: remove it from the call")
        if name not in ("delay", "run_at") or not names_start:
            options[keyword] = value
    return options | own
