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
    """The options that an update or a retry can change in an existing task. See docs/guides/updating.md."""

    to_queue: str  # the queue to move the task to; the task keeps its ID and its other options
    priority: int
    delay: Duration  # the time from now until the task starts; 0 runs the task now
    run_at: datetime.datetime
    keep_start: bool  # only for a retry: False runs the task now, even if its start time is in the future
    task_timeout: Duration  # sets the task's `timeout`; the keyword `timeout` limits the update call itself
    max_attempts: int  # includes the failed attempts; the task always keeps at least one more attempt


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
