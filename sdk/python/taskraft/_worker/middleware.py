"""Middleware: code that runs around every submit and every handler."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import AsyncGenerator, Generator, Sequence
from typing import TYPE_CHECKING, Any

from .._client.middleware_chain import Layer, layers

if TYPE_CHECKING:
    from .._tasks.call import Call
    from .._tasks.submitted import Submitted
    from .attempt import Attempt, Host


class Middleware:
    """Wraps submits and handlers. Override the methods that you need, and call add_middleware.

    Each method is a generator that yields once. The submit or the handler runs at the yield, which
    gives its result or raises its exception. The same generator serves blocking and asyncio code.
    A generator that returns a value other than None replaces the result, and one that returns
    before it yields skips the submit or the handler.

    Set observer in middleware that changes neither payloads nor outcomes, such as for metrics. Its
    handle runs outside all other middleware, and also sees the failures that come after those: a
    result that cannot be sent, and the death of a pool process.
    """

    observer = False

    def submit(self, call: Call[Any]) -> Generator[Call[Any] | None, Submitted[Any], Any]:
        """Wraps the submit of one task. Yield a changed call to submit that instead."""
        yield call

    def handle(self, attempt: Attempt) -> Generator[None, Any, Any]:
        """Wraps a handler, in the thread, asyncio task or process that runs it."""
        yield

    async def submit_async(
        self, call: Call[Any]
    ) -> AsyncGenerator[Call[Any] | None, Submitted[Any]]:
        """Takes the place of submit when the submit is awaited. Override it if you must await."""
        yield call

    async def handle_async(self, attempt: Attempt) -> AsyncGenerator[None, Any]:
        """Takes the place of handle for `async def` handlers. Override it if you must await."""
        yield

    def _around_collector_call(self, attempts: Sequence[Attempt], count: int) -> contextlib.AbstractAsyncContextManager[None]:
        """Surrounds a collector's call with count items, on the event loop. It is for the SDK's own integrations."""
        return contextlib.nullcontext()

    def _on_collector_thread(self, link: Host) -> contextlib.AbstractContextManager[None]:
        """Surrounds a collector's `def` function, on the thread that a worker runs it on."""
        return contextlib.nullcontext()


installed: list[Middleware] = []  # the outermost first


def add_middleware(middleware: Middleware) -> None:
    """Installs middleware for the whole process, inside any that was installed before."""
    if not isinstance(middleware, Middleware):
        raise TypeError(f"got {middleware!r}, want an instance of a subclass of Middleware")
    for name in ("submit", "handle", "submit_async", "handle_async"):
        awaits = name.endswith("_async")
        fits = inspect.isasyncgenfunction if awaits else inspect.isgeneratorfunction
        if not fits(inspect.unwrap(getattr(middleware, name))):
            want = "an `async def`" if awaits else "a `def`"
            raise TypeError(f"{type(middleware).__name__}.{name}: want {want} that yields once")
    if middleware not in installed:
        replace_all([*installed, middleware])


def remove_middleware(middleware: Middleware) -> None:
    """Uninstalls middleware. Submits and handlers that are running keep it."""
    replace_all([m for m in installed if m is not middleware])


def replace_all(middleware: Sequence[Middleware]) -> None:
    """Sets the installed middleware."""
    installed[:] = middleware
    for key, name, some in (
        ("submit", "submit", installed),
        ("handle", "handle", [m for m in installed if not m.observer]),
        ("observe", "handle", [m for m in installed if m.observer]),
    ):
        for awaits, names in ((False, [name]), (True, [f"{name}_async", name])):
            found = (_overridden(m, names) for m in some)
            layers[key, awaits] = tuple(method for method in found if method is not None)


def may_change_calls() -> bool:
    """Reports whether a submit may send another payload than its call has."""
    return any(_overridden(m, ["submit"]) for m in installed if not m.observer)


def _overridden(middleware: Middleware, names: list[str]) -> Layer | None:
    for name in names:
        method: Layer = getattr(middleware, name)
        if getattr(method, "__func__", None) is not getattr(Middleware, name):
            return method
    return None
