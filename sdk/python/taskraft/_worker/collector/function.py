"""Calling a collector's function, and turning what it returns or raises into an outcome for each item."""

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
    """A call with several items has raised Permanent. As a TaskraftError, it does not pass on that intention."""


class Function:
    """The application's function. An outcome is an item's result, or the exception that its handler raises."""

    def __init__(self, function: Callable[[list[Any]], Any]) -> None:
        self._function = function
        self._is_async = inspect.iscoroutinefunction(function)
        unwrapped = function.func if isinstance(function, functools.partial) else function
        self.name: str = getattr(unwrapped, "__name__", type(unwrapped).__name__)

    async def call(self, values: list[Any], attempts: list[Attempt]) -> list[Any]:
        """Returns an outcome for each value. It raises only CancelledError, and not for a `def` function that succeeds."""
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
        except BaseException as e:  # SystemExit, too: it would end the loop for all
            return [_shared_error(e, count)] * count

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
        """Calls the function with one value, on this thread, and returns the outcome. An exception passes."""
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
    """Checks what the function has returned."""
    is_row_count = isinstance(returned, numbers.Integral) and not isinstance(returned, bool)
    if returned is None or is_row_count:
        return [None] * count
    is_list = isinstance(returned, Iterable) and not isinstance(returned, (str, bytes, Mapping, Set))
    outcomes = list(returned) if is_list else []
    if not outcomes:  # the function has had its effect, which a retry would repeat
        got = "no results" if is_list else type(returned).__name__
        return [Permanent(f"the collector's function returned {got}, want a list with a result for each item, a row count or None")] * count
    if len(outcomes) != count:
        raise ValueError(f"the collector's function returned {len(outcomes)} results for {count} items")
    return [as_failure(outcome) if isinstance(outcome, BaseException) else outcome for outcome in outcomes]


def _shared_error(error: BaseException, count: int) -> Exception:
    """Returns the outcome of every item of a call that has raised. Any one of several items may be the cause."""
    if count > 1 and is_permanent(error):
        return _caused_by(error, f"a call with several items failed: {headline(error)}", SharedCallFailed)
    return as_failure(error)


def as_failure(error: BaseException) -> Exception:
    """Wraps an exception such as CancelledError, which would tell a handler that its own task has to stop."""
    return error if isinstance(error, Exception) else _caused_by(error, f"the collector's function ended with {headline(error)}")


def _caused_by(cause: BaseException, text: str, kind: type[RuntimeError] = RuntimeError) -> RuntimeError:
    error = kind(text)
    error.__cause__ = cause
    return error
