"""Detects steps, waits and replies that a handler calls without `await`, which Python would silently skip.

Correct code also drops coroutines: after an error, and when the asyncio task that was going to await them is cancelled.
A coroutine is therefore no longer tracked once either of those events may have happened.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import itertools
import sys
import threading
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, Protocol, cast

from .._core.unawaited import awaits_result, discards_result
from ..errors import Permanent
from . import idle
from .context import inside, of_attempt

# The number of recent coroutines that are checked before each step. The limit avoids quadratic time.
_MAX_CHECKED_COROUTINES = 8


class UnstartedHost(Protocol):
    """The members of Steps that must_be_awaited uses."""

    unstarted: Unstarted | None

    def follow_unstarted(self) -> Unstarted: ...


def must_be_awaited[F: Callable[..., Coroutine[Any, Any, Any]]](function: F) -> F:
    """Decorates an async workflow operation, so that the task stops if the handler forgets to await the operation."""

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        steps = cast("UnstartedHost | None", of_attempt.get(None))
        if steps is None or (not steps.unstarted and awaits_result(sys._getframe().f_back)):
            return function(*args, **kwargs)
        # Inside a step, track only a discarded coroutine. A cancelled step legitimately drops the coroutine that its
        # function has returned.
        if inside.get() and not discards_result(sys._getframe().f_back):
            return function(*args, **kwargs)
        return steps.follow_unstarted().add(function, args, kwargs)

    inspect.markcoroutinefunction(call)
    return cast(F, call)


class Unstarted:
    """Tracks the coroutines that one run of a handler has created, but has not started yet."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._numbers = itertools.count()
        # Each entry has the coroutine, the name of its function, and its first string argument, such as a step's name.
        self._coroutines: dict[int, tuple[Coroutine[Any, Any, Any], str, str]] = {}
        self._error: Permanent | None = None
        self._is_check_scheduled = False

    def __bool__(self) -> bool:
        return bool(self._coroutines) or self._error is not None

    def add(self, function: Callable[..., Coroutine[Any, Any, Any]], args: Any, kwargs: Any) -> Coroutine[Any, Any, Any]:
        """Returns a coroutine that calls `function`, and tracks that coroutine until it starts."""
        self._stop_tracking_after_error()
        number = next(self._numbers)
        coroutine: Any = self._run(number, function, args, kwargs)
        coroutine.__qualname__ = function.__qualname__
        name = next((arg for arg in args[:2] if isinstance(arg, str)), "")
        with self._lock:
            self._coroutines[number] = coroutine, function.__name__, name
        if not self._is_check_scheduled and (loop := asyncio._get_running_loop()) is not None:
            self._is_check_scheduled = True
            # This callback runs before any new asyncio task that is given the coroutine.
            loop.call_soon(self._look_for_new_tasks, asyncio.current_task())
        return cast(Coroutine[Any, Any, Any], coroutine)

    async def _run(self, number: int, function: Callable[..., Coroutine[Any, Any, Any]], args: Any, kwargs: Any) -> Any:
        with self._lock:
            self._coroutines.pop(number, None)
        try:
            return await function(*args, **kwargs)
        except BaseException:
            self.stop_tracking()
            raise

    def _look_for_new_tasks(self, creator: idle.Task | None) -> None:
        self._is_check_scheduled = False
        if self._coroutines and idle.may_run_other_task(of_attempt.get(), creator):
            self.check_and_stop_tracking()

    def check_and_stop_tracking(self) -> None:
        """Checks for dropped coroutines, and stops tracking the others, because other asyncio tasks may now own them."""
        self._find_dropped(None)
        self.stop_tracking()

    def stop_tracking(self) -> None:
        """Stops tracking all coroutines that have been created so far."""
        with self._lock:
            self._coroutines.clear()

    def _stop_tracking_after_error(self) -> None:
        if sys.exc_info()[1] is not None:
            self.stop_tracking()

    def find_dropped(self) -> Permanent | None:
        """Returns the error for an unstarted coroutine that the handler no longer refers to, or None."""
        self._stop_tracking_after_error()
        self._find_dropped(_MAX_CHECKED_COROUTINES)
        return self._error

    def _find_dropped(self, most: int | None) -> None:
        with self._lock:
            for number in reversed(list(itertools.islice(reversed(self._coroutines), most))):
                coroutine, function, name = self._coroutines.pop(number)
                if not _is_unstarted(coroutine):
                    continue
                reference = weakref.ref(coroutine)
                del coroutine
                if (held := reference()) is None:
                    self._error = self._error or _describe(function, name)
                else:
                    self._coroutines[number] = held, function, name

    def find_any(self) -> Permanent | None:
        """Returns the error for any coroutine that is still unstarted, or None.

        Call it after the handler has returned.
        """
        with self._lock:
            for coroutine, function, name in self._coroutines.values():
                if _is_unstarted(coroutine):
                    self._error = self._error or _describe(function, name)
            self._coroutines.clear()
        return self._error


def _is_unstarted(coroutine: Coroutine[Any, Any, Any]) -> bool:
    return inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED


def _describe(function: str, name: str) -> Permanent:
    call = f"{function}({name!r}, …)" if name and function not in ("answer", "reject", "restart") else f"{function}(…)"
    return Permanent(f"{call} was never awaited, so it has not run: write `await` before it, or use {function}_sync in a `def` handler")
