"""Registers the hooks that run when a worker starts or stops, and when a pool process starts."""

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
    """Registers a hook that every worker calls before it takes its first task. Use this function as a decorator.

    If the hook raises, the worker does not start.

    Args:
        function: The hook, which receives the `Worker`. An `async def` hook runs on the handlers' event loop.

    Returns:
        `function`, unchanged.

    Raises:
        TypeError: If `function` cannot be called with one argument.
    """
    return _register_hook(worker_start, function, "worker")


def on_worker_stop[F: Callable[..., Any]](function: F) -> F:
    """Registers a hook that every worker calls after its last handler has finished. Use this function as a decorator.

    Hooks run in the reverse order of their registration. An exception from a hook is logged.

    Args:
        function: The hook, which receives the `Worker`. An `async def` hook runs on the handlers' event loop.

    Returns:
        `function`, unchanged.

    Raises:
        TypeError: If `function` cannot be called with one argument.
    """
    return _register_hook(worker_stop, function, "worker")


def on_process_start[F: Callable[..., Any]](function: F) -> F:
    """Registers a hook that every pool process calls before it runs handlers with `process=True`.

    Args:
        function: The hook, which takes no arguments.

    Returns:
        `function`, unchanged, so that you can use `on_process_start` as a decorator.

    Raises:
        TypeError: If `function` is an `async def`, or requires arguments.
    """
    if inspect.iscoroutinefunction(function):
        raise TypeError(f"{function.__qualname__}: a pool process has no event loop: want a `def`")
    return _register_hook(process_start, function)


def remove_hook(function: Callable[..., Any]) -> None:
    """Unregisters a hook. Does nothing if the function is not registered.

    Args:
        function: A function that was passed to `on_worker_start`, `on_worker_stop` or `on_process_start`.
    """
    for hooks in (worker_start, worker_stop, process_start):
        hooks[:] = [hook for hook in hooks if hook != function]


def _register_hook[F: Callable[..., Any]](hooks: list[Callable[..., Any]], function: F, *arguments: str) -> F:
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
