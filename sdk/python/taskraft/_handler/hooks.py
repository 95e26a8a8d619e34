"""Functions that run when a worker starts and stops, and when a pool process starts."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

from .._core.convert import to_function
from .._values.evaluation import signature

worker_start: list[Callable[..., Any]] = []
worker_stop: list[Callable[..., Any]] = []
process_start: list[Callable[..., Any]] = []


def on_worker_start[F: Callable[..., Any]](function: F) -> F:
    """Has every worker call function(worker) before it takes its first task.

    An `async def` runs on the event loop of the handlers. If a hook raises, the worker does not
    start.
    """
    return _add(worker_start, function, "worker")


def on_worker_stop[F: Callable[..., Any]](function: F) -> F:
    """Has every worker call function(worker) after its last handler has finished.

    An `async def` runs on the event loop of the handlers. The hook that was added last runs first.
    An exception is logged.
    """
    return _add(worker_stop, function, "worker")


def on_process_start[F: Callable[..., Any]](function: F) -> F:
    """Has every pool process call function() before it runs a handler with process=True."""
    if inspect.iscoroutinefunction(function):
        raise TypeError(f"{function.__qualname__}: a pool process has no event loop: want a `def`")
    return _add(process_start, function)


def remove_hook(function: Callable[..., Any]) -> None:
    """Undoes on_worker_start, on_worker_stop and on_process_start for a function."""
    for hooks in (worker_start, worker_stop, process_start):
        hooks[:] = [hook for hook in hooks if hook != function]


def _add[F: Callable[..., Any]](hooks: list[Callable[..., Any]], function: F, *arguments: str) -> F:
    to_function(function, "function")
    try:
        signature(function).bind(*arguments)
    except ValueError:  # a built-in function without a signature
        pass
    except TypeError:
        name = getattr(function, "__name__", repr(function))
        raise TypeError(f"a hook is called as {name}({', '.join(arguments)})") from None
    if function not in hooks:
        hooks.append(function)
    return function
