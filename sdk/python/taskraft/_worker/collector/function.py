"""Calls a collector's function, and converts its return value or exception to an outcome for each item."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
import numbers
import sys
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Set
from typing import Any

from ..._transport.background import Threads, in_background
from ..._values.tracebacks import headline, is_permanent
from ...errors import Permanent, TaskraftError
from .. import middleware
from ..attempt import Attempt, Host

_threads = Threads("taskraft-collector", 4096)


class SharedCallFailed(TaskraftError, RuntimeError):
    """Keeps one bad item from permanently failing all tasks of a collector's call.

    This error wraps a permanent error that a call with several items has raised. The worker ignores the cause of a
    TaskraftError, so the items' tasks can be retried.
    """


class Function:
    """Wraps the application's collector function.

    An item's outcome is either its result or the exception that its handler raises.
    """

    def __init__(self, function: Callable[[list[Any]], Any]) -> None:
        self._function = function
        self._is_async = inspect.iscoroutinefunction(function)
        unwrapped = function.func if isinstance(function, functools.partial) else function
        self.name: str = getattr(unwrapped, "__name__", type(unwrapped).__name__)

    async def call(self, values: list[Any], attempts: list[Attempt]) -> list[Any]:
        """Calls the function, and returns an outcome for each value.

        Only CancelledError is raised. A cancellation is ignored if a `def` function has already succeeded.
        """
        count = len(values)  # the function may change the list
        try:
            async with contextlib.AsyncExitStack() as stack:
                for installed in middleware.installed:
                    await stack.enter_async_context(installed._around_collector_call(attempts, count))
                returned = self._function(values) if self._is_async else await self._call_on_thread(values, attempts)
                if inspect.isawaitable(returned):  # also from a lambda that calls an `async def`
                    returned = await returned
                return _outcomes(returned, count)
        except asyncio.CancelledError:
            raise
        except BaseException as e:  # includes SystemExit, which would stop the event loop for all handlers
            return [_shared_error(e, count, attempts)] * count

    async def _call_on_thread(self, values: list[Any], attempts: list[Attempt]) -> Any:
        link = next((attempt.link for attempt in attempts if attempt.link is not None), None)
        if link is None and (asgiref := sys.modules.get("asgiref.sync")):
            return await asgiref.sync_to_async(self._function)(values)  # on the thread that has a Django test's transaction
        context, returned = contextvars.copy_context(), []
        try:
            await in_background(_threads, lambda: returned.append(context.run(self._call_blocking, values, link)), to_its_end=True)
        except asyncio.CancelledError:
            if not returned or inspect.isawaitable(returned[0]):
                raise
        return returned[0]

    def _call_blocking(self, values: list[Any], link: Host | None) -> Any:
        with contextlib.ExitStack() as stack:
            if link is not None:
                for installed in middleware.installed:
                    stack.enter_context(installed._on_collector_thread(link))
            returned = self._function(values)
            return list(returned) if isinstance(returned, Iterator) else returned  # a generator must not run on the loop

    def call_directly(self, value: Any) -> Any:
        """Calls the function with one value on this thread, and returns the outcome.

        The function's exceptions propagate.
        """
        returned = self._function([value])
        if inspect.isawaitable(returned):
            returned = _run_to_end(returned)
        return _outcomes(returned, 1)[0]


def _run_to_end(awaitable: Awaitable[Any]) -> Any:
    async def wait() -> Any:
        return await awaitable

    if asyncio._get_running_loop() is None:
        return asyncio.run(wait())
    with concurrent.futures.ThreadPoolExecutor(1) as thread:  # this call blocks the running loop
        return thread.submit(asyncio.run, wait()).result()


def _outcomes(returned: Any, count: int) -> list[Any]:
    """Validates the function's return value, and converts it to a list of `count` outcomes."""
    is_row_count = isinstance(returned, numbers.Integral) and not isinstance(returned, bool)
    if returned is None or is_row_count:
        return [None] * count
    is_list = isinstance(returned, Iterable) and not isinstance(returned, (str, bytes, Mapping, Set))
    outcomes = list(returned) if is_list else []
    if not outcomes:  # fail permanently, because a retry would repeat the function's effect
        got = "no results" if is_list else type(returned).__name__
        return [Permanent(f"the collector's function returned {got}, want a list with a result for each item, a row count or None")] * count
    if len(outcomes) != count:
        raise ValueError(f"the collector's function returned {len(outcomes)} results for {count} items")
    return [as_failure(outcome) if isinstance(outcome, BaseException) else outcome for outcome in outcomes]


def _shared_error(error: BaseException, count: int, attempts: list[Attempt]) -> Exception:
    """Returns the error that every item of a call receives if the function has raised.

    With several items, the error is never permanent, because any one item may have caused it.
    """
    if count > 1 and (is_permanent(error) or any(attempt._is_ruled_permanent(error) for attempt in attempts)):
        return _caused_by(error, f"a call with several items failed: {headline(error)}", SharedCallFailed)
    return as_failure(error)


def as_failure(error: BaseException) -> Exception:
    """Wraps a BaseException, such as CancelledError, in a RuntimeError.

    A handler would mistake the unwrapped exception for a request to stop its own task.
    """
    return error if isinstance(error, Exception) else _caused_by(error, f"the collector's function ended with {headline(error)}")


def _caused_by(cause: BaseException, text: str, kind: type[RuntimeError] = RuntimeError) -> RuntimeError:
    error = kind(text)
    error.__cause__ = cause
    return error
