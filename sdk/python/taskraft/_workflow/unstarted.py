"""Steps, waits and replies that a handler calls without `await`, which Python would silently skip.

Right code also drops coroutines: after an error, and together with a cancelled asyncio task that was
going to await them. So a coroutine is no longer followed once either may have happened.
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

_RECENT = 8  # coroutines that are looked at before each step, which avoids quadratic time


class UnstartedHost(Protocol):
    """The parts of Steps that must_be_awaited uses."""

    unstarted: Unstarted | None

    def follow_unstarted(self) -> Unstarted: ...


def must_be_awaited[F: Callable[..., Coroutine[Any, Any, Any]]](function: F) -> F:
    """Decorates an `async def` operation of workflows, so that the task stops if its handler never starts the coroutine."""

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        steps = cast("UnstartedHost | None", of_attempt.get(None))
        if steps is None or (not steps.unstarted and awaits_result(sys._getframe().f_back)):
            return function(*args, **kwargs)
        if inside.get() and not discards_result(sys._getframe().f_back):  # a cancelled step drops the coroutine that its function returns
            return function(*args, **kwargs)
        return steps.follow_unstarted().add(function, args, kwargs)

    inspect.markcoroutinefunction(call)
    return cast(F, call)


class Unstarted:
    """The coroutines of one run of a handler that have not begun."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._numbers = itertools.count()
        self._coroutines: dict[int, tuple[Coroutine[Any, Any, Any], str, str]] = {}  # with the function's name, and its first string
        self._error: Permanent | None = None
        self._is_look_due = False

    def __bool__(self) -> bool:
        return bool(self._coroutines) or self._error is not None

    def add(self, function: Callable[..., Coroutine[Any, Any, Any]], args: Any, kwargs: Any) -> Coroutine[Any, Any, Any]:
        """Returns a coroutine that calls an operation."""
        self._excuse_after_error()
        number = next(self._numbers)
        coroutine: Any = self._run(number, function, args, kwargs)
        coroutine.__qualname__ = function.__qualname__
        name = next((arg for arg in args[:2] if isinstance(arg, str)), "")
        with self._lock:
            self._coroutines[number] = coroutine, function.__name__, name
        if not self._is_look_due and (loop := asyncio._get_running_loop()) is not None:
            self._is_look_due = True
            loop.call_soon(self._look_for_new_tasks, asyncio.current_task())  # before the tasks that get this coroutine
        return cast(Coroutine[Any, Any, Any], coroutine)

    async def _run(self, number: int, function: Callable[..., Coroutine[Any, Any, Any]], args: Any, kwargs: Any) -> Any:
        with self._lock:
            self._coroutines.pop(number, None)
        try:
            return await function(*args, **kwargs)
        except BaseException:
            self.excuse()
            raise

    def _look_for_new_tasks(self, creator: idle.Task | None) -> None:
        self._is_look_due = False
        if self._coroutines and idle.may_run_other_task(of_attempt.get(), creator):
            self.hand_over()

    def hand_over(self) -> None:
        """Stops following the coroutines that are still in use, because other asyncio tasks may have them."""
        self._find_dropped(None)
        self.excuse()

    def excuse(self) -> None:
        """Stops following the present coroutines."""
        with self._lock:
            self._coroutines.clear()

    def _excuse_after_error(self) -> None:
        if sys.exc_info()[1] is not None:
            self.excuse()

    def find_dropped(self) -> Permanent | None:
        """Returns the error for a coroutine that nothing can await any more."""
        self._excuse_after_error()
        self._find_dropped(_RECENT)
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
        """Returns the error for a coroutine that a handler has not started although it has returned."""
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
